"""On a cluster with split roles, each gate and the store ask the servers that have the role.

The first server has both roles, the second only etcd, and the third only the API server.
"""

import re
import shlex
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.operations.disruption import volumes
from rke2_acceptance.operations.roll_checks import etcd, next_node, outage, recovery, skips
from rke2_acceptance.operations.roll_checks.disruption import describe_disruption
from rke2_acceptance.procedures.rolls.event_files import format_read_script
from rke2_acceptance.procedures.rolls.store import RollStore
from selftests.operations.rolls.test_gate_refusals import (
    DOWN,
    answer_with,
    assert_refusal,
    build_context,
    build_members,
    decide,
)
from selftests.operations.rolls.test_skips import CLUSTER, SERVERS, skip
from selftests.procedures.rolls.test_rule_refusals import A1, S1, S2, S3, failed, passed
from selftests.procedures.rolls.test_store_refusals import OPENED, RESERVED, StoredRolls, read_store

ROLES = {S2: {"has_api_server": False}, S3: {"has_etcd": False}}
SPLIT = replace(
    CLUSTER, nodes=tuple(replace(node, **ROLES.get(node.name, {})) for node in CLUSTER.nodes)
)


def record_query(monkeypatch, observer, name, answer):
    """Give a query a fixed answer, and return the list to which its arguments are added."""
    calls = []

    def refresh(node, *arguments):
        calls.append((node.name, *arguments))
        return answer

    def subquery(*arguments):
        return answer_with(refresh(*arguments))

    monkeypatch.setattr(observer, name, SimpleNamespace(refresh=refresh, subquery=subquery))
    return calls


def test_the_repair_of_an_outage_asks_each_api_server_and_the_other_member(monkeypatch):
    apis = record_query(monkeypatch, outage.Api, "local_response", SimpleNamespace(ready=False))
    members = record_query(monkeypatch, outage.EtcdMetrics, "alarms", ())
    authorities = record_query(monkeypatch, outage.Identity, "authority_digest", "ca")
    context = build_context(S2, failed(S2), cluster=SPLIT, resume=True, identity="ca:uid")
    assert outage.is_outage_repair(context)
    assert apis == [(S1, "/readyz"), (S3, "/readyz")]
    assert members == [(S1,)]
    assert authorities == [(S2,)]


def test_only_the_servers_with_etcd_are_asked_whether_it_has_lost_quorum(monkeypatch):
    metrics = record_query(monkeypatch, etcd.EtcdMetrics, "metrics", None)
    alarms = record_query(monkeypatch, etcd.EtcdMetrics, "alarms", ())
    readyz, *_ = next(etcd.check_quorum_not_lost(build_context(cluster=SPLIT)))
    assert readyz.path == "/readyz"
    assert metrics == alarms == [(S1,), (S2,)]


@pytest.mark.parametrize(
    ("name", "expected"), [(S1, "needs both"), (S2, "needs both"), (S3, ""), (A1, "")]
)
def test_only_a_server_with_etcd_counts_towards_an_outage_of_etcd(name, expected):
    check = next_node.check_no_outage(build_context(name, cluster=SPLIT))
    assert_refusal(decide(check, None), expected)


@pytest.mark.parametrize(
    ("name", "changes", "expected"),
    [(S2, {}, ""), (S2, {S1: DOWN}, "no etcd member"), (S3, {}, ""), (S3, {S2: DOWN}, "quorum")],
)
def test_the_quorum_is_that_of_the_servers_with_etcd(name, changes, expected):
    check = next_node.check_quorum_without_node(build_context(name, cluster=SPLIT))
    assert_refusal(decide(check, build_members(changes, [S1, S2])), expected)


@pytest.mark.parametrize(("names", "expected"), [([S1, S2], ""), ([S1], f"{S2} has no")])
def test_exactly_the_servers_with_etcd_need_a_member(names, expected):
    members = build_members(names=names)
    check = next_node.check_etcd_members(build_context(A1, cluster=SPLIT))
    assert_refusal(decide(check, members), expected)
    assert_refusal(decide(etcd.check_voter(build_context(S2, cluster=SPLIT)), members), expected)
    assert decide(etcd.check_voter(build_context(S3, cluster=SPLIT))) == ""


def test_every_server_must_run_the_target_before_an_agent_goes(monkeypatch):
    monkeypatch.setattr(next_node, "check_each_node", lambda _, nodes, __: nodes)
    nodes = next_node.check_servers_upgraded(build_context(A1, cluster=SPLIT))
    assert [node.name for node in nodes] == SERVERS


