"""The conditions under which the cluster can spare a node, each tested without a lab.

A check is a generator, so a test sends it the results of its queries directly.
"""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.cluster.queries.host.units import Unit
from rke2_acceptance.cluster.queries.metrics import Metrics
from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.cluster.queries.requests import HttpResponse, KubeGet
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.components.etcd.status import MemberState
from rke2_acceptance.operations.disruption import control_plane, volumes
from rke2_acceptance.operations.roll_checks import etcd, next_node, outage, skips, waiting
from rke2_acceptance.operations.roll_checks.context import RollContext
from rke2_acceptance.operations.roll_checks.disruption import describe_disruption
from selftests.operations.rolls.test_skips import CLUSTER, SERVERS, skip
from selftests.procedures.rolls.test_rule_refusals import (
    A1,
    A2,
    OLD,
    S1,
    S2,
    S3,
    TARGET,
    allow_batches,
    build_roll,
    failed,
    passed,
    reserved,
)
from selftests.procedures.rolls.test_store import NOW

NO_ANSWER = Unknown("no answer")
PROBLEM = (Finding("something is wrong"),)
DOWN = {"responds": False}


def build_cluster(*names):
    return replace(CLUSTER, nodes=tuple(map(CLUSTER.node, names)))


def build_context(name=S1, events=(), *, cluster=CLUSTER, resume=False, **opening):
    return RollContext(
        cluster,
        None,
        "next.test",
        state=build_roll(events, **opening),
        current_node=name and cluster.node(name),
        options={"resume": resume},
    )


def run_check(check, *answers):
    """Return a check's findings, after sending it as many answers as it asks for."""
    for answer in (None, *answers):
        try:
            check.send(answer)
        except StopIteration as stop:
            return stop.value
    raise AssertionError("the check needs another answer")


def decide(check, *answers):
    return "\n".join(run_check(check, *answers))


def assert_refusal(refusal, expected):
    assert expected in refusal
    assert bool(refusal) == bool(expected)


def build_members(changes=(), names=SERVERS):
    """Return healthy members that follow the first one, with these changes by node."""
    members = (
        MemberState(node=name, is_leader=name == names[0], has_leader=True) for name in names
    )
    return [replace(member, **dict(changes).get(member.node, {})) for member in members]


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, ""),
        ({S2: DOWN}, "would lose quorum"),
        ({S2: {"lag": 10**6}}, "would lose quorum"),
        ({S2: DOWN, S3: DOWN}, "no etcd member responds"),
        ({S2: {"is_learner": True}}, "is a learner"),
        ({S1: {"is_learner": True}}, "is a learner"),
        ({S2: {"errors": ("NOSPACE",)}}, "NOSPACE"),
        ({S1: {"errors": ("CORRUPT",)}}, "CORRUPT"),
        ({S1: {"cluster_id": 7}}, "2 separate etcd clusters"),
        ({S2: {"term": 7}}, "do not agree on a leader"),
    ],
)
def test_a_server_goes_only_if_etcd_keeps_its_quorum(changes, expected):
    check = next_node.check_quorum_without_node(build_context())
    assert_refusal(decide(check, build_members(changes)), expected)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [({S1: {"errors": ("CORRUPT",)}}, ""), ({S2: {"term": 7}}, "do not agree on a leader")],
)
def test_a_repair_excuses_only_the_server_s_own_member(changes, expected):
    check = next_node.check_quorum_without_node(build_context(S1, failed(S1), resume=True))
    assert_refusal(decide(check, build_members(changes)), expected)


def test_the_member_of_a_skipped_server_does_not_count_towards_the_quorum():
    check = next_node.check_quorum_without_node(build_context(S1, [skip(S3)]))
    assert "would lose quorum" in decide(check, build_members())


@pytest.mark.parametrize(
    ("name", "changes", "expected"),
    [(S1, {}, ""), (S1, {S2: {"lag": 10**6}}, "would lose quorum"), (A1, {}, "")],
)
def test_the_other_of_two_members_must_be_healthy(name, changes, expected):
    context = build_context(name, cluster=build_cluster(S1, S2, A1))
    members = build_members(changes, [S1, S2])
    assert_refusal(decide(next_node.check_quorum_without_node(context), members), expected)


