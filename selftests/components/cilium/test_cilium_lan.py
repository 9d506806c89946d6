"""Tests of E.5, which checks the Hubble port between all pairs of nodes, and the tunnel."""

import json
from itertools import permutations

import pytest

from rke2_acceptance.cluster.queries.findings import split_into_findings
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.cilium.lan import (
    CiliumLan,
    check_lan_allows_cilium,
    list_lan_warnings,
)
from rke2_acceptance.components.cilium.probes import parse_agent_health
from rke2_acceptance.session.earlier_wordings import REWORDINGS
from selftests.components import gate_runner
from selftests.components.cilium.verdicts import expect
from selftests.components.installed import agent, build_cilium_world, build_port_probe_command, view
from selftests.components.joined import WORKERS
from selftests.components.texts import CPS
from selftests.components.world import Reply
from tests.d2 import test_3_cilium

BAD = {"lastProbed": "2026-11-30T11:58:23Z", "status": "Connection timed out"}
GOOD = {"lastProbed": "2026-11-30T11:58:23Z", "latency": 203847}
NEVER = {"lastProbed": "0001-01-01T00:00:00Z"}
REFUSED = "1 bash: connect: Connection refused bash: line 1: /dev/tcp/x/4244: Connection refused"


@pytest.mark.parametrize(
    ("text", "verdict", "message"),
    [
        (REFUSED, "FAIL", "rke-cp02, TCP 4244 (Hubble): refused from rke-cp01; next: nothing lis"),
        ("124", "FAIL", "from rke-cp01; next: If a firewall is between the nodes, allow TCP 4244"),
        ("124 ", "FAIL", "timed out"),
        ("1 bash: connect: Connection timed out", "FAIL", "timed out"),
        ("1 bash: connect: No route to host", "FAIL", "no route"),
        ("1 bash: connect: Network is unreachable", "FAIL", "no route"),
        ("0", "PASS", ""),
        ("1", "UNKNOWN", "unrecognized error"),
        ("127 timeout: failed to run command", "UNKNOWN", "unrecognized error"),
        ("1 bash: /dev/tcp/x/4244: No such file or directory", "UNKNOWN", "unrecognized error"),
    ],
)
def test_one_port(world, text, verdict, message):
    world.knocks("rke-cp01", rke_cp02=text)
    expect(world, "E.5", verdict, message)


@pytest.mark.parametrize(
    "reply",
    [
        Reply(""),
        Reply("10.72.0.22 0\n"),
        Reply("10.72.0.22 0\n" * 5),
        Reply("hello\n"),
        Reply(silent="rke-cp01: no answer"),
        Reply(stderr="bash: syntax error\n", rc=2),
    ],
)
def test_unusable_port_probe_output_is_inconclusive(world, reply):
    world.say("rke-cp01", build_port_probe_command("rke-cp01"), reply)
    expect(world, "E.5", "UNKNOWN")
    world.knocks("rke-cp02", rke_cp03=REFUSED)
    expect(world, "E.5", "FAIL")


@pytest.mark.parametrize(
    ("text", "verdict", "message"),
    [
        ("124", "FAIL", "not reach rke-cp03's endpoint `10.64.2.118`"),
        (REFUSED, "FAIL", "TCP 4240 from rke-cp02: `refused`"),
        ("127 timeout: failed to run command", "UNKNOWN", "unrecognized error"),
    ],
)
def test_one_endpoint(world, text, verdict, message):
    world.closed["rke-cp02", "rke-cp03"] = text
    expect(world, "E.5", verdict, message)


@pytest.mark.parametrize("probe", [BAD, NEVER, None])
def test_an_agents_own_probes_do_not_decide(world, probe):
    world.probe("rke-cp01", "rke-cp03", http=probe, icmp=probe)
    assert not expect(world, "E.5", "PASS").expect("PASS", waited=0.0).facts.get("remarks")


@pytest.mark.parametrize("address", ["", "$(reboot)", "10.64.2.118; reboot"])
def test_a_node_without_a_usable_endpoint_is_inconclusive(world, address):
    world.ciliumnodes["rke-cp03"]["spec"]["health"]["ipv4"] = address
    outcome = expect(world, "E.5", "UNKNOWN", "health checking is off", "rollout restart")
    assert outcome.waited == 0.0
    assert "reboot" not in str(world.sent)


