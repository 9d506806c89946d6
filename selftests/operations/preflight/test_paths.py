"""The test of paths on a simulated network. `real_firewalls.py` has the tests on a real one."""

import json
import random
import re
from collections import Counter
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.cluster.queries.findings import Level
from rke2_acceptance.cluster.queries.host.tcp import TcpResult, parse_port_probes
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.drills.plan import PlanningClient
from rke2_acceptance.operations.preflight import path_probes, paths
from rke2_acceptance.operations.preflight.path_findings import build_findings
from rke2_acceptance.operations.preflight.path_plan import TCP, UDP, Path, Port, plan_paths_between
from rke2_acceptance.operations.preflight.path_search import (
    NO_REPLY,
    Burst,
    Outcome,
    Sample,
    Status,
    judge_samples,
)
from rke2_acceptance.operations.preflight.pod_network import describe_pod_network
from selftests.lab.world import ask, world_at
from selftests.operations.preflight.path_harness import (
    CommandClient,
    load_cluster,
    make_host,
    make_hosts,
    run_check,
)

DROP = "drop"
RESET = "reset"
PROHIBIT = "prohibit"
GUESSED = describe_pod_network(Cni.CANAL).as_guess("its settings are not known")


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    """Replace the pauses with a clock that only counts them."""
    clock = SimpleNamespace(now=1000.0)
    clock.sleep = lambda seconds: setattr(clock, "now", clock.now + seconds)
    clock.monotonic = lambda: clock.now
    monkeypatch.setattr(paths, "time", clock)
    return clock


class Network:
    """Hosts that answer the test's commands.

    `rule(source, target, port, size)` returns what a firewall does with a packet, or None.
    `noise(seconds)` returns how many unrelated packets a host receives in that time.
    """

    def __init__(self, clock, hosts, rule=lambda *_: None, noise=lambda _: 0):
        self.hosts = hosts
        self.client = CommandClient(self.run)
        self.silent_after = {}
        self.seconds_per_packet = 0.0
        self._clock = clock
        self._rule = rule
        self._noise = noise
        self._names = {str(host.address): host.node.name for host in hosts}
        self._counts = Counter()
        self._last_read = {}

    def check(self, cni=Cni.CANAL, **options):
        return run_check(self.client, self.hosts, cni, **options)

    def run(self, name, command):
        if len(self.client.rounds) > self.silent_after.get(name, 10_000):
            return None
        if command == path_probes.INSPECT_COMMAND:
            own = [{"local": address} for address, host in self._names.items() if host == name]
            return 0, json.dumps([{"ifname": "eth0", "mtu": 1500, "addr_info": own}]) + "\n[]\n"
        if command.startswith(path_probes.COUNTERS_COMMAND):
            return 0, self._read_counters(name)
        arguments = command.partition(" send-bursts ")[2].split()
        seconds = 0.2 + self.seconds_per_packet * int(arguments[0].split("/")[3])
        self._clock.sleep(seconds / len(self.client.rounds[-1]))
        return 0, "".join(f"{argument} {self._send(name, argument)}\n" for argument in arguments)

    def _read_counters(self, name):
        now = self._clock.now
        for protocol in ("tcp", "udp"):
            self._counts[name, protocol] += self._noise(now - self._last_read.get(name, now))
        self._last_read[name] = now
        tcp = f"Tcp: OutRsts\nTcp: {self._counts[name, 'tcp']}\n"
        return f"{now:.2f} 1.00\n{tcp}Udp: NoPorts\nUdp: {self._counts[name, 'udp']}\n"

    def _send(self, source, argument):
        protocol, address, port, count, payload = argument.split("/")
        target = self._names[address]
        action = self._rule(source, target, int(port), int(payload) + 28)
        if action is None:
            self._counts[target, protocol] += int(count)
        if protocol == "udp":
            return f"{count} attempt;{count} sent"
        if action == DROP:
            return "1 attempt"
        error = "No route to host" if action == PROHIBIT else "Connection refused"
        return f"{count} attempt;{count} bash: connect: {error}"