@pytest.mark.parametrize(
    ("name", "servers", "expected"),
    [
        (S1, [S1], "the only etcd member"),
        (S1, [S1, S2], "needs both"),
        (S1, SERVERS, ""),
        (A1, [S1], ""),
        (A1, [S1, S2], ""),
    ],
)
def test_an_outage_of_the_api_must_be_accepted(name, servers, expected):
    context = build_context(name, cluster=build_cluster(*servers, A1))
    assert_refusal(decide(next_node.check_no_outage(context), None), expected)


def test_the_only_api_server_causes_an_outage_even_without_etcd():
    node = SimpleNamespace(runs_etcd=False)
    cluster = SimpleNamespace(etcd_nodes=SERVERS, api_servers=(node,))
    assert control_plane.explain_outage(cluster, node) == "it has the only API server"


def test_another_api_server_must_be_known_to_be_ready():
    def check():
        return next_node.check_other_api_server(build_context())

    assert len(next(check())) == len(SERVERS) - 1
    assert decide(check(), [PROBLEM, ()]) == ""
    assert "something is wrong" in decide(check(), [PROBLEM, PROBLEM])
    with pytest.raises(InconclusiveError):
        decide(check(), [NO_ANSWER, NO_ANSWER])


def test_another_server_must_be_known_to_run_keepalived():
    def check():
        return next_node.check_other_vip_holder(build_context())

    running = Unit("keepalived.service", "loaded", "active", "running", "enabled")
    stopped = replace(running, active="inactive", sub="dead")
    no_faults = [False, False]
    assert decide(check(), ([stopped, running], no_faults)) == ""
    assert "no other server can take over" in decide(check(), ([stopped, stopped], no_faults))
    assert decide(check(), ([running, running], [True, False])) == ""
    assert "FAULT state" in decide(check(), ([stopped, running], [False, True]))
    with pytest.raises(InconclusiveError):
        decide(check(), ([stopped, NO_ANSWER], no_faults))


@pytest.mark.parametrize(
    ("context", "expected"),
    [
        (build_context(S1, resume=True), []),
        (build_context(S1, reserved(S1)), []),
        (build_context(S1, reserved(S1), resume=True), [S1]),
        (build_context(S1, kind="replace"), [S1]),
        (build_context(S1, failed(S1, S2), resume=True), [S2, S1]),
        (build_context(None, failed(S2), kind="replace"), [S2]),
    ],
)
def test_the_step_s_node_may_be_down_only_if_it_is_resumed_or_replaced(context, expected):
    assert next_node.list_nodes_that_may_be_down(context) == expected


def test_the_agents_that_passed_since_the_last_release_are_checked_again():
    context = build_context(S1, [*passed(A1), *reserved(A2), *passed(A2)])
    assert next_node.list_hosts_to_check(context) == {*SERVERS, A2}


@pytest.mark.parametrize(
    ("context", "name", "was_ready", "is_excused"),
    [
        (build_context(A1, failed(A1), resume=True), A1, True, True),
        (build_context(A1, failed(A1), resume=True), A2, True, False),
        (build_context(A1), A1, True, False),
        (build_context(A1, [allow_batches(2), *reserved(A2)]), A2, True, True),
        (build_context(A1, reserved(A2)), A2, True, False),
        (build_context(A1, [allow_batches(2)]), A2, True, False),
        (build_context(A1, [allow_batches(2), *reserved(A1)]), A1, True, False),
        (build_context(A1, [allow_batches(2), *reserved(S2)]), S2, True, False),
        (build_context(A1), A2, False, True),
        (build_context(A1, passed(A2)), A2, False, False),
        (build_context(A1), S2, False, False),
    ],
)
def test_few_nodes_may_be_broken_while_another_goes(context, name, was_ready, is_excused):
    context = replace(context, baseline={"nodes": {name: {"ready": was_ready}}})
    assert next_node._is_excused(context, CLUSTER.node(name)) is is_excused


