"""Checks of etcd during a roll, and the advice for when it has lost quorum."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from rke2_acceptance.components.etcd.etcd import find_member_nodes, parse_member_list
from rke2_acceptance.components.etcd.etcdctl import build_etcd_finding, build_etcdctl_command
from rke2_acceptance.components.etcd.status import MAX_RAFT_LAG_ENTRIES, EtcdStatus
from rke2_acceptance.health.queries.etcd import EtcdMetrics, Metrics
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.query import Query, or_unknown
from rke2_acceptance.queries.requests import HttpResponse, KubeGet
from rke2_acceptance.queries.results import (
    Unknown,
    excerpt,
    parse_stdout,
    require_known,
    require_success,
)

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rke2_acceptance.components.etcd.status import MemberStatus
    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.roll_checks.context import RollContext


@dataclass(frozen=True, slots=True)
class MemberState:
    """An etcd member.

    Attributes:
        node: The name of its server, or its ID if no server of the inventory has it.
        status: What it reports, or None if it does not respond.
        lag: By how many Raft entries it is behind the leader.
    """

    node: str
    is_learner: bool
    status: MemberStatus | None
    lag: int

    def find_problem(self, *, allow_lag: bool = False) -> Finding | None:
        """Return why the member is not a healthy voter, or None if it is one."""
        if self.is_learner:
            problem = "is still a learner: it has not been promoted to a voter"
        elif self.status is None:
            problem = "does not respond"
        elif self.status.errors:
            problem = f"reports an alarm or error: {excerpt(', '.join(self.status.errors))}"
        elif self.lag > MAX_RAFT_LAG_ENTRIES and not allow_lag:
            problem = f"is {self.lag} entries behind the leader"
        else:
            return None
        finding = build_etcd_finding(f"the etcd member of {self.node} {problem}", self.node)
        if self.node.startswith("ID "):
            return Finding(finding, hint=build_etcd_finding("").hint)
        return finding


def query_members(roll: RollContext) -> Query[list[MemberState]]:
    """Return etcd's members, as another server than the step's node sees them.

    The node's own view is used only if it has no peer, because a rebuilt server that has founded a
    new cluster looks healthy to itself.
    """
    servers = roll.cluster.etcd_nodes
    first, *others = [node for node in servers if node != roll.current_node] or servers
    view = yield or_unknown(_query_members_through(roll, first))
    if isinstance(view, Unknown):
        views = yield [or_unknown(_query_members_through(roll, node)) for node in others]
        view = next((other for other in views if not isinstance(other, Unknown)), view)
    members: list[MemberState] = require_known(view)
    return members


def _query_members_through(roll: RollContext, server: Node) -> Query[list[MemberState]]:
    """Return etcd's members as one server sees them."""
    # For a server without an API server, kubectl runs on the first node that has one.
    nodes = sorted(roll.cluster.nodes, key=lambda node: node == roll.current_node)
    cluster = replace(roll.cluster, nodes=tuple(nodes))
    listing, view = yield (
        build_etcdctl_command(cluster, server.name, "member list"),
        EtcdStatus(cluster, roll.client).via_node.subquery(server),
    )
    statuses = {status.member_id: status for status in view.statuses}
    applied = next((status.applied for status in view.statuses if status.is_leader), 0)
    return [
        MemberState(
            next(iter(find_member_nodes(member, cluster)), f"ID {member.id:x}"),
            member.learner,
            status := statuses.get(member.id),
            applied - status.applied if status else 0,
        )
        for member in parse_stdout(require_success(listing), parse_member_list).members
    ]


def check_leader_and_alarms(members: Sequence[MemberState]) -> Iterator[Finding]:
    """Yield the learners and the alarms, or else a finding unless there is exactly one leader."""
    problems = [
        problem
        for member in members
        if member.is_learner or (member.status and member.status.errors)
        if (problem := member.find_problem())
    ]
    yield from problems
    statuses = [member.status for member in members if member.status]
    leaders = {(status.cluster_id, status.leader) for status in statuses}
    if not problems and (len(leaders) != 1 or not any(status.leader for status in statuses)):
        yield build_etcd_finding("etcd's members do not agree on one leader")


def check_voter(roll: RollContext, *, allow_lag: bool = False) -> Query[Findings]:
    """Return findings unless the node has one healthy voter, and etcd one leader and no learner."""
    if not (node := roll.node).runs_etcd:
        return ()
    members: list[MemberState] = yield query_members(roll)
    node_members = [member for member in members if member.node == node.name]
    if len(node_members) != 1:
        observed = f"{node.name} has {len(node_members) or 'no'} members in the cluster's etcd"
        return (build_etcd_finding(observed, node.name, "expected 1"),)
    problem = node_members[0].find_problem(allow_lag=allow_lag)
    return (problem,) if problem else tuple(check_leader_and_alarms(members))


def check_quorum_not_lost(roll: RollContext) -> Query[Findings]:
    """Return a finding if etcd is known to have no quorum, according to its own metrics."""
    etcd, servers = roll.query(EtcdMetrics), roll.cluster.etcd_nodes
    readyz, metrics, alarms = yield (
        KubeGet("/readyz", roll.limits.api_request),
        [or_unknown(etcd.metrics.subquery(node)) for node in servers],
        [or_unknown(etcd.alarms.subquery(node)) for node in servers],
    )
    if isinstance(readyz, HttpResponse) and readyz.status == 200:
        return ()
    has_leader = [
        value
        for member in metrics
        if isinstance(member, Metrics)
        for _, value in member.series.get("etcd_server_has_leader", ())
    ]
    is_majority_stopped = bool(servers) and 2 * alarms.count(None) >= len(servers)
    if any(has_leader) or not (has_leader or is_majority_stopped):
        return ()
    # The suite may be cut off together with a minority, while the other members still work.
    is_certain = 2 * (len(has_leader) + alarms.count(None)) >= len(servers)
    certainty = "has lost" if is_certain else "has probably lost"
    finding = Finding(
        f"etcd {certainty} quorum: no member that can be reached has a leader",
        details=_describe_snapshot(roll),
        hint=(
            "change no further node\n"
            "stop the playbook and any system-upgrade-controller Plans, in Git too\n"
            "try to start or reconnect the missing members; if a majority works, restore nothing\n"
            "otherwise, escalate to whoever may decide on a restore"
        ),
        cause="etcd has lost quorum",
    )
    return (finding,)


def _describe_snapshot(roll: RollContext) -> list[str]:
    """Return what someone must know about the roll's snapshot to decide on a restore."""
    if not (saved := roll.state.facts.get("snapshot")):
        return ["this roll has no verified snapshot"]
    name, copy, digest, token_digest, created = (
        sanitize(str(saved.get(key) or "unknown"), 300)
        for key in ("name", "copy", "sha256", "token_sha256", "created")
    )
    return [
        f"snapshot: {name}",
        f"off-node copy: {copy}",
        f"its digest is SHA-256 {digest}",
        f"the digest of its token is SHA-256 {token_digest}",
        f"a restore would lose all writes since {created}",
    ]
