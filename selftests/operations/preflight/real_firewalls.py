"""The test of paths between two hosts and a router, in network namespaces with real nftables.

It needs root and `nft`, so only `make machines-full` runs it, by naming this file.
"""

import os
import random
import shutil
import subprocess
import sys
from contextlib import ExitStack, contextmanager

import pytest

from rke2_acceptance.cluster.queries.findings import Level
from rke2_acceptance.cluster.queries.preamble import COMMAND_PREAMBLE, OUTPUT_START_MARKER
from selftests.operations.preflight import described
from selftests.operations.preflight.path_harness import CommandClient, make_host, run_check

AGENT = "agent"
ROUTER = "router"
SERVER = "server"
# For each IP version and host: its address, that of the router on its link, and the prefix length.
ADDRESSES = {
    4: {AGENT: ("192.0.2.2", "192.0.2.1", 25), SERVER: ("192.0.2.130", "192.0.2.129", 25)},
    6: {
        AGENT: ("2001:db8:1::2", "2001:db8:1::1", 64),
        SERVER: ("2001:db8:2::2", "2001:db8:2::1", 64),
    },
}
PORTS = "meta l4proto { tcp, udp } th dport { 9345, 8472 }"
SUPERVISOR = "tcp dport 9345"
VXLAN = "udp dport 8472"
ALLOW_LIST = (
    "ct state established,related accept",
    "tcp dport { 6443, 9345, 10250 } accept",
    f"{VXLAN} accept",
    "drop",
)


class Network:
    """Three unnamed namespaces. Each lasts as long as the process that holds it."""

    def __init__(self, stack, version=4):
        self._stack = stack
        self._pids = {}
        self.addresses = {name: row[0] for name, row in ADDRESSES[version].items()}
        for name in (AGENT, ROUTER, SERVER):
            self._pids[name] = self._start(["unshare", "--net", "sh", "-c", "echo; exec cat"])
        setting = "ipv4/ip_forward" if version == 4 else "ipv6/conf/all/forwarding"
        self.configure(ROUTER, f"echo 1 > /proc/sys/net/{setting}")
        for name in self._pids if version == 6 else ():
            self.configure(name, "echo 0 > /proc/sys/net/ipv6/conf/default/accept_dad")
        for name, (address, gateway, prefix) in ADDRESSES[version].items():
            self.configure(
                ROUTER,
                f"ip link add {name}0 type veth peer name eth0 netns {self._pids[name]}",
                f"ip addr add {gateway}/{prefix} dev {name}0",
                f"ip link set {name}0 up",
            )
            self.configure(
                name,
                "ip link set lo up",
                f"ip addr add {address}/{prefix} dev eth0",
                "ip link set eth0 up",
                f"ip route add default via {gateway}",
            )

    def _start(self, argv):
        """Start a process that prints a line when it is ready, and return its pid."""
        process = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        assert process.stdout.readline() == b"\n", f"{argv} did not start"
        return process.pid

    def _enter(self, name):
        return ["nsenter", f"--net=/proc/{self._pids[name]}/ns/net", "--"]

    def configure(self, name, *commands):
        subprocess.run([*self._enter(name), "sh", "-ec", "\n".join(commands)], check=True)

    def filter(self, name, hook, *rules):
        chain = f"chain {hook} {{ type filter hook {hook} priority 0; {'; '.join(rules)}; }}"
        self.configure(name, f"nft 'table inet test {{ {chain}; }}'")

    def start_python(self, name, code):
        self._start([*self._enter(name), sys.executable, "-uISc", code])

    def run(self, name, command):
        """Run one of the suite's commands as an unprivileged user."""
        user = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]
        argv = [*self._enter(name), *user, "bash", "-c", COMMAND_PREAMBLE + command]
        result = subprocess.run(argv, cwd="/", capture_output=True, text=True, check=False)
        return result.returncode, result.stdout.removeprefix(OUTPUT_START_MARKER.decode())

    def check(self):
        hosts = [make_host(name, address) for name, address in self.addresses.items()]
        return run_check(CommandClient(self.run, is_parallel=True), hosts)


@contextmanager
def create_network(version=4):
    assert os.geteuid() == 0, "network namespaces need root"
    assert shutil.which("nft"), "`nft` is missing: install the package nftables"
    with ExitStack() as stack:
        yield Network(stack, version)


def firewall(name, hook, *rules):
    return lambda network: network.filter(name, hook, *rules)


def route_mtu_1400(network):
    for name, address in network.addresses.items():
        network.configure(ROUTER, f"ip route add {address} dev {name}0 mtu lock 1400")


