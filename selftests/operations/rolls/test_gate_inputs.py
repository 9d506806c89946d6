"""The gates that release a node ask the right servers, and count all members."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.common.findings.verdicts import CheckFailedError
from rke2_acceptance.operations.disruption import control_plane
from rke2_acceptance.operations.roll_checks import (
    etcd,
    next_node,
    recovery,
    skips,
    versions,
    waiting,
)
from rke2_acceptance.operations.roll_checks.context import RollContext
from rke2_acceptance.procedures.rolls import rules
from selftests.operations.rolls.test_gate_refusals import (
    answer_with,
    build_context,
    build_members,
    build_registered,
    decide,
)
from selftests.operations.rolls.test_skips import CLUSTER, SERVERS, skip
from selftests.procedures.rolls.test_rule_refusals import (
    A1,
    A2,
    S1,
    S2,
    S3,
    allow_batches,
    build_roll,
    failed,
    passed,
    reserved,
)
from selftests.procedures.rolls.test_store import NOW


def test_no_agent_goes_until_every_layer_of_every_server_runs_the_target(monkeypatch):
    monkeypatch.setattr(next_node, "check_each_node", lambda _, nodes, checks: (nodes, checks))
    nodes, checks = next_node.check_servers_upgraded(build_context(A1, passed(*SERVERS)))
    assert [node.name for node in nodes] == SERVERS
    assert set(checks) >= {
        versions.check_rke2_version,
        versions.check_kubelet_version,
        versions.check_static_pods,
        versions.check_api_version,
    }


def test_a_server_that_has_passed_must_keep_its_version_service_and_api():
    assert set(next_node.CORE_CHECKS) >= {
        versions.check_rke2_version,
        versions.check_api_version,
        recovery.check_service,
        recovery.check_api_ready,
    }


@pytest.mark.parametrize(("name", "asked"), [(S1, S2), (S2, S1), (A1, S1)])
def test_a_server_is_not_asked_about_its_own_membership(monkeypatch, name, asked):
    """A rebuilt server that has founded a new cluster looks healthy to itself."""
    servers = []

    def list_members(server):
        servers.append(server.name)
        return answer_with([])

    monkeypatch.setattr(etcd.EtcdMembers, "seen_by", SimpleNamespace(subquery=list_members))
    run_query(MagicMock(), etcd.query_members(replace(build_context(name), client=MagicMock())))
    assert servers == [asked]


def test_the_member_of_a_skipped_server_is_known_by_its_name(monkeypatch):
    clusters = []

    def build_observer(cluster, _client):
        clusters.append(cluster)
        return SimpleNamespace(seen_by_peers=SimpleNamespace(subquery=lambda _: None))

    monkeypatch.setattr(etcd, "EtcdMembers", build_observer)
    etcd.query_members(build_context(S1, cluster=skips.leave_out_nodes(CLUSTER, [S3], S1)))
    assert {node.name for node in clusters[0].etcd_nodes} == {*SERVERS}


@pytest.mark.parametrize(
    ("changes", "is_refused"), [({}, True), ({"is_learner": True}, False)], ids=["voter", "learner"]
)
def test_a_voter_that_is_not_in_the_inventory_raises_the_quorum_of_a_skip(changes, is_refused):
    cluster = skips.leave_out_nodes(CLUSTER, [S3], S1)
    context = build_context(None, [*passed(S1, S2), skip(S3)], cluster=cluster)
    members = build_members()
    members.append(replace(members[-1], node="stranger", **changes))
    check = skips.check_servers_spared(context, [S3], lambda words, *_: words)
    assert ("would lose quorum" in decide(check, build_registered(), members)) is is_refused


def change_server(name, **roles):
    """Return the cluster in which one server lacks etcd or the API server."""
    nodes = (replace(node, **roles) if node.name == name else node for node in CLUSTER.nodes)
    return replace(CLUSTER, nodes=tuple(nodes))


@pytest.mark.parametrize("role", ["has_etcd", "has_api_server"])
def test_a_server_with_only_one_role_goes_alone_and_before_the_agents(role):
    cluster = change_server(S3, **{role: False})
    events = [allow_batches(2), *passed(S1, S2, A1)]
    roll = build_roll(events)
    assert "all servers go first" in rules.explain_next_refusal(roll, A2, cluster, NOW, str)
    assert rules.get_batch_size(roll, cluster) == 1
    assert rules.list_blocking_nodes(build_roll([*events, *reserved(S3, A2)]), A2, cluster) == [S3]
    assert S3 in next_node.list_hosts_to_check(build_context(A1, cluster=cluster))


@pytest.mark.parametrize(
    "check", [next_node.check_other_api_server, next_node.check_other_vip_holder]
)
@pytest.mark.parametrize(
    ("name", "cluster", "expected"),
    [
        (S1, CLUSTER, [S2, S3]),
        (S2, CLUSTER, [S1, S3]),
        (S1, change_server(S2, has_api_server=False), [S3]),
        (S1, change_server(S2, has_etcd=False), [S2, S3]),
    ],
)
def test_only_another_api_server_can_take_over(monkeypatch, check, name, cluster, expected):
    monkeypatch.setattr(control_plane, "or_unknown", lambda query: query)
    monkeypatch.setattr(control_plane, "check_api_server_ready", lambda _, node: node.name)
    keepalived = SimpleNamespace(subquery=lambda node: node.name)
    monkeypatch.setattr(control_plane.Units, "keepalived", keepalived)
    monkeypatch.setattr(control_plane.Keepalived, "is_in_fault", keepalived)
    is_vip = check is next_node.check_other_vip_holder
    queries = next(check(build_context(name, cluster=cluster)))
    assert queries == ((expected, expected) if is_vip else expected)


def test_a_failed_node_that_is_reserved_again_still_needs_an_acceptance_to_be_skipped():
    roll = build_roll([*failed(A1), *reserved(A1, A2)])
    findings = skips.check_failures_accepted(roll, [A1, A2], {})
    assert [finding.where for finding in findings] == [A1]


@pytest.mark.parametrize(("gate", "limit"), [("node.test", 11.0), ("after.test", 22.0)])
def test_a_wait_has_its_step_s_limit_and_ends_with_a_fresh_look_at_the_quorum(
    monkeypatch, gate, limit
):
    wait = MagicMock(side_effect=CheckFailedError("not back"))
    evaluations = []

    def evaluate(context, check, *, refresh=False):
        evaluations.append((check, refresh, context.acceptable))
        return ()

    monkeypatch.setattr(RollContext, "require_eventually", wait)
    monkeypatch.setattr(RollContext, "evaluate", evaluate)
    cluster = replace(CLUSTER, limits=replace(CLUSTER.limits, roll_node=11.0, roll_recovery=22.0))
    context = replace(build_context(cluster=cluster), check=gate, acceptable=True)
    checks = (recovery.check_service, etcd.check_voter)
    with pytest.raises(CheckFailedError, match="not back"):
        waiting.wait_until(context, "it is back", *checks)
    wait.assert_called_once_with(*checks, description="it is back", within=limit)
    assert evaluations == [(etcd.check_quorum_not_lost, True, False)]