def block(action, *, source=None, target=None, ports=None, above=0):
    """Return a firewall rule. Whatever is left out matches every packet."""

    def rule(sender, receiver, port, size):
        is_between = source in {None, sender} and target in {None, receiver}
        is_match = is_between and (ports is None or port in ports) and size > above
        return action if is_match else None

    return rule


def list_ports(hosts, source, target, cni=Cni.CANAL):
    planned = plan_paths_between(hosts, describe_pod_network(cni).ports)
    return {path.port.number for path in planned if (path.source, path.target) == (source, target)}


@pytest.mark.parametrize(
    ("cni", "ports"),
    [
        (Cni.CANAL, {8472}),
        (Cni.CILIUM, {8472, 4240}),
        (Cni.CALICO, {4789, 5473}),
        (Cni.FLANNEL, {4789}),
        (Cni.OTHER, set()),
    ],
)
def test_the_ports_depend_on_the_roles_and_the_plugin(cni, ports):
    hosts = make_hosts(2, 1)
    assert list_ports(hosts, "server-1", "agent-1", cni) == {10250, *ports}
    assert list_ports(hosts, "agent-1", "server-1", cni) == {10250, 9345, 6443, *ports}
    assert list_ports(hosts, "server-2", "server-1", cni) == {10250, 9345, 6443, 2379, 2380, *ports}


def test_split_roles_need_only_their_own_ports():
    hosts = [
        make_host("server-etcd", "192.0.2.1", has_api_server=False),
        make_host("server-api", "192.0.2.2", has_etcd=False),
    ]
    assert list_ports(hosts, "server-api", "server-etcd") == {10250, 8472, 9345, 2379}
    assert list_ports(hosts, "server-etcd", "server-api") == {10250, 8472, 9345, 6443}


def test_paths_between_two_members_are_left_out():
    members = [make_host(f"server-{n}", f"192.0.2.{n}", is_checked=False) for n in (1, 2)]
    planned = plan_paths_between([*members, make_host("new", "192.0.2.3")], ())
    assert planned
    assert all("new" in {path.source, path.target} for path in planned)


def test_the_paths_grow_linearly_and_the_round_trips_do_not_grow(clock):
    networks = [Network(clock, make_hosts(3, agents)) for agents in (3, 13, 23)]
    reports = [network.check() for network in networks]
    assert all(report.open_count == report.total and not report.findings for report in reports)
    assert reports[2].total - reports[1].total == reports[1].total - reports[0].total
    assert {len(network.client.rounds) for network in networks} == {9}


@pytest.mark.parametrize(
    ("rule", "level", "observed"),
    [
        (
            block(DROP, target="server-2", ports={2379}),
            Level.FAIL,
            "TCP 2379 (etcd's clients) is blocked from server-1 and server-3 to server-2",
        ),
        (
            block(PROHIBIT, source="agent-1", target="server-1", ports={9345}),
            Level.FAIL,
            "TCP 9345 (RKE2's supervisor) is blocked from agent-1 to server-1",
        ),
        (
            block(RESET, source="agent-2", ports={6443}),
            Level.FAIL,
            "TCP 6443 (the Kubernetes API) is blocked from agent-2 to server-1, server-2 and",
        ),
        (
            block(DROP, source="agent-3", target="server-1", ports={8472}),
            Level.FAIL,
            "UDP 8472 (Canal's VXLAN tunnel) is blocked from agent-3 to server-1",
        ),
        (
            block(PROHIBIT, target="server-1"),
            Level.FAIL,
            "TCP 2379, TCP 2380, TCP 6443, TCP 9345, TCP 10250, UDP 8472 are blocked from",
        ),
        (block(DROP, ports={10250}), Level.WARN, "TCP 10250 (the kubelet's metrics) is blocked"),
        (
            block(DROP, target="agent-1", above=1400),
            Level.FAIL,
            "small packets arrive, but those of 1500 bytes are lost from",
        ),
    ],
)
def test_one_rule_gives_one_finding(clock, rule, level, observed):
    (finding,) = Network(clock, make_hosts(3, 3), rule).check().findings
    assert finding.level is level
    assert finding.observed.startswith(observed)