def silent_mtu_1400(network):
    route_mtu_1400(network)
    network.filter(ROUTER, "output", "icmp type destination-unreachable drop")
    network.filter(ROUTER, "output", "icmpv6 type packet-too-big drop")


def jumbo_hosts(network):
    for name in network.addresses:
        network.configure(name, "ip link set eth0 mtu 9000")


def drop_all_icmp(network):
    for name in (AGENT, ROUTER, SERVER):
        network.filter(name, "output", "meta l4proto icmp drop")


def allow_list(network):
    for name in network.addresses:
        network.filter(name, "input", *ALLOW_LIST)


def prohibit_route(network):
    network.configure(AGENT, f"ip route add prohibit {network.addresses[SERVER]}")


def do_nothing(_network):
    pass


BOTH = "FAIL TCP 9345, UDP 8472 are blocked from agent to server"
TCP_ONLY = "FAIL TCP 9345 (RKE2's supervisor) is blocked from agent to server"
UDP_ONLY = "FAIL UDP 8472 (Canal's VXLAN tunnel) is blocked from agent to server"
LOST = "FAIL small packets arrive, but those of {} bytes are lost"
FRAGMENTED = "WARN packets of 1500 bytes are fragmented, because the MTU is 1400"
RESET = "reject with tcp reset"
# Each case has its setup and the start of its one finding, which is empty if every path works.
CASES = {
    "no rule": (do_nothing, ""),
    "stateful allow-list": (allow_list, ""),
    "all ICMP dropped": (drop_all_icmp, ""),
    "SYN rate limit": (
        firewall(SERVER, "input", "tcp flags syn limit rate over 10/second burst 10 packets drop"),
        "",
    ),
    "outgoing resets dropped": (firewall(SERVER, "output", "tcp flags & rst == rst drop"), ""),
    "drop at the target": (firewall(SERVER, "input", f"{PORTS} drop"), BOTH),
    "drop at the router": (firewall(ROUTER, "forward", f"oifname server0 {PORTS} drop"), BOTH),
    "drop at the sender": (firewall(AGENT, "output", f"{PORTS} drop"), BOTH),
    "admin-prohibited": (
        firewall(SERVER, "input", f"{PORTS} reject with icmpx admin-prohibited"),
        BOTH,
    ),
    "port-unreachable at the target": (firewall(SERVER, "input", f"{PORTS} reject"), BOTH),
    "port-unreachable at the router": (
        firewall(ROUTER, "forward", f"oifname server0 {PORTS} reject"),
        BOTH,
    ),
    "reset at the target": (firewall(SERVER, "input", f"{SUPERVISOR} {RESET}"), TCP_ONLY),
    "reset at the router": (firewall(ROUTER, "forward", f"{SUPERVISOR} {RESET}"), TCP_ONLY),
    "UDP blocked in one direction": (
        firewall(SERVER, "input", "ct state established accept", f"{VXLAN} drop"),
        UDP_ONLY,
    ),
    "a router that reports MTU 1400": (route_mtu_1400, FRAGMENTED),
    "a silent router with MTU 1400": (silent_mtu_1400, LOST.format(1500)),
    "a size filter": (firewall(ROUTER, "forward", "meta length > 1400 drop"), LOST.format(1500)),
    "hosts at 9000 on a path of 1500": (jumbo_hosts, LOST.format(9000)),
}
# The sender cannot tell this from a path whose way back is blocked.
UNDECIDABLE = "outgoing resets dropped"
IPV6_CASES = (
    "no rule",
    "drop at the target",
    "admin-prohibited",
    "reset at the router",
    "a router that reports MTU 1400",
    "a silent router with MTU 1400",
)


def summarize(report):
    return [f"{finding.level} {finding.observed}" for finding in report.findings]


@pytest.mark.parametrize(
    ("name", "version"), [*((name, 4) for name in CASES), *((name, 6) for name in IPV6_CASES)]
)
def test_the_verdict_is_right(name, version):
    prepare, expected = CASES[name]
    with create_network(version) as network:
        prepare(network)
        report = network.check()
    if name == UNDECIDABLE:
        assert {finding.level for finding in report.findings} == {Level.UNKNOWN}
    elif expected:
        assert [line[: len(expected)] for line in summarize(report)] == [expected]
    else:
        assert (summarize(report), report.open_count) == ([], report.total)
    assert report.not_tested == ()


CALICO_WIREGUARD = "felixConfiguration: {wireguardEnabled: true}"
CILIUM_WIREGUARD = "encryption: {enabled: true, type: wireguard}"
CALICO_BGP = "installation: {backend: None, calicoNetwork: {bgp: Enabled}}"


