"""Puts one described etcd cluster before each piece of code that counts a majority of it."""

from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property
from types import SimpleNamespace
from unittest.mock import patch

from rke2_acceptance.cluster.inventory.drill_targets import find_reason_not_to_stop
from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.host.tcp import TcpResult
from rke2_acceptance.cluster.queries.metrics import Metrics
from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.etcd import etcd, spare_quorum
from rke2_acceptance.components.etcd.members import Peer
from rke2_acceptance.components.etcd.status import MemberState
from rke2_acceptance.operations.diagnosis import survey
from rke2_acceptance.operations.diagnosis.causes import ETCD_QUORUM_CAUSE
from rke2_acceptance.operations.diagnosis.examination import gate_causes
from rke2_acceptance.operations.health.checks import etcd as health_etcd
from rke2_acceptance.operations.health.checks import quorum as health_quorum
from rke2_acceptance.operations.restore import conditions, members, overwrite, reused_ids, survivors
from rke2_acceptance.operations.restore.actions import Wait
from rke2_acceptance.operations.restore.attempt import Attempt
from rke2_acceptance.operations.restore.state import (
    MEMBER_SIGN_PREFIX,
    AttemptRecord,
    EtcdMember,
    NodeState,
    Observation,
)
from rke2_acceptance.operations.roll_checks import context as roll_context
from rke2_acceptance.operations.roll_checks import etcd as roll_etcd
from rke2_acceptance.operations.roll_checks import next_node, skips
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.state import NodeStatus
from rke2_acceptance.session.restore import guidance
from selftests.operations.health.harness import load_example

CLUSTER = load_example("load-balancer")
NO_ANSWER = Unknown("no answer")
NO_CLIENT = SimpleNamespace(send=lambda _: {})


@dataclass(frozen=True)
class Server:
    """A machine that is in the inventory, has an etcd member, or both."""

    id: int
    kind: str

    @property
    def name(self):
        return f"server-{self.id}"

    @property
    def member_name(self):
        return f"{self.name}-0123abcd"

    @property
    def url(self):
        return f"https://{self.name}:2379"

    @property
    def is_listed(self):
        return self.kind not in {"stranger", "dead-stranger"}

    @property
    def is_member(self):
        return self.kind != "outsider"

    @property
    def is_learner(self):
        return self.kind == "learner"

    @property
    def runs_etcd(self):
        return self.kind in {"up", "learner", "stranger"}


class Situation:
    """A cluster with servers of these kinds. The first is the one that may be stopped."""

    def __init__(self, kinds):
        servers = [Server(number, kind) for number, kind in enumerate(kinds, 1)]
        self.target = servers[0]
        self.members = [server for server in servers if server.is_member]
        self.listed = {server.name: server for server in servers if server.is_listed}
        self.running = [server for server in self.listed.values() if server.runs_etcd]
        self.stopped = [name for name, server in self.listed.items() if not server.runs_etcd]
        nodes = tuple(replace(CLUSTER.etcd_nodes[0], name=name) for name in self.listed)
        self.cluster = replace(CLUSTER, nodes=nodes)
        self.node = nodes[0]
        voters = [member for member in self.members if not member.is_learner]
        live_voters = [voter for voter in voters if voter.runs_etcd]
        has_leader = len(live_voters) > len(voters) - len(live_voters)
        self.leader = live_voters[-1] if has_leader else None

    @cached_property
    def member_list(self):
        listed = (
            etcd.Member(member.id, (), member.member_name, (member.url,), member.is_learner)
            for member in self.members
        )
        return etcd.MemberList(1, tuple(listed))

    @cached_property
    def member_states(self):
        return [
            MemberState(
                node=member.name if member.is_listed else f"ID {member.id:x}",
                responds=member.runs_etcd,
                is_learner=member.is_learner,
                is_leader=member == self.leader,
                has_leader=member.runs_etcd and self.leader is not None,
            )
            for member in self.members
        ]

    @property
    def responding(self):
        return [
            state for state in self.member_states if state.responds and state.node in self.listed
        ]

    def probe(self, node):
        return TcpResult.REFUSED if node.name in self.stopped else TcpResult.OPEN

    def read_metrics(self, node):
        server = self.listed[node.name]
        if not server.runs_etcd:
            return NO_ANSWER
        peers = sum(member.runs_etcd for member in self.members if member != server)
        values = {
            "etcd_server_has_leader": self.leader is not None,
            "etcd_server_is_leader": self.leader == server,
            "etcd_network_active_peers": peers,
        }
        return Metrics({name: [("", int(value))] for name, value in values.items()})

    def observe(self):
        """Return what a restore sees of the servers whose etcd runs, and of the first server."""
        listed = tuple(
            EtcdMember(
                member.id,
                member.member_name,
                member.name if member.is_listed else "",
                member.is_learner,
            )
            for member in self.members
        )
        states = {
            node.name: NodeState(
                replace(node, has_api_server=False),
                record=AttemptRecord("id"),
                markers=frozenset({"started", "can-keep-cluster"}),
                files=frozenset({"db/etcd/member/wal"}),
                reset_signs=(MEMBER_SIGN_PREFIX + self.listed[node.name].member_name,),
                members=() if node.name in self.stopped else listed,
            )
            for node in self.cluster.nodes
            if node == self.node or node.name not in self.stopped
        }
        return Observation(None, states)

    def build_attempt(self):
        """Return a restore on the first server, for which the stopped servers are declared off."""
        peers = [member for member in self.members if member.is_listed and member != self.target]
        return Attempt(
            id="id",
            server=self.node.name,
            off=dict.fromkeys(self.stopped, "off"),
            old_peer_ids={peer.name: peer.id for peer in peers},
            database_indexes={self.node.name: 1},
        )