@pytest.mark.parametrize(
    ("context", "is_cordoned", "running", "expected"),
    [
        (build_context(), False, [OLD], ""),
        (build_context(), True, [OLD], "has been cordoned"),
        (build_context(S2), True, [OLD], ""),
        (build_context(facts={"cordoned": [S2]}), True, [OLD], ""),
        (build_context(), False, [OLD, TARGET], "throughout"),
        (build_context(), False, ["v1.35.0+rke2r1"], "throughout"),
        (build_context(S1, passed(S2)), False, [OLD], "throughout"),
        (build_context(S1, passed(S2)), False, [TARGET], ""),
        (build_context(kind="restart", target=None), False, [OLD], ""),
        (build_context(kind="restart", target=None), False, [TARGET], "throughout"),
    ],
)
def test_no_other_node_may_be_in_the_middle_of_a_change(context, is_cordoned, running, expected):
    def normalize(*versions):
        return [next_node.normalize_version(version) for version in versions]

    nodes = {S2: {"versions": normalize(OLD)}, S3: {"versions": normalize("v1.35.0+rke2r1")}}
    heartbeat = SimpleNamespace(name=S2, node=SimpleNamespace(unschedulable=is_cordoned))
    context = replace(context, baseline={"nodes": nodes})
    findings = next_node._check_state(context, heartbeat, normalize(*running))
    assert_refusal("".join(findings), expected)


@pytest.mark.parametrize(
    ("members", "expected"),
    [
        (build_members(), ""),
        (build_members(names=[S1, S3]), f"{S2} has no"),
        (build_members({S2: DOWN}), "does not respond"),
        (build_members({S2: {"lag": 10**6}}), "behind the leader"),
        (build_members({S3: {"is_learner": True}}), "is a learner"),
    ],
)
@pytest.mark.parametrize("check", [next_node.check_etcd_members, etcd.check_voter])
def test_a_server_needs_a_healthy_voter(check, members, expected):
    assert_refusal(decide(check(build_context(S2)), members), expected)


def test_a_server_with_two_members_has_not_recovered():
    members = build_members(names=[*SERVERS, S2])
    assert "has 2 members" in decide(etcd.check_voter(build_context(S2)), members)


def test_an_unknown_first_cause_is_no_pass():
    with pytest.raises(InconclusiveError):
        decide(waiting.find_first_cause(build_context(), []), [(), NO_ANSWER])
    assert "is wrong" in decide(waiting.find_first_cause(build_context(), []), [(), PROBLEM])


def test_the_last_look_before_a_release_repeats_every_check_of_safety(monkeypatch):
    names = ["quorum_without_node", "other_api_server", "no_node_in_transition", "etcd_members"]
    for name in names:
        monkeypatch.setattr(next_node, f"check_{name}", lambda _, name=name: [name])

    def run_all(context, checks):
        return [name for check in checks for name in check(context)]

    monkeypatch.setattr(next_node, "find_first_cause", run_all)
    assert next_node.check_safety_again(build_context()) == names


def build_registered(kubelet=OLD):
    nodes = [
        SimpleNamespace(
            name=node.name,
            runs_etcd=node.runs_etcd,
            runs_api_server=node.runs_api_server,
            kubelet=kubelet,
        )
        for node in CLUSTER.nodes
    ]
    return SimpleNamespace(nodes=nodes)


@pytest.mark.parametrize(
    ("name", "events", "kind", "changes", "expected"),
    [
        (A1, [], "upgrade", {}, ""),
        (A1, [], "encryption-key", {}, ""),
        (S3, [], "upgrade", {}, f"would lose quorum without {S3} and {S1}"),
        (S3, [*passed(S1), *reserved(S2)], "upgrade", {}, f"without {S3} and {S2}"),
        (S3, passed(S1, S2), "upgrade", {}, ""),
        (S3, [*passed(S1), *failed(A1)], "upgrade", {}, f"without {S3} and {S2}"),
        (S3, passed(S1, S2), "upgrade", {S2: DOWN}, "would lose quorum"),
        (S3, passed(S1, S2), "encryption-key", {}, "every API server needs the new key"),
    ],
)
def test_a_server_is_skipped_only_if_the_roll_can_spare_it(name, events, kind, changes, expected):
    cluster = skips.leave_out_nodes(CLUSTER, [name], S1)
    context = build_context(None, [*events, skip(name)], cluster=cluster, kind=kind)
    check = skips.check_servers_spared(context, [name], lambda words, *_: words)
    assert_refusal(decide(check, build_registered(), build_members(changes)), expected)