def test_the_host_that_is_on_all_failing_paths_is_named(clock):
    def rule(source, target, _port, size):
        return DROP if "agent-3" in {source, target} and size > 1400 else None

    (finding,) = Network(clock, make_hosts(3, 3), rule).check().findings
    assert finding.observed.endswith("are lost between agent-3 and 5 other hosts")


def test_two_unrelated_rules_give_two_findings(clock):
    first = block(DROP, target="server-2", ports={2379})
    second = block(DROP, source="agent-1", target="server-1", ports={8472})
    network = Network(clock, make_hosts(3, 1), lambda *packet: first(*packet) or second(*packet))
    assert len({finding.cause for finding in network.check().findings}) == 2


@pytest.mark.parametrize(
    ("way_back", "level"), [(Status.BLOCKED, Level.FAIL), (Status.OPEN, Level.UNKNOWN)]
)
def test_missing_replies_are_reported_unless_the_way_back_is_blocked(way_back, level):
    port = Port(TCP, 9345, "")
    outcomes = {
        Path("a", "b", port): Outcome(Status.UNKNOWN, NO_REPLY),
        Path("b", "a", port): Outcome(way_back),
    }
    hosts = {"a": make_host("a", "192.0.2.1"), "b": make_host("b", "192.0.2.2")}
    findings, _ = build_findings(outcomes, hosts)
    assert [finding.level for finding in findings] == [level]


def test_the_tunnel_only_warns_if_the_backend_may_differ(clock):
    network = Network(clock, make_hosts(1, 1), block(DROP, ports={8472}))
    assert [item.level for item in network.check(network=GUESSED).findings] == [Level.WARN]


def test_lost_large_packets_fail_whatever_the_backend_is(clock):
    network = Network(clock, make_hosts(1, 1), block(DROP, above=1400))
    assert [item.level for item in network.check(network=GUESSED).findings] == [Level.FAIL]


@pytest.mark.parametrize("rounds", range(8))
def test_a_host_that_goes_off_is_unknown_and_the_others_are_still_tested(clock, rounds):
    rule = block(DROP, source="agent-1", target="server-1", ports={8472})
    network = Network(clock, make_hosts(2, 2), rule)
    network.silent_after["agent-2"] = rounds
    report = network.check()
    assert [(finding.level, finding.where) for finding in report.findings] == [
        (Level.FAIL, "server-1"),
        (Level.UNKNOWN, "agent-2"),
    ]
    assert "agent-2" in report.not_tested[0][0]


@pytest.mark.parametrize(("failures", "levels"), [(2, []), (3, [Level.UNKNOWN])])
def test_a_burst_that_did_not_start_is_repeated_twice(clock, failures, levels):
    network = Network(clock, make_hosts(1, 1))
    remaining = [(0, "")] * failures

    def run(name, command):
        is_failing = remaining and name == "agent-1" and "send-bursts" in command
        return remaining.pop() if is_failing else network.run(name, command)

    network.client = CommandClient(run)
    assert [finding.level for finding in network.check().findings] == levels


def test_what_cannot_be_tested_is_reported(clock):
    hosts = [make_host("server-1", "192.0.2.1"), make_host("agent-1", "2001:db8::1")]
    report = Network(clock, hosts).check(Cni.OTHER)
    assert report.open_count == 0
    assert [portion for portion, _ in report.not_tested] == [
        "the pod network's paths",
        "some paths to agent-1 and server-1",
    ]


def make_noise(rng, rate, clump):
    """Return a source of `rate` packets a second, in clumps with this average size."""

    def noise(seconds):
        count = 0
        while (seconds := seconds - rng.expovariate(rate / clump)) > 0:
            count += rng.randint(1, 2 * clump - 1)
        return count

    return noise