def run_preflight(cni, values, open_port):
    """Return the failures of a whole preflight between hosts that accept only one UDP port."""
    with create_network() as network:
        for name in network.addresses:
            network.filter(name, "input", f"udp dport != {open_port} drop")
        server = network.addresses[SERVER]
        machines = (
            described.describe(
                "server-1",
                f"{described.TOKEN}cni: {cni}",
                interfaces={"eth0": f"{server}/25"},
                facts=described.list_manifests(described.MANIFEST),
            ),
            described.describe(
                "agent-1",
                f"{described.TOKEN}server: https://{server}:9345",
                interfaces={"eth0": f"{network.addresses[AGENT]}/25"},
            ),
        )

        def run(name, command):
            return network.run(name.removesuffix("-1"), command)

        files = {described.MANIFEST: described.make_chart_config(cni, values)}
        client = CommandClient(run, is_parallel=True)
        findings = described.judge(*machines, files=files, paths=client).findings
    return [finding.observed for finding in findings if finding.level is not Level.WARN]


@pytest.mark.parametrize(
    ("cni", "values", "port", "wrong_port"),
    [
        ("canal", "calico: {vethuMTU: 1400}", 8472, 4789),
        ("calico", "installation: {calicoNetwork: {mtu: 1400}}", 4789, 8472),
        ("cilium", "hubble: {enabled: true}", 8472, 4789),
        ("canal", "flannel: {backend: wireguard}", 51820, 8472),
        ("calico", CALICO_WIREGUARD, 51820, 4789),
        ("cilium", CILIUM_WIREGUARD, 51871, 8472),
    ],
)
def test_a_blocked_tunnel_fails_until_its_own_port_is_open(cni, values, port, wrong_port):
    (failure,) = run_preflight(cni, values, wrong_port)
    assert failure.startswith(f"UDP {port} ({cni.title()}'s")
    assert " is blocked " in failure
    assert run_preflight(cni, values, port) == []


@pytest.mark.parametrize(
    ("cni", "values"),
    [
        ("canal", "flannel: {backend: host-gw}"),
        ("calico", CALICO_BGP),
        ("cilium", "routingMode: native"),
    ],
)
def test_native_routing_needs_no_tunnel(cni, values):
    assert run_preflight(cni, values, 53) == []


LISTEN = """
import socket, sys
server = socket.create_server(("", 9345))
tunnel = socket.socket(type=socket.SOCK_DGRAM)
tunnel.bind(("", 8472))
print()
sys.stdin.read()
"""


@pytest.mark.parametrize(
    ("prepare", "expected"),
    [
        (do_nothing, []),
        (CASES["reset at the target"][0], [TCP_ONLY]),
        (prohibit_route, ["FAIL TCP 6443, TCP 9345, TCP 10250"]),
    ],
)
def test_ports_that_are_in_use(prepare, expected):
    with create_network() as network:
        network.start_python(SERVER, LISTEN)
        prepare(network)
        report = network.check()
    lines = summarize(report)
    assert [line[: len(start)] for line, start in zip(lines, expected, strict=True)] == expected
    assert [portion for portion, _ in report.not_tested] == ["the tunnel (UDP 8472) to server"]


NOISE = """
import random, socket, time
rng = random.Random({seed})
print()
while True:
    time.sleep(rng.expovariate({rate} / {clump}))
    for _ in range(rng.randint(1, 2 * {clump} - 1)):
        with socket.socket(type=socket.SOCK_DGRAM) as udp, socket.socket() as tcp:
            udp.sendto(b"x", ("{address}", 9))
            tcp.connect_ex(("{address}", 9))
"""


@pytest.mark.parametrize("seed", range(12))
def test_no_blocked_path_passes_amid_unrelated_traffic(seed):
    rng = random.Random(seed)
    rate = rng.choice([5, 20, 50, 200])
    clump = rng.choice([1, 10, 25])
    with create_network() as network:
        address = network.addresses[SERVER]
        network.filter(SERVER, "input", f"{SUPERVISOR} {RESET}", f"{VXLAN} drop")
        network.start_python(
            ROUTER, NOISE.format(seed=seed, rate=rate, clump=clump, address=address)
        )
        report = network.check()
    lines = summarize(report)
    print(f"{rate} packets a second, in clumps of {clump}: {lines}")
    for port in ("TCP 9345", "UDP 8472"):
        assert any(port in line and "to server" in line for line in lines), port
    assert not [line for line in lines if line.startswith("FAIL") and "6443" in line]