@pytest.mark.parametrize(
    ("name", "kubelet", "expected"),
    [
        (S3, OLD, ""),
        (S3, "v1.35.9+rke2r1", f"the skipped server {S3} runs"),
        (S3, "", f"the skipped server {S3} runs"),
        (A2, "v1.35.9+rke2r1", ""),
    ],
)
def test_no_agent_gets_a_newer_minor_version_than_a_skipped_server(name, kubelet, expected):
    check = skips.check_skipped_servers_minor(build_context(A1, [skip(name)]))
    assert_refusal(decide(check, build_registered(kubelet=kubelet)), expected)


def test_only_the_failed_nodes_among_the_skipped_ones_need_an_acceptance():
    findings = skips.check_failures_accepted(build_roll(failed(A1, A2)), [S1, A2], {"skip": "all"})
    assert [finding.where for finding in findings] == [A2]


@pytest.mark.parametrize(
    ("entry", "where", "options", "is_accepted"),
    [
        ("next.test", "a", {}, True),
        ("before.test", "a", {}, True),
        ("before.network", "a", {"check": "node.network"}, True),
        ("next.test=a[1]", "a[1]", {}, True),
        ("next.test=a*", "a, ab", {}, True),
        ("next.test=a", "a", {"by_name_only": True}, True),
        ("next.test", "a", {"by_name_only": True}, False),
        ("next.test", "a", {"acceptable": False}, False),
        ("next.test", "a", {"level": Level.UNKNOWN}, False),
        ("before.test", "a", {"check": "node.test"}, False),
        ("next.other", "a", {}, False),
        ("next.test=b", "a", {}, False),
        ("next.test=a", "a, b", {}, False),
        ("next.test=*", "", {}, False),
    ],
)
def test_an_acceptance_covers_only_what_it_names(entry, where, options, is_accepted):
    context = replace(
        build_context(accepted={entry: "it is known"}),
        check=options.get("check", "next.test"),
        acceptable=options.get("acceptable", True),
    )
    finding = Finding("it is broken", where=where, level=options.get("level", Level.FAIL))
    remaining = context.drop_accepted([finding], by_name_only=options.get("by_name_only", False))
    assert (remaining == ()) is is_accepted
    assert ("accepted (it is known)" in str(context.facts)) is is_accepted


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, True),
        ({"name": None}, False),
        ({"resume": False}, False),
        ({"kind": "replace"}, False),
        ({"events": []}, False),
        ({"cluster": CLUSTER}, False),
        ({"ready": True}, False),
        ({"ready": NO_ANSWER}, False),
        ({"alarms": None}, False),
        ({"authority": "another"}, False),
    ],
    ids=str,
)
def test_gates_are_left_out_only_for_the_repair_of_the_node_that_took_the_api_down(
    monkeypatch, changes, expected
):
    options = {"events": failed(S1), "resume": True, "cluster": build_cluster(S1, S2)}
    answers = {"ready": False, "alarms": (), "authority": "ca"}
    for key, value in changes.items():
        (answers if key in answers else options)[key] = value

    def read_readiness(*_):
        if answers["ready"] is NO_ANSWER:
            raise InconclusiveError(NO_ANSWER.reason)
        return SimpleNamespace(ready=answers["ready"])

    for observer, name, refresh in (
        (outage.Api, "local_response", read_readiness),
        (outage.EtcdMetrics, "alarms", lambda _: answers["alarms"]),
        (outage.Identity, "authority_digest", lambda _: answers["authority"]),
    ):
        monkeypatch.setattr(observer, name, SimpleNamespace(refresh=refresh))
    assert outage.is_outage_repair(build_context(identity="ca:uid", **options)) is expected


@pytest.mark.parametrize(
    ("phase", "volume", "uid", "level"),
    [
        ("Bound", "pv-1", "1", None),
        ("Bound", "pv-2", "1", Level.FAIL),
        ("Pending", "pv-1", "1", Level.FAIL),
        ("Lost", "pv-1", "2", Level.FAIL),
        ("Bound", "pv-2", "2", Level.WARN),
    ],
)
def test_a_claim_that_has_lost_its_volume_stops_the_roll(phase, volume, uid, level):
    baseline = {"claims": {"shop/gone": "pv-0", "shop/db": "pv-1"}, "claim_uids": {"shop/db": "1"}}
    check = next_node.check_claims(replace(build_context(), baseline=baseline))
    findings = run_check(check, {"shop/db": SimpleNamespace(phase=phase, volume=volume, uid=uid)})
    assert [finding.level for finding in findings] == ([level] if level else [])