def test_every_server_that_has_passed_is_checked_again_with_its_own_data(monkeypatch):
    calls = []

    def build_check(part):
        return lambda context: answer_with(calls.append((part, context.node.name)) or ())

    def query_heartbeats(hosts):
        calls.extend(("clock", host) for host in hosts)
        beats = [SimpleNamespace(name=node.name, node=None) for node in SPLIT.nodes]
        return answer_with(SimpleNamespace(heartbeats=beats))

    def check_state(context, heartbeat, running):
        assert (context.node.name, running) == (A1, [heartbeat.name])
        return ()

    versions = {node.name: [node.name] for node in SPLIT.nodes}
    heartbeats = SimpleNamespace(subquery=query_heartbeats)
    monkeypatch.setattr(next_node.NodeHeartbeat, "with_clocks_of", heartbeats)
    monkeypatch.setattr(next_node, "query_versions", lambda _: answer_with(versions))
    monkeypatch.setattr(next_node, "check_nodes_ready", lambda *_: ())
    monkeypatch.setattr(next_node, "_check_state", check_state)
    monkeypatch.setattr(next_node, "CORE_CHECKS", (build_check("core"),))
    monkeypatch.setattr(recovery, "check_service", build_check("service"))
    context = build_context(A1, passed(*SERVERS), cluster=SPLIT)
    assert not run_query(MagicMock(), next_node.check_no_node_in_transition(context))
    assert set(calls) == {
        *((part, name) for part in ("clock", "service") for name in (*SERVERS, A1)),
        *(("core", name) for name in SERVERS),
    }


@pytest.mark.parametrize(
    ("name", "kind", "expected"),
    [
        (S2, "upgrade", "would lose quorum"),
        (S3, "upgrade", ""),
        (S2, "encryption-key", "would lose quorum"),
        (S3, "encryption-key", "every API server needs the new key"),
    ],
)
def test_a_skipped_server_is_missed_for_the_role_that_it_has(name, kind, expected):
    cluster = skips.leave_out_nodes(SPLIT, [name], S1)
    context = build_context(None, [skip(name)], cluster=cluster, kind=kind)
    check = skips.check_servers_spared(context, [name], lambda words, *_: words)
    assert_refusal(decide(check, SPLIT, build_members(names=[S1, S2])), expected)


@pytest.mark.parametrize(("name", "expected"), [(S2, ""), (S3, "the skipped server")])
def test_only_a_skipped_api_server_limits_the_agents_minor_version(name, expected):
    runs_api_server = SPLIT.node(name).runs_api_server
    node = SimpleNamespace(name=name, runs_api_server=runs_api_server, kubelet="v1.35.9+rke2r1")
    check = skips.check_skipped_servers_minor(build_context(A1, [skip(name)], cluster=SPLIT))
    assert_refusal(decide(check, SimpleNamespace(nodes=[node])), expected)


@pytest.mark.parametrize("host", SERVERS)
def test_a_roll_is_found_and_continued_on_a_server_with_any_role(host):
    hosts = StoredRolls({host: [OPENED]})
    store = RollStore(SPLIT, hosts)
    roll = store.read()
    store.append(RESERVED)
    assert [request.host for request in hosts.requests] == [*SERVERS, host]
    assert next(store.read_baseline_query(roll)).host == host


def test_an_event_is_complete_and_on_disk_before_and_after_it_is_published():
    hosts = StoredRolls({S1: [OPENED]})
    store = read_store(hosts)
    store.append(RESERVED)
    request = hosts.requests[-1]
    *shell, script = shlex.split(request.command)
    directory = store.directory
    assert shell == ["sudo", "-n", "sh", "-c"]
    assert re.sub(r"/[0-9a-f]{16}\.new", "/RANDOM.new", script) == (
        f'umask 077; new={directory}/RANDOM.new; mkdir -p {directory} && cat > "$new" && '
        f'test "$(wc -c < "$new")" -eq {len(request.stdin)} && sync "$new" && '
        f'{{ ln "$new" {directory}/00000002.json || test -e {directory}/00000002.json; }} && '
        f'rm -f "$new" && touch {directory}/00000002.stored && '
        f"rm -f {directory}/00000001.stored && sync {directory} && {format_read_script(directory)}"
    )


@pytest.mark.parametrize("name", [S2, S3, A1])
def test_the_step_s_own_node_is_asked_for_to_see_whether_it_is_down(monkeypatch, name):
    nodes = record_query(monkeypatch, volumes.Nodes, "node_object", None)
    context = build_context(name, cluster=SPLIT)
    assert run_query(MagicMock(), volumes._is_down(context, describe_disruption(context)))
    assert nodes == [(name,)]