def finish(check, *answers):
    """Return the findings of a roll's check, after sending it the results of its queries."""
    try:
        for answer in (None, *answers):
            check.send(answer)
    except StopIteration as stop:
        return stop.value
    raise AssertionError("the check needs another answer")


def build_roll(situation, *, failed=(), pending=(), cluster=None):
    def list_nodes(*statuses):
        return list(pending if NodeStatus.PENDING in statuses else failed)

    state = SimpleNamespace(
        kind=RollKind.UPGRADE, target=None, skipped=(), events=(), facts={}, list_nodes=list_nodes
    )
    return roll_context.RollContext(
        cluster or situation.cluster,
        None,
        "next.test",
        state=state,
        current_node=situation.node,
        options={"resume": bool(failed)},
    )


def ask_roll(situation, failed=()):
    check = next_node.check_quorum_without_node(build_roll(situation, failed=failed))
    return not finish(check, situation.member_states)


def ask_resumed_roll(situation):
    return ask_roll(situation, failed=[situation.node.name])


def ask_skip(situation, *, is_last=False):
    names = [situation.node.name]
    cluster = replace(
        situation.cluster, nodes=situation.cluster.nodes[1:], skipped_nodes=(situation.node,)
    )
    pending = [] if is_last else [node.name for node in cluster.nodes]
    roll = build_roll(situation, pending=pending, cluster=cluster)
    check = skips.check_servers_spared(roll, names, lambda words, *_: words)
    return not finish(check, SimpleNamespace(nodes=()), situation.member_states)


def ask_last_skip(situation):
    return ask_skip(situation, is_last=True)


def ask_drill(situation):
    health = tuple(
        etcd.EndpointHealth(member.url, member.runs_etcd) for member in situation.members
    )
    views = tuple(
        etcd.NodeEtcdView(server.name, situation.member_list, health)
        for server in situation.running[:1]
    )
    views += tuple(etcd.NodeEtcdView(name, NO_ANSWER, NO_ANSWER) for name in situation.stopped)
    with suppress(InconclusiveError):
        membership = etcd.Membership(views, None)
        findings = etcd.check_etcd_voter_on_every_server(membership, situation.cluster)
        target = situation.cluster.etcd_nodes[-1]
        return not (findings or find_reason_not_to_stop(target, situation.cluster))
    return False


def answer_with(get_result):
    """Return a stand-in for a query method, which is inconclusive where the result is unknown."""

    def subquery(node):
        yield from ()
        result = get_result(node)
        if isinstance(result, Unknown):
            raise InconclusiveError(result.reason)
        return result

    return SimpleNamespace(subquery=subquery)


def ask_advice(situation, *, is_api_up=True):
    def list_members(node):
        can_answer = is_api_up and situation.leader and node.name not in situation.stopped
        return situation.member_list if can_answer else NO_ANSWER

    connections = {
        Peer(member.id, is_learner=member.is_learner): member.runs_etcd
        for member in situation.members
        if member != situation.target
    }
    observer = SimpleNamespace(
        probe=answer_with(situation.probe),
        metrics=answer_with(situation.read_metrics),
        member_list=answer_with(list_members),
        peer_connections=answer_with(lambda _: connections),
    )
    ctx = SimpleNamespace(cluster=situation.cluster, query=lambda _: observer)
    return run_query(NO_CLIENT, spare_quorum.query_etcd_state(ctx, situation.node)).can_spare_node


def ask_advice_without_api(situation):
    return ask_advice(situation, is_api_up=False)


class ReadyPod(str):
    __slots__ = ()
    ready = True


def ask_advice_without_ssh(situation):
    nodes = dict.fromkeys(situation.listed, SimpleNamespace(is_ready=True))
    pods = [ReadyPod(f"kube-system/etcd-{server.name}") for server in situation.running]
    with patch.multiple(survey, get_nodes=lambda _: nodes, get_pods=lambda _: pods):
        return survey._has_spare_etcd_pods(situation, situation.node)


def ask_keep(situation):
    attempt = situation.build_attempt()
    return not any(overwrite.check_cluster_can_be_kept(attempt, situation.observe()))


