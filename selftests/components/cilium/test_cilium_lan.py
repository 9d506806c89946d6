"""Tests of E.5, which checks the Hubble port and the tunnel between all pairs of nodes."""

import json
from dataclasses import replace

import pytest

from rke2_acceptance.components.cilium.lan import CiliumLan, check_tunnel_in_use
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
    ("probes", "verdict", "message"),
    [
        ({"http": BAD, "icmp": BAD}, "FAIL", "not reach rke-cp03's endpoint `10.64.2.118`"),
        ({"http": BAD}, "FAIL", "http: `Connection timed out`"),
        ({"icmp": BAD}, "FAIL", "icmp: `Connection timed out`"),
        ({"http": NEVER}, "UNKNOWN", "has not probed rke-cp03 with http"),
        ({"http": None, "icmp": None}, "UNKNOWN", "has not probed rke-cp03 with icmp and http"),
        ({"ip": ""}, "UNKNOWN", "knows no endpoint of rke-cp03"),
        ({"ip": "", "http": None, "icmp": None}, "UNKNOWN", "knows no endpoint of rke-cp03"),
        ({"http": {"latency": 1}}, "PASS", ""),
        ({"http": {**GOOD, "lastProbed": "yesterday"}}, "UNKNOWN", "lastProbed"),
        ({"http": {**GOOD, "status": 3}}, "UNKNOWN", "status"),
    ],
)
def test_one_endpoint(world, probes, verdict, message):
    world.probe("rke-cp01", "rke-cp03", **probes)
    expect(world, "E.5", verdict, message)


def test_reaching_only_the_node_address_is_inconclusive(world):
    for health in world.views.values():
        for entry in health["nodes"]:
            del entry["health-endpoint"]
    outcome = expect(world, "E.5", "UNKNOWN", "endpoint health checking is off")
    assert outcome.waited == 0.0


def test_an_agents_probe_of_its_own_node_is_ignored(world):
    world.probe("rke-cp01", "rke-cp01", http=BAD, icmp=BAD)
    expect(world, "E.5", "PASS")


@pytest.mark.parametrize(
    ("reply", "message"),
    [
        (
            Reply(stderr="Error: Cannot get status: … no such file or directory\n", rc=1),
            "exited with status 1",
        ),
        (Reply("OK\n"), "cannot be parsed"),
        (Reply(silent="the stream ended without a status"), "without a status"),
        (Reply('{"kind": "Status", "message": "error dialing backend"}', rc=500), "dialing"),
        (Reply(json.dumps(view("rke-cp02"))), "reports its node as `rke-cp02`"),
        (Reply("x", cut=1), "read cap"),
    ],
)
def test_an_unusable_health_report_is_inconclusive(world, reply, message):
    world.ends[agent("rke-cp01")] = reply
    expect(world, "E.5", "UNKNOWN", message)


def test_the_cluster_prefix_of_node_names_is_ignored(world):
    for health in world.views.values():
        for node in (health["local"], *health["nodes"]):
            node["name"] = f"wetopi/{node['name']}"
    expect(world, "E.5", "PASS")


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


@pytest.mark.parametrize("probes", [{"http": BAD, "icmp": BAD}, {"http": NEVER, "icmp": NEVER}])
def test_an_agents_next_probe_is_waited_for(world, probes):
    world.probe("rke-cp01", "rke-cp03", **probes)
    world.later(90, lambda: world.probe("rke-cp01", "rke-cp03", http=GOOD, icmp=GOOD))
    outcome = expect(world, "E.5", "PASS")
    assert 90 <= outcome.waited < 110


@pytest.mark.parametrize("gate", ["E.5", "D2.status"])
class TestFirstProbe:
    @pytest.fixture(autouse=True)
    def _join_node(self, world, monkeypatch):
        test = test_3_cilium.test_cilium_status_is_good_on_every_node
        gates = gate_runner.load_gate_functions() | {"D2.status": test}
        monkeypatch.setattr(gate_runner, "load_gate_functions", lambda: gates)
        limits = replace(world.cluster.limits, nodes_ready_poll=100)
        world.cluster = replace(world.cluster, limits=limits)
        world.probe("rke-cp01", "rke-cp03", http=None, icmp=None)

    @pytest.mark.parametrize(("result", "verdict"), [(GOOD, "PASS"), (BAD, "FAIL")])
    def test_a_result_after_two_intervals_decides(self, world, gate, result, verdict):
        world.later(2 * 154, lambda: world.probe("rke-cp01", "rke-cp03", http=result, icmp=result))
        expect(world, gate, verdict)

    def test_no_result_is_inconclusive(self, world, gate):
        expect(world, gate, "UNKNOWN", "has not probed rke-cp03")

    def test_an_agent_that_stops_answering_does_not_pass(self, world, gate):
        world.later(50, lambda: world.ends.update({agent("rke-cp01"): Reply(silent="no answer")}))
        expect(world, gate, "UNKNOWN")


def get_host_probes(world, source, target):
    return next(row for row in world.views[agent(source)]["nodes"] if row["name"] == target)["host"]


@pytest.mark.parametrize(("protocol", "traffic"), [("http", "TCP 4240"), ("icmp", "ICMP")])
def test_blocked_probes_of_the_hosts_give_one_warning(world, protocol, traffic):
    assert not expect(world, "E.5", "PASS").facts.get("remarks")
    get_host_probes(world, "rke-cp01", "rke-cp02")["primary-address"][protocol] = BAD
    get_host_probes(world, "rke-cp01", "rke-cp03")["secondary-addresses"] = [{protocol: BAD}]

    (warning,) = expect(world, "E.5", "PASS").facts["remarks"]

    assert f"with {traffic} do not reach rke-cp02, rke-cp03 from rke-cp01" in warning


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
    world.probe("rke-cp01", "rke-cp02", icmp=BAD)
    expect(world, "E.5", "FAIL", "has the address 10.72.0.20, but its Node has 10.72.0.22")


@pytest.mark.parametrize("port", [8472, None])
def test_the_probes_of_the_hosts_warn_with_a_tunnel_and_with_native_routing(world, port):
    get_host_probes(world, "rke-cp01", "rke-cp02")["primary-address"]["http"] = BAD
    lan = CiliumLan(world.cluster, world).connectivity()
    (warning,) = check_tunnel_in_use((port, lan), world.cluster)
    assert (warning.level, "TCP 4240" in warning) == ("WARN", True)