@pytest.mark.parametrize("clump", [1, 10, 25])
@pytest.mark.parametrize("rate", [2, 20, 60])
def test_unrelated_traffic_neither_opens_nor_blocks_a_path(clock, rate, clump):
    rule = block(RESET, source="agent-1", target="server-1", ports={9345, 8472})
    for seed in range(5):
        noise = make_noise(random.Random(seed), rate, clump)
        findings = Network(clock, make_hosts(1, 1), rule, noise).check().findings
        for port in ("TCP 9345", "UDP 8472"):
            assert any(port in item and "server-1" in item.where for item in findings), seed
        for finding in findings:
            ports = set(re.findall(r"P (\d+)", finding.observed))
            is_right = finding.where == "server-1" and ports and ports <= {"9345", "8472"}
            assert is_right or finding.level is Level.UNKNOWN, seed


def test_a_trickle_of_packets_cannot_stand_in_for_a_slow_burst(clock):
    def one_a_second(seconds):
        return int(clock.now) - int(clock.now - seconds)

    rule = block(RESET, source="agent-1", ports={9345, 8472})
    network = Network(clock, make_hosts(1, 1), rule, one_a_second)
    network.seconds_per_packet = 0.98
    reported = " ".join(item for item in network.check().findings if "server-1" in item.where)
    assert "TCP 9345" in reported
    assert "UDP 8472" in reported


def test_a_few_unrelated_packets_do_not_prevent_a_pass(clock):
    for seed in range(10):
        noise = make_noise(random.Random(seed), 5, 1)
        assert Network(clock, make_hosts(1, 1), noise=noise).check().findings == ()


@pytest.mark.parametrize(
    ("trials", "expected"),
    [
        ([(10, 10, 10, 0), (25, 25, 25, 0)], Status.OPEN),
        ([(10, 10, 0, 0), (25, 25, 0, 0)], Status.BLOCKED),
        pytest.param([(10, 10, 10, 0)], None, id="one match may be chance"),
        pytest.param([(10, 10, 0, 0)], None, id="one silence may be chance"),
        pytest.param([(10, 10, 10, 9), (25, 25, 25, 20)], None, id="noise explains the rise"),
        pytest.param([(10, 10, 11, 0), (25, 25, 24, 0)], None, id="clumps of a similar size"),
        pytest.param([(10, 10, 10, 1), (25, 25, 25, 0)], None, id="noise needs a third match"),
        pytest.param([(10, 10, 40, 0), (25, 25, 70, 0)], None, id="more than was sent"),
        pytest.param([(10, 10, 6, 0), (25, 25, 15, 0)], None, id="loss"),
        pytest.param([(1, 0, 2, 0), (1, 0, 2, 0)], None, id="the resets are dropped"),
        pytest.param([(10, 10, 0, 0), (25, 25, 25, 0), (60, 60, 60, 0)], None, id="once silent"),
        pytest.param([(10, 10, 10, 0), (25, 25, 0, 0), (60, 60, 0, 0)], None, id="once complete"),
        pytest.param([(6, 5, 5, 0), (4, 3, 3, 0)], Status.OPEN, id="a rate limit"),
    ],
)
def test_two_samples_must_agree(trials, expected):
    path = Path("a", "b", Port(TCP, 9345, ""))
    samples = [
        Sample({path: Burst(attempts, answered)}, rise, noise)
        for attempts, answered, rise, noise in trials
    ]
    assert judge_samples(samples) is expected


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (
            (
                "tcp/192.0.2.1/9345/10/0      10 attempt;     10 bash: connect: Connection refused;"
                "     10 bash: line 4: /dev/tcp/192.0.2.1/9345: Connection refused"
            ),
            Burst(10, 10),
        ),
        ("tcp/192.0.2.1/9345/10/0       1 attempt", Burst(1, 0, TcpResult.TIMED_OUT)),
        (
            (
                "udp/192.0.2.1/8472/10/1472      10 attempt;     10 sent;"
                "192.0.2.1 dev eth0 src 192.0.2.2 uid 1000 ;    cache expires 599sec mtu 1400 "
            ),
            Burst(10, 10, mtu=1400),
        ),
        pytest.param("tcp/192.0.2.1/9345/10/0 ", None, id="it never started"),
        pytest.param("tcp/192.0.2.1/9345/10/0 1 attempt;1 connected", None, id="a proxy answers"),
        pytest.param("udp/192.0.2.1/8472/10/0 1 attempt", None, id="nothing was sent"),
        pytest.param(
            "udp/192.0.2.1/8472/10/1472 10 attempt;10 bash: line 6: dd: command not found",
            None,
            id="no dd",
        ),
        pytest.param(
            "udp/192.0.2.1/8472/10/1472 10 attempt;10 bash: line 6: /usr/bin/dd: Permission denied",
            None,
            id="dd is forbidden",
        ),
    ],
)
def test_only_a_burst_that_ran_counts(line, expected):
    assert path_probes.parse_bursts(line).get(line.split()[0]) == expected


