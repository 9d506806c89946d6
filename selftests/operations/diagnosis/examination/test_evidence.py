"""The evidence about a failed node has what was measured, and nothing that could not be read."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from rke2_acceptance.cluster.inventory.access import Rke2Paths
from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.cluster.queries.host.tcp import TcpResult
from rke2_acceptance.cluster.queries.known_causes import Log
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.repairs import Precondition
from rke2_acceptance.components.etcd.etcd import Member, MemberList
from rke2_acceptance.components.etcd.spare_quorum import EtcdState
from rke2_acceptance.operations.diagnosis.examination import evidence
from rke2_acceptance.operations.diagnosis.examination.evidence import NodeState
from rke2_acceptance.operations.diagnosis.examination.host_evidence import HostEvidence
from selftests.components.nodes.fake_queries import (
    ETCD_ONLY,
    NO_ANSWER,
    WITHOUT_ETCD,
    assert_findings,
    build_context,
    build_result,
    fake_query,
    parse_startup,
    run,
)
from selftests.components.nodes.stock_hosts import AGENT, CLUSTER, SERVER, addresses
from selftests.operations.rolls.refusals.answers import (
    RUNNING,
    STOPPED,
)

PEERS = CLUSTER.control_planes[1:]
DOWN = NodeState(STOPPED, is_api_ready=False, registered=None, paths=Rke2Paths())
STARTED = replace(DOWN, unit=RUNNING, is_api_ready=True)
OPEN = TcpResult.OPEN
BLOCKED = {"a/9345": OPEN, "a/2380": TcpResult.TIMED_OUT}
RULES = ("_check_identity", "_check_etcd_member")
START_RULES = ("_check_settings", "_check_token", "check_node_prerequisites")


def replace_query(monkeypatch, name, result):
    monkeypatch.setattr(evidence, name, fake_query(result).subquery)


@pytest.fixture
def collect(monkeypatch):
    """Return a function that collects the evidence from parts with the given results."""

    def collect(state=DOWN, findings=None, cluster=CLUSTER, **results):
        defaults = {
            "build_timestamp_command": build_result("1800000000.000000000\n"),
            "_query_logs": ({}, {}),
            "_probe_ports": {},
            "query_etcd_state": EtcdState(OPEN, [], False, False),
            "_query_pinned_server": "",
            "_query_listeners": [],
            "_query_ready_namesake": "",
            "query_other_end": SimpleNamespace(is_blocked=False),
            "query_host_evidence": HostEvidence(),
            "_register_moved_registry_passwords": None,
        }
        for name, result in (defaults | results).items():
            replace_query(monkeypatch, name, result)
        for name in (*RULES, *START_RULES):
            rows = (findings or {}).get(name, [])
            monkeypatch.setattr(evidence, name, MagicMock(return_value=iter(rows)))
        ctx = build_context(
            cluster, endangered_mounts=(), is_any_guarded=False, running=[], preconditions=set()
        )
        return run(evidence.query_evidence(ctx, SERVER, state))

    return collect


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        (STARTED, RULES),
        (replace(STARTED, is_api_ready=False), RULES + START_RULES),
        (replace(STARTED, unit=STOPPED), RULES + START_RULES),
    ],
)
def test_the_rules_for_a_start_apply_only_until_rke2_has_started(collect, state, expected):
    findings = {name: [Finding(name)] for name in RULES + START_RULES}
    assert collect(state, findings).violations == list(expected)


def test_the_violations_have_no_warning_and_no_code_twice(collect):
    findings = {"_check_token": [Finding("first", code="a"), Finding("odd", level=Level.WARN)]}
    host = HostEvidence(violations=[Finding("again", code="a"), Finding("second", code="b")])
    violations = collect(findings=findings, query_host_evidence=host).violations
    assert [finding.observed for finding in violations] == ["first", "second"]


@pytest.mark.parametrize(
    ("results", "is_blocked", "is_known_to_be_open"),
    [
        ({}, False, True),
        ({"_probe_ports": BLOCKED}, True, False),
        ({"_probe_ports": NO_ANSWER}, False, False),
        ({"query_other_end": SimpleNamespace(is_blocked=True)}, True, False),
        ({"query_other_end": NO_ANSWER}, False, True),
    ],
)
def test_a_port_can_be_blocked_at_either_end(collect, results, is_blocked, is_known_to_be_open):
    result = collect(**results)
    assert result.has_blocked_port is is_blocked
    assert (Precondition.PORTS_ARE_NOT_BLOCKED in result.measured) is is_known_to_be_open


def test_what_cannot_be_read_is_no_evidence(collect):
    known = collect(_query_pinned_server="a:6443")
    assert known.pinned_server == "a:6443"
    assert known.is_member_running
    unknown = collect(
        _query_pinned_server=NO_ANSWER,
        query_etcd_state=EtcdState(NO_ANSWER, [], False, False),
    )
    assert unknown.pinned_server == ""
    assert not unknown.is_member_running


@pytest.mark.parametrize(
    ("node", "readyz", "expected"),
    [
        (SERVER, SimpleNamespace(ready=True), True),
        (SERVER, SimpleNamespace(ready=False), False),
        (SERVER, NO_ANSWER, False),
        (ETCD_ONLY, NO_ANSWER, True),
    ],
)
def test_a_server_has_started_only_if_its_api_server_is_ready(monkeypatch, node, readyz, expected):
    replace_query(monkeypatch, "query_paths", Rke2Paths(data_dir="/detected"))
    replace_query(monkeypatch, "_query_node_object", None)
    ctx = build_context(rke2=RUNNING, local_readyz=readyz)
    assert run(evidence.query_state(ctx, node)).has_started is expected


@pytest.mark.parametrize(
    ("paths", "expected"), [(None, "/detected"), (Rke2Paths(data_dir="/stated"), "/stated")]
)
def test_the_inventory_s_paths_come_before_the_detected_ones(monkeypatch, paths, expected):
    replace_query(monkeypatch, "query_paths", Rke2Paths(data_dir="/detected"))
    replace_query(monkeypatch, "_query_node_object", None)
    state = run(evidence.query_state(build_context(rke2=RUNNING), replace(AGENT, paths=paths)))
    assert state.paths.data_dir == expected


@pytest.mark.parametrize(
    ("api_was_down", "is_partial", "is_cached", "expected"),
    [
        (False, False, False, "read alone"),
        (False, False, True, "from the list"),
        (True, False, False, Unknown("the API is not available")),
        (False, True, False, Unknown("the API is not available")),
    ],
)
def test_the_node_object_is_read_only_if_there_is_an_api(
    api_was_down, is_partial, is_cached, expected
):
    cluster = MagicMock(api_was_down=api_was_down, is_partial=is_partial, limits=CLUSTER.limits)
    listing = SimpleNamespace(find_node=lambda _: "from the list")
    ctx = build_context(cluster, via_api=listing, node_object="read alone")
    ctx.client = SimpleNamespace(get_cached=lambda _: is_cached)
    assert run(evidence._query_node_object(ctx, SERVER)) == expected


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        (parse_startup("kubelet-arg: log-file=/var/log/a.log"), {Log.KUBELET: "/var/log/a.log"}),
        (parse_startup(), {}),
        (NO_ANSWER, {}),
    ],
)
def test_the_kubelet_s_log_is_read_where_its_settings_put_it(settings, expected):
    logs, moved = run(evidence._query_logs(build_context(settings=settings), SERVER), "text")
    assert moved == expected
    assert logs[Log.KUBELET] == "text"


@pytest.mark.parametrize(
    ("node", "server", "expected"),
    [(AGENT, "a:6443", "a:6443"), (AGENT, "127.0.0.1:6443", ""), (SERVER, "a:6443", "")],
)
def test_only_an_agent_can_be_pinned_to_a_server(node, server, expected):
    ctx = build_context(files={evidence._KUBELET_KUBECONFIG: f"  server: https://{server}\n"})
    assert run(evidence._query_pinned_server(ctx, node)) == expected


@pytest.mark.parametrize(("text", "expected"), [("private-registry: /a", ["/a"]), ("", [])])
def test_the_passwords_of_a_moved_registries_file_are_registered(monkeypatch, text, expected):
    files = []
    monkeypatch.setattr(evidence, "register_registry_passwords", files.append)
    ctx = build_context(settings=parse_startup(text))
    run(evidence._register_moved_registry_passwords(ctx, SERVER))
    assert [file.path for file in files] == expected


def build_registered(settings):
    """Return a Node that has recorded the settings of the last start, unless they are None."""
    node = MagicMock(spec=RegisteredNode, has_settings=settings is not None)
    node.read_settings.return_value = settings or {}
    return node


@pytest.mark.parametrize(
    ("registered", "is_partial", "expected"),
    [
        (build_registered({}), False, "FAIL: `data-dir` has changed"),
        (build_registered({}), True, ""),
        (build_registered({"data-dir": ["/data"]}), False, ""),
        (build_registered(None), False, ""),
        (NO_ANSWER, False, ""),
    ],
)
def test_the_identity_is_compared_with_the_last_good_start(registered, is_partial, expected):
    commands = {
        "uname -n": SERVER.name,
        "cat /etc/hostname": SERVER.name,
        "ip -j addr show": addresses(eth0=f"{SERVER.address}/24"),
        "ip -j -4 route": "[]",
    }
    startup = parse_startup(f"data-dir: /data\nnode-ip: {SERVER.address}")
    cluster = SimpleNamespace(is_partial=is_partial, limits=CLUSTER.limits)
    ctx = build_context(cluster, commands=commands, settings=startup)
    state = replace(DOWN, registered=registered)
    assert_findings(evidence._check_identity(ctx, SERVER, state), expected)


@pytest.mark.parametrize(
    ("node", "peer_settings", "peer_node", "expected"),
    [
        (SERVER, parse_startup(), None, ""),
        (SERVER, parse_startup("cni: cilium"), None, "FAIL: `cni` is canal by default"),
        (SERVER, parse_startup("cni: cilium"), build_registered({}), ""),
        (SERVER, NO_ANSWER, build_registered({"cni": ["cilium"]}), "FAIL: runs with cilium"),
        (AGENT, parse_startup("cni: cilium"), None, ""),
    ],
)
def test_a_server_s_settings_are_compared_with_those_of_its_peers(
    monkeypatch, *, node, peer_settings, peer_node, expected
):
    monkeypatch.setattr(evidence, "_query_node_object", fake_query(lambda *_: peer_node).subquery)
    own = parse_startup("server: https://lb:9345", node)
    ctx = build_context(settings=lambda server: own if server == node else peer_settings)
    assert_findings(evidence._check_settings(ctx, node, DOWN), expected)


def test_neither_an_empty_peer_nor_a_proven_value_counts_against_a_server(monkeypatch):
    replace_query(monkeypatch, "_query_node_object", None)
    own = parse_startup("cni: weave")
    ctx = build_context(settings=lambda server: own if server == SERVER else parse_startup(None))
    state = replace(DOWN, registered=build_registered({"cni": ["weave"]}))
    assert_findings(evidence._check_settings(ctx, SERVER, state))


@pytest.mark.parametrize(
    ("node", "peer_changes", "ports"),
    [
        (SERVER, {}, [9345, 6443, 2379, 2380]),
        (WITHOUT_ETCD, {}, [9345, 6443]),
        (SERVER, {"has_etcd": False}, [9345, 6443]),
        (SERVER, {"has_api_server": False}, [9345, 2379, 2380]),
        (SERVER, {"unreachable_reason": "its address was rejected"}, []),
    ],
)
def test_only_the_ports_that_the_node_needs_are_probed(node, peer_changes, ports):
    peer = replace(PEERS[0], **peer_changes)
    cluster = replace(CLUSTER, nodes=(node, peer))
    expected = [f"{peer.address}/{port}" for port in ports]
    for settings, first in [
        (parse_startup("server: https://lb:9345"), ["lb/9345"]),
        (parse_startup(), []),
        (NO_ANSWER, []),
    ]:
        ctx = build_context(cluster, settings=settings, probe=lambda _, targets, _timeout: targets)
        assert list(run(evidence._probe_ports(ctx, node))) == first + expected


@pytest.mark.parametrize(
    ("name", "host", "expected"),
    [
        (SERVER.name, SERVER.address, ""),
        (SERVER.name, "198.51.100.9", "FAIL: its etcd member has the address 198.51.100.9"),
        (SERVER.name, "a.example.org", ""),
        (PEERS[0].name, "198.51.100.9", ""),
    ],
)
def test_the_host_must_have_the_address_of_its_etcd_member(monkeypatch, name, host, expected):
    member = Member(1, (f"https://{host}:2380",), f"{name}-0123abcd")
    listing = MemberList(cluster_id=1, members=(member,))
    replace_query(monkeypatch, "query_peers_member_list", listing)
    ctx = build_context(commands={"ip -j addr show": addresses(eth0=f"{SERVER.address}/24")})
    assert_findings(evidence._check_etcd_member(ctx, SERVER), expected)


def test_a_large_cluster_is_examined_within_fixed_limits(collect):
    peers = [
        replace(ETCD_ONLY, name=f"peer-{number}", address=f"peer-{number}") for number in range(6)
    ]
    cluster = replace(CLUSTER, nodes=(SERVER, *peers))
    probe = MagicMock()
    ctx = build_context(cluster, settings=NO_ANSWER, probe=probe)
    run(evidence._probe_ports(ctx, SERVER))
    _, targets, timeout = probe.call_args.args
    assert len({target.split("/")[0] for target in targets}) == 5
    assert timeout == 3
    result = collect(
        cluster=cluster,
        query_host_evidence=lambda _ctx, _node, servers: HostEvidence(observations=servers),
    )
    assert len(result.other_ends) == 3
    assert result.host.observations == peers[:2]