@pytest.mark.parametrize(
    ("robustness", "resume", "is_down", "expected"),
    [
        ("healthy", False, False, ""),
        ("degraded", False, True, "is degraded"),
        ("faulted", False, False, "is faulted"),
        ("degraded", True, False, "is degraded"),
        ("degraded", True, True, ""),
        ("faulted", True, True, "is faulted"),
    ],
)
def test_a_degraded_volume_allows_only_the_repair_of_a_node_that_is_down(
    monkeypatch, robustness, resume, is_down, expected
):
    volume = SimpleNamespace(status=SimpleNamespace(robustness=robustness))
    monkeypatch.setattr(volumes, "read_list", lambda *_: {"longhorn/data": volume})
    check = next_node.check_longhorn_volumes(build_context(A1, failed(A1), resume=resume))
    response = HttpResponse(None, 200, b"", NOW, 0)
    assert_refusal(decide(check, response, is_down), expected)


@pytest.mark.parametrize(("ready", "is_down"), [("True", False), ("Unknown", True), (None, True)])
def test_a_node_is_down_unless_it_is_registered_and_ready(ready, is_down):
    registered = ready and SimpleNamespace(ready_status=ready)
    context = build_context()
    assert run_check(volumes._is_down(context, describe_disruption(context)), registered) is is_down


@pytest.mark.parametrize(
    ("name", "names", "down", "expected"),
    [
        (A1, SERVERS, [S3], ""),
        (A1, SERVERS, [S2, S3], "would lose quorum"),
        (S1, [*SERVERS, "fourth", "fifth"], [S3], ""),
        (S1, [*SERVERS, "fourth", "fifth"], [S2, S3], "would lose quorum"),
        (S1, [*SERVERS, "fourth"], [S3], "would lose quorum"),
        (S1, [S1], [], "would lose quorum"),
    ],
)
def test_the_quorum_is_a_majority_of_all_members(name, names, down, expected):
    members = build_members(dict.fromkeys(down, DOWN), names)
    check = next_node.check_quorum_without_node(build_context(name))
    assert_refusal(decide(check, members), expected)


def test_a_repair_is_not_held_back_by_the_server_s_own_missing_member():
    context = build_context(S2, failed(S2), resume=True)
    assert decide(next_node.check_etcd_members(context), build_members(names=[S1, S3])) == ""


def answer_with(value):
    """Return a query that sends no request."""
    yield None
    return value


@pytest.mark.parametrize(
    ("context", "broken", "is_refused"),
    [
        (build_context(S1), None, False),
        *((build_context(S1), (part, S2), True) for part in ("ready", "service", "api", "state")),
        (build_context(S1), ("core", S2), False),
        (build_context(S1, passed(S2)), ("core", S2), True),
        (build_context(S1), ("ready", S1), True),
        (build_context(S1, failed(S1), resume=True), ("ready", S1), False),
        (build_context(S1), ("ready", A1), True),
        (build_context(S1), ("api", A1), False),
        (build_context(S1), ("service", A1), False),
        (build_context(S1, passed(A1)), ("service", A1), True),
        (build_context(None), ("service", A1), True),
    ],
)
def test_no_node_goes_while_another_is_not_working(monkeypatch, context, broken, is_refused):
    def find_problem(part, name):
        return PROBLEM if (part, name) == broken else ()

    def build_check(part):
        return lambda context: answer_with(find_problem(part, context.node.name))

    beats = [SimpleNamespace(name=node.name, node=None) for node in CLUSTER.nodes]
    heartbeats = SimpleNamespace(subquery=lambda _: answer_with(SimpleNamespace(heartbeats=beats)))
    monkeypatch.setattr(next_node.NodeHeartbeat, "with_clocks_of", heartbeats)
    monkeypatch.setattr(next_node, "query_versions", lambda _: answer_with({}))
    monkeypatch.setattr(
        next_node, "check_nodes_ready", lambda beats, _: find_problem("ready", beats[0].name)
    )
    monkeypatch.setattr(
        next_node, "_check_state", lambda _, beat, __: find_problem("state", beat.name)
    )
    monkeypatch.setattr(next_node.recovery, "check_service", build_check("service"))
    monkeypatch.setattr(next_node.recovery, "check_api_ready", build_check("api"))
    monkeypatch.setattr(next_node, "CORE_CHECKS", (build_check("core"),))
    findings = run_query(MagicMock(), next_node.check_no_node_in_transition(context))
    assert bool(findings) is is_refused