@pytest.mark.parametrize(
    "reply",
    [
        Reply(stderr="Error: Cannot get status: … no such file or directory\n", rc=1),
        Reply("OK\n"),
        Reply(silent="the stream ended without a status"),
        Reply('{"kind": "Status", "message": "pods/exec is forbidden"}', rc=403),
        Reply("x", cut=1),
    ],
)
def test_the_tunnel_is_tested_without_a_health_report(world, reply):
    world.ends[agent("rke-cp01")] = reply
    expect(world, "E.5", "PASS")
    world.cut_off("rke-cp03")
    expect(world, "E.5", "FAIL", "does not reach rke-cp03")


def test_the_cluster_prefix_of_node_names_is_ignored():
    health = view("rke-cp01")
    for node in (health["local"], *health["nodes"]):
        node["name"] = f"wetopi/{node['name']}"
    health["nodes"][1]["host"]["primary-address"]["icmp"] = BAD
    report = parse_agent_health(json.dumps(health))
    assert (report.local_node, list(report.host_failures)) == ("rke-cp01", ["rke-cp02"])


def test_a_malformed_probe_is_refused(world):
    get_host_probes(world, "rke-cp01", "rke-cp03")["primary-address"]["http"] = GOOD | {"status": 3}
    with pytest.raises(ParseError, match="status"):
        parse_agent_health(json.dumps(world.views[agent("rke-cp01")]))


@pytest.mark.parametrize("count", [0, 2])
def test_a_node_without_exactly_one_agent_is_inconclusive(world, count):
    if count:
        world.copy(agent("rke-cp02"), "cilium-x")
    else:
        world.remove(agent("rke-cp02"))
    expect(world, "E.5", "UNKNOWN", f"rke-cp02 has {count} running Cilium agents")


def test_only_registered_nodes_take_part():
    world = control_planes_only()
    outcome = expect(world, "E.5", "PASS")
    assert outcome.facts["node LAN"] == {"nodes": list(CPS), "TCP 4244": {"open": 6}}


def control_planes_only():
    world = build_cilium_world()
    for name in WORKERS:
        del world.nodes[name]
    for name in CPS:
        others = [node for node in CPS if node != name]
        lines = "".join(f"10.72.0.2{CPS.index(node) + 1} 0\n" for node in others)
        world.say(name, build_port_probe_command(name, CPS), Reply(lines))
    return world


@pytest.mark.parametrize("remaining", [(), CPS[:1]])
def test_fewer_than_two_nodes_are_inconclusive(remaining):
    world = control_planes_only()
    for name in set(CPS) - set(remaining):
        del world.nodes[name]
    expect(world, "E.5", "UNKNOWN", "no connection can be tested")


def test_a_control_plane_that_is_not_registered_is_unknown(world):
    del world.nodes["rke-cp02"]
    others = tuple(name for name in (*CPS, *WORKERS) if name != "rke-cp02")
    for name in others:
        lines = world.replies[name, build_port_probe_command(name)][0].stdout.splitlines(
            keepends=True
        )
        text = "".join(line for line in lines if not line.startswith("10.72.0.22 "))
        world.say(name, build_port_probe_command(name, others), Reply(text))
    expect(world, "E.5", "UNKNOWN", "rke-cp02 is not registered")


@pytest.mark.parametrize("gate", ["E.5", "D2.status"])
class TestTunnel:
    @pytest.fixture(autouse=True)
    def _add_gate(self, monkeypatch):
        test = test_3_cilium.test_cilium_status_is_good_on_every_node
        gates = gate_runner.load_gate_functions() | {"D2.status": test}
        monkeypatch.setattr(gate_runner, "load_gate_functions", lambda: gates)

    def test_a_node_that_no_agent_has_probed_yet_passes_at_once(self, world, gate):
        world.probe("rke-cp01", "rke-cp03", http=None, icmp=None)
        expect(world, gate, "PASS").expect("PASS", waited=0.0)

    def test_an_endpoint_that_is_starting_is_waited_for(self, world, gate):
        world.cut_off("rke-cp03")
        world.later(30, world.closed.clear)
        assert 30 <= expect(world, gate, "PASS").waited < 50

    def test_a_dead_tunnel_fails_although_the_last_probes_succeeded(self, world, gate):
        world.cut_off("rke-cp03")
        outcome = expect(world, gate, "FAIL", "does not reach rke-cp03", "UDP 8472")
        assert outcome.text.count("does not reach") == 1

    def test_a_node_that_stops_answering_does_not_pass(self, world, gate):
        world.closed["rke-cp02", "rke-cp03"] = "124"
        world.later(20, lambda: world.ends.update({"rke-cp02": Reply(silent="no answer")}))
        expect(world, gate, "UNKNOWN")