def test_a_prohibit_route_is_no_route():
    text = "192.0.2.1/9345 1 bash: connect: Permission denied"
    assert parse_port_probes(text, ["192.0.2.1/9345"]) == {"192.0.2.1/9345": TcpResult.NO_ROUTE}


def test_the_counters_of_the_right_ip_version_are_read():
    text = "5.20 9.00\nTcp: MaxConn OutRsts\nTcp: -1 7\nUdp: NoPorts\nUdp: 3\n"
    text += "UdpLite: NoPorts\nUdpLite: 0\n"
    assert path_probes.parse_reading(text).counts == {TCP: 7, UDP: 3}
    assert path_probes.parse_reading(f"{text}Udp6NoPorts    \t4\n").counts == {TCP: 7, UDP: 4}
    with pytest.raises(ParseError):
        path_probes.parse_reading("5.20 9.00\n")


def test_only_sockets_on_the_nodes_address_count_as_listening():
    address = make_host("agent", "192.0.2.1").address
    links = [{"ifname": "eth1", "mtu": 9000, "addr_info": [{"local": str(address)}]}]
    lines = [
        json.dumps(links),
        '[{"dst":"default","dev":"eth0"}]',
        "udp UNCONN 0      0            0.0.0.0:8472 0.0.0.0:*",
        "udp UNCONN 0      0     192.0.2.1%eth1:68   0.0.0.0:*",
        "tcp LISTEN 0      4096       127.0.0.1:2379 0.0.0.0:*",
        "tcp LISTEN 0      4096            [::]:2380    [::]:*",
        "tcp LISTEN 0      4096               *:9345       *:*",
    ]
    interface = path_probes.parse_interface("\n".join(lines), address)
    assert interface.listening == {(UDP, 8472), (UDP, 68), (TCP, 9345)}
    assert (interface.mtu, interface.has_default_route) == (9000, False)
    assert path_probes.parse_interface("\n".join(lines), address + 1) is None


def test_the_plan_lists_the_commands():
    planner = PlanningClient(load_cluster())
    paths.plan_paths(planner, load_cluster())
    entries = planner.pop_entries()
    commands = [item.command for entry in entries for item in getattr(entry, "requests", ())]
    assert len(commands) == 4
    assert "send-bursts" in commands[2]


def check_lab(phase, *faults):
    world = world_at(phase, *faults)

    def run(name, command):
        result = ask(world, name, command)
        assert result.known, command
        return result.rc, result.out

    hosts = [
        make_host(machine.name, machine.address, is_server=machine in world.layout.control_planes)
        for machine in world.layout.nodes
    ]
    return run_check(CommandClient(run), hosts, Cni.CILIUM)


@pytest.mark.parametrize(
    ("faults", "expected"),
    [
        ((), []),
        ((("port-closed", {"node": "rke-cp02", "port": 2379}),), ["preflight.port-blocked"]),
        (("overlay-blocked-one-way",), ["preflight.port-blocked"]),
        (("link-mtu",), ["preflight.mtu"]),
    ],
)
def test_the_lab_simulates_the_paths(faults, expected):
    report = check_lab("0", *faults)
    assert [finding.code for finding in report.findings] == expected
    assert report.not_tested == ()


def test_a_running_tunnel_is_not_tested():
    report = check_lab("d")
    assert report.findings == ()
    assert 0 < report.open_count == report.tested_count < report.total
    assert "rke2-acceptance network" in report.not_tested[0][1]