@pytest.mark.parametrize(
    ("status", "leaders", "stopped", "expected"),
    [
        (200, [0, 0, 0], 0, ""),
        (500, [0, 0, 0], 0, "has lost quorum"),
        (500, [1, 1, 0], 0, ""),
        (500, [0], 0, "has probably lost quorum"),
        (500, [], 0, ""),
        (500, [], 1, ""),
        (500, [], 2, "has lost quorum"),
    ],
)
def test_lost_quorum_is_reported_only_on_etcd_s_own_evidence(status, leaders, stopped, expected):
    series = ({"etcd_server_has_leader": [({}, value)]} for value in leaders)
    metrics = [*(MagicMock(spec=Metrics, series=values) for values in series), NO_ANSWER]
    answer = HttpResponse(None, status, b"", NOW, 0), metrics, [None] * stopped
    assert_refusal(decide(etcd.check_quorum_not_lost(build_context()), answer), expected)


@pytest.mark.parametrize(
    ("servers", "stopped", "expected"), [([S1, S2], 1, "has lost quorum"), ([], 0, "")]
)
def test_etcd_has_lost_quorum_once_half_of_its_members_are_stopped(servers, stopped, expected):
    context = build_context(A1, cluster=build_cluster(*servers, A1))
    answer = NO_ANSWER, [], [None] * stopped
    assert_refusal(decide(etcd.check_quorum_not_lost(context), answer), expected)


@pytest.mark.parametrize(("version", "expected"), [(OLD, ""), ("v1.35.0+rke2r1", "throughout")])
def test_a_node_that_joined_during_the_roll_needs_a_version_of_the_cluster(version, expected):
    nodes = {S1: {"versions": [next_node.normalize_version(OLD)]}}
    context = replace(build_context(), baseline={"nodes": nodes})
    heartbeat = SimpleNamespace(name=A1, node=None)
    findings = next_node._check_state(context, heartbeat, [next_node.normalize_version(version)])
    assert_refusal("".join(findings), expected)


def test_only_a_404_means_that_the_cluster_has_no_longhorn():
    def check(status):
        response = HttpResponse(KubeGet("/volumes", 1), status, b"", NOW, 0)
        return decide(next_node.check_longhorn_volumes(build_context()), response)

    assert check(404) == ""
    with pytest.raises(InconclusiveError):
        check(403)


def test_a_skipped_server_that_only_the_api_or_only_the_inventory_knows_still_counts():
    cluster = skips.leave_out_nodes(CLUSTER, [S3], S1)
    for known, registered in (
        (cluster, SimpleNamespace(nodes=[])),
        (replace(cluster, skipped_nodes=()), build_registered()),
    ):
        context = build_context(None, [skip(S3)], cluster=known)
        check = skips.check_servers_spared(context, [S3], lambda words, *_: words)
        assert "would lose quorum" in decide(check, registered, build_members())


def test_only_the_named_nodes_are_left_out():
    cluster = skips.leave_out_nodes(skips.leave_out_nodes(CLUSTER, [A1], S1), [A2], S1)
    assert [node.name for node in cluster.skipped_nodes] == [A1, A2]
    assert (cluster.admin_host, cluster.operations) == (CLUSTER.admin_host, CLUSTER.operations)


@pytest.mark.parametrize(
    ("error", "lost", "error_type", "message"),
    [
        (CheckFailedError("not back"), (), CheckFailedError, "not back"),
        (InconclusiveError("no answer"), (), InconclusiveError, "no answer"),
        (CheckFailedError("not back"), PROBLEM, CheckFailedError, "(?s)is wrong.*not back"),
        (InconclusiveError("no answer"), PROBLEM, CheckFailedError, "is wrong"),
    ],
)
def test_a_wait_that_ends_without_success_never_passes(
    monkeypatch, error, lost, error_type, message
):
    monkeypatch.setattr(RollContext, "require_eventually", MagicMock(side_effect=error))
    monkeypatch.setattr(RollContext, "evaluate", MagicMock(return_value=lost))
    with pytest.raises(error_type, match=message):
        waiting.wait_until(build_context(), "the node is back")