def get_host_probes(world, source, target):
    return next(row for row in world.views[agent(source)]["nodes"] if row["name"] == target)["host"]


@pytest.mark.parametrize(("protocol", "traffic"), [("http", "TCP 4240"), ("icmp", "ICMP")])
def test_blocked_probes_of_the_hosts_give_one_warning(world, protocol, traffic):
    assert not expect(world, "E.5", "PASS").facts.get("remarks")
    get_host_probes(world, "rke-cp01", "rke-cp02")["primary-address"][protocol] = BAD
    get_host_probes(world, "rke-cp01", "rke-cp03")["secondary-addresses"] = [{protocol: BAD}]

    (warning,) = expect(world, "E.5", "PASS").facts["remarks"]

    assert f"with {traffic} did not reach rke-cp02, rke-cp03 from rke-cp01" in warning


def publish_addresses(world, *addresses):
    entries = [{"type": "InternalIP", "ip": address} for address in addresses]
    entries.insert(0, {"type": "CiliumInternalIP", "ip": "10.64.1.117"})
    world.ciliumnodes["rke-cp02"]["spec"]["addresses"] = entries


@pytest.mark.parametrize(
    ("addresses", "is_wrong"),
    [
        (["10.72.0.22"], False),
        (["fd00::22", "10.72.0.22", "10.72.0.20"], False),
        (["not an address"], False),
        (["10.72.0.20", "10.72.0.22"], True),
    ],
)
def test_a_ciliumnode_with_another_address_than_its_node_warns(world, addresses, is_wrong):
    publish_addresses(world, *addresses)
    warnings = expect(world, "E.5", "PASS").facts.get("remarks", [])
    assert ["has the address 10.72.0.20" in text for text in warnings] == [True] * is_wrong


def test_a_broken_tunnel_names_the_wrong_address(world):
    publish_addresses(world, "10.72.0.20")
    world.cut_off("rke-cp02")
    expect(world, "E.5", "FAIL", "has the address 10.72.0.20, but its Node has 10.72.0.22")


@pytest.mark.parametrize("mode", ["tunnel", "native"])
def test_the_probes_of_the_hosts_warn_with_a_tunnel_and_with_native_routing(world, mode):
    world.config["routing-mode"] = mode
    get_host_probes(world, "rke-cp01", "rke-cp02")["primary-address"]["http"] = BAD
    (warning,) = list_lan_warnings(CiliumLan(world.cluster, world).tunnel())
    assert (warning.level, "TCP 4240" in warning) == ("WARN", True)


def test_an_old_ping_through_a_tunnel_that_works_again_does_not_warn(world):
    world.probe("rke-cp01", "rke-cp03", icmp=BAD)
    assert not expect(world, "E.5", "PASS").facts.get("remarks")


def test_an_acceptance_of_missing_endpoints_from_release_0_14_still_matches(world):
    for cilium_node in world.ciliumnodes.values():
        del cilium_node["spec"]["health"]
    with pytest.raises(InconclusiveError) as caught:
        check_lan_allows_cilium(CiliumLan(world.cluster, world).connectivity(), world.cluster)
    findings = split_into_findings(str(caught.value))
    for revert in REWORDINGS["0.14.0"]:
        findings = revert(findings)
    assert {(finding.where, finding.observed) for finding in findings} == {
        (source, f"the agent knows no endpoint of {target}: endpoint health checking is off")
        for source, target in permutations((*CPS, *WORKERS), 2)
    }