def ask_restart(situation):
    observation = situation.observe()
    state = observation.nodes[situation.node.name]
    decision = overwrite._restart_server(situation.build_attempt(), observation, state)
    return not isinstance(decision, Wait)


def build_health_context(situation):
    observer = SimpleNamespace(responding=lambda: situation.responding, probe=situation.probe)
    return SimpleNamespace(
        cluster=situation.cluster, query=lambda _: observer, record=lambda _: None, roll=True
    )


def ask_h10(situation):
    with patch.object(health_quorum, "_is_api_writing", lambda _: False):
        findings = list(health_quorum.check_quorum(build_health_context(situation)))
    return any(finding.code == "H10.quorum" for finding in findings)


def ask_h10_repair(situation):
    running = [server.name for server in situation.running]
    outages = [Finding("down", diagnose=("look",))] * len(situation.stopped)
    finding = health_quorum._describe_lost_quorum(situation, running, outages)
    return "--keep-data" in finding.fix[-1]


def ask_h8(situation):
    ctx = build_health_context(situation)
    peers = [state for state in situation.responding if state.node != situation.node.name]
    ctx.query(None).responding = lambda: [MemberState(node=situation.node.name), *peers]
    return next(health_etcd.check_consistency(ctx)).cause == ETCD_QUORUM_CAUSE


def ask_gate(situation):
    causes = gate_causes.Causes()
    for name in situation.stopped:
        causes.add(Finding("down", where=name, code=Cause.ETCD_DOWN), Cause.API_DOWN.on(name))
    return bool(gate_causes._list_lost_majority(causes, situation.cluster))


def ask_roll_health(situation):
    row = {
        "name": "etcd_members_with_leader",
        "value": float(sum(state.has_leader for state in situation.responding)),
        "minimum": float(len(situation.listed)),
    }
    return any(roll_context._check_quorum({roll_context.VALUES: [row]}))


def ask_roll_wait(situation):
    nodes = situation.cluster.nodes
    metrics = [situation.read_metrics(node) for node in nodes]
    alarms = [None if node.name in situation.stopped else () for node in nodes]
    check = roll_etcd.check_quorum_not_lost(build_roll(situation))
    return bool(finish(check, (None, metrics, alarms)))


def ask_roll_wait_unread(situation, *, must_be_certain=False):
    nodes = situation.cluster.nodes
    metrics = [NO_ANSWER for _ in nodes]
    alarms = [None if node.name in situation.stopped else NO_ANSWER for node in nodes]
    if must_be_certain:
        metrics[0] = Metrics({"etcd_server_has_leader": [("", 0)]})
        alarms[0] = ()
    check = roll_etcd.check_quorum_not_lost(build_roll(situation))
    return any("has lost" in finding for finding in finish(check, (None, metrics, alarms)))


def ask_roll_wait_cut_off(situation):
    return ask_roll_wait_unread(situation, must_be_certain=True)


def ask_survivors(situation):
    return bool(survivors.list_servers_with_quorum(situation.observe()))


def ask_off(situation):
    attempt = situation.build_attempt()
    return any(conditions.check_off_servers_are_minority(situation.cluster, attempt))


def ask_off_guidance(situation):
    request = SimpleNamespace(
        off=situation.stopped, destroyed={}, back=(), accepted=(), is_rollback=False
    )
    writer = object.__new__(guidance._Guidance)
    vars(writer).update(
        _request=request,
        _cluster=situation.cluster,
        _observation=situation.observe(),
        _lines=[],
        _options={},
        _has_quorum=False,
        _keeps_data=True,
        _open=None,
    )
    writer._complete_statements()
    return "off-majority: REASON" in writer._options.get("--accept", ())


def ask_reused_ids(situation):
    return any(reused_ids.check_cannot_be_overwritten(situation.build_attempt()))


def ask_crash(situation):
    first = NodeState(situation.node, unit_state="activating")
    return members._has_crashed_on_old_log(situation.build_attempt(), situation.observe(), first)


TABLES = {
    "May the first server be stopped?": {
        "roll": ask_roll,
        "resume": ask_resumed_roll,
        "skip": ask_skip,
        "skip-end": ask_last_skip,
        "drill": ask_drill,
        "advice": ask_advice,
        "no-api": ask_advice_without_api,
        "no-ssh": ask_advice_without_ssh,
        "keep": ask_keep,
        "restart": ask_restart,
    },
    "Is the quorum reported as lost?": {
        "h10": ask_h10,
        "h10-fix": ask_h10_repair,
        "h8": ask_h8,
        "gate": ask_gate,
        "accept": ask_roll_health,
        "wait": ask_roll_wait,
        "unread": ask_roll_wait_unread,
        "cut-off": ask_roll_wait_cut_off,
    },
    "Does a restore see a majority?": {
        "running": ask_survivors,
        "off": ask_off,
        "guidance": ask_off_guidance,
        "same-ids": ask_reused_ids,
        "crashed": ask_crash,
    },
}
