"""Tests of the parsers against output captured from real tools in real network conditions."""

from ipaddress import IPv4Address

import pytest

from rke2_acceptance.cluster.queries.host.tcp import TcpResult
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.ceph.network.address_conflicts import ArpProbes, parse_arping
from rke2_acceptance.components.ceph.network.hops import (
    Traceroutes,
    parse_tracepath,
    parse_traceroute,
)
from rke2_acceptance.components.ceph.network.routes import NoRoute, Route, parse_route_lookup
from rke2_acceptance.components.ceph.network.tcp_probe import parse_bash_probe, parse_nc_probe
from rke2_acceptance.components.nodes.network import read_ping_result
from rke2_acceptance.procedures.gates import get_gate
from rke2_acceptance.session.batch import list_gate_requests
from selftests.components.capture_client import CaptureClient, build_command_result
from selftests.components.captured import Captured, find_captures, load_captures
from selftests.components.world import wetopi
from tests.f import test_1_network

FILE = "ceph-way.out"
CLUSTER = wetopi()
MONITOR = "192.168.96.10"
GATEWAY = "10.72.0.2"


def find_capture(command, note):
    """Return the only capture of the command that is labelled with the note."""
    (capture,) = find_captures(FILE, rf"^{command} .*# {note}$")
    return capture


def test_all_captures_are_loaded():
    assert len(load_captures(FILE)) == 65


@pytest.mark.parametrize(
    ("note", "by_traceroute", "by_tracepath"),
    [
        ("all is well", [[GATEWAY], [MONITOR]], [[GATEWAY], [MONITOR]]),
        ("the gateway drops", [[GATEWAY], [], [], []], [[GATEWAY], [], [], []]),
        ("the gateway rejects: port-unreachable", [[GATEWAY]] * 2, [[GATEWAY]] * 2),
        ("the gateway rejects: admin-prohibited", [[GATEWAY]] * 2, [[GATEWAY]] * 2),
        ("nobody answers the gateway's ARP", [[GATEWAY], [], [GATEWAY]], [[GATEWAY], [GATEWAY]]),
    ],
)
def test_hops(note, by_traceroute, by_tracepath):
    # tracepath prints `reached` for a gateway that rejects packets on the monitor's behalf.
    for capture, parse, expected in (
        (find_capture("traceroute -n -N", note), parse_traceroute, by_traceroute),
        (find_capture("tracepath", note), parse_tracepath, by_tracepath),
    ):
        assert [list(hop.addresses) for hop in parse(capture.stdout)] == expected


def test_icmp_annotations():
    prohibited = "the gateway rejects: admin-prohibited"
    assert parse_traceroute(find_capture("traceroute", prohibited).stdout)[1].annotations == ("!X",)
    assert parse_tracepath(find_capture("tracepath", prohibited).stdout)[1].annotations == ("!H",)
    assert parse_tracepath(find_capture("tracepath", "the gateway's leg takes 1400 bytes").stdout)


def test_a_trace_with_many_probes_silences_the_next():
    repeated = find_capture("traceroute -n -w", "asked again at once, 16 probes at a time")
    assert [hop.addresses for hop in parse_traceroute(repeated.stdout)][1:] == [(), (), ()]
    assert any(
        getattr(request, "command", "") == "traceroute -n -N 3 -w 2 -q 3 -m 4 192.168.96.10"
        for request in list_gate_requests(
            get_gate(test_1_network.test_only_the_gateway_is_between.rke2_gate), None, CLUSTER
        )
    )


@pytest.mark.parametrize("note", ["no route", "unreachable", "black hole"])
def test_no_route_is_a_definite_result(note):
    request = HostCommand("rke-cp01", "ping", 1.0)
    ping = find_capture("ping -n -c 3 -W 2", note)
    assert read_ping_result(
        {request: build_command_result(request, ping)}, request, MONITOR
    ).no_route
    nc, bash = find_capture("nc", note), find_capture("timeout", note)
    assert parse_nc_probe(nc.rc, nc.stderr) is TcpResult.NO_ROUTE
    assert parse_bash_probe(bash.rc, bash.stdout, bash.stderr) is TcpResult.NO_ROUTE
    refused = find_capture("ip -j route get", note)
    assert isinstance(parse_route_lookup(build_command_result(request, refused)), NoRoute)
    with pytest.raises(ParseError):
        parse_tracepath(find_capture("tracepath", note).stdout)


@pytest.mark.parametrize(
    ("note", "expected"),
    [
        ("the gateway rejects: admin-prohibited", TcpResult.NO_ROUTE),
        ("the gateway rejects: port-unreachable", TcpResult.REFUSED),
        ("the gateway drops", TcpResult.TIMED_OUT),
    ],
)
def test_closed_ports(note, expected):
    nc, bash = find_capture("nc", note), find_capture("timeout", note)
    assert parse_nc_probe(nc.rc, nc.stderr) is expected
    assert parse_bash_probe(bash.rc, bash.stdout, bash.stderr) is expected


@pytest.mark.parametrize(
    ("note", "expected"),
    [
        ("open", TcpResult.OPEN),
        ("closed", TcpResult.REFUSED),
        ("dropped", TcpResult.TIMED_OUT),
        ("no route", TcpResult.NO_ROUTE),
        ("black hole", TcpResult.NO_ROUTE),
    ],
)
def test_ncat(note, expected):
    capture = find_capture("ncat", note)
    assert parse_nc_probe(capture.rc, capture.stderr) is expected


def test_a_cached_path_mtu_outlives_its_cause():
    request = HostCommand("rke-cp01", "ping", 1.0)
    for note in ("the gateway's leg takes 1400 bytes", "mended, and the node has learnt 1400"):
        ping = read_ping_result(
            {request: build_command_result(request, find_capture("ping", note))}, request, MONITOR
        )
        assert (ping.received, ping.errors) == (0, 3)
        assert "mtu=1400" in ping.output
    learnt = find_capture("ip -j route get", "the node has learnt 1400")
    assert isinstance(parse_route_lookup(build_command_result(request, learnt)), Route)


@pytest.mark.parametrize("arping", ["arping", "busybox arping"])
def test_arp_replies(arping):
    assert parse_arping(find_capture(arping, "nobody else has it").stdout) == ((), 0)
    machines, count = parse_arping(find_capture(arping, "somebody has it").stdout)
    assert (len(machines), len(machines[0]), count) == (1, 17, 1)


@pytest.mark.parametrize("note", ["nobody has it", "somebody has it"])
def test_an_unsupported_arping_falls_back_to_busybox(note):
    other = find_capture("arping", f"the other arping, {note}")
    client = CaptureClient(
        {
            "sudo -n arping": other,
            "sudo -n busybox arping": find_capture("busybox arping", "nobody else has it"),
        }
    )
    replies = ArpProbes(CLUSTER, client).replies(IPv4Address("192.168.96.31"))
    assert replies.mac_addresses == ()
    assert len(client.asked) == 2


@pytest.mark.parametrize(
    "stderr", ["sudo: arping: command not found", "sudo: busybox: command not found"]
)
def test_missing_arping_is_inconclusive(stderr):
    missing = Captured("", "", f"{stderr}\n", 1)
    client = CaptureClient({"sudo -n": missing})
    with pytest.raises(InconclusiveError, match="install iputils-arping"):
        ArpProbes(CLUSTER, client).replies(IPv4Address("192.168.96.31"))


def test_an_interface_that_is_down_is_not_reported_as_a_missing_tool():
    client = CaptureClient({"sudo -n arping": find_capture("arping", "the leg is down")})
    with pytest.raises(InconclusiveError, match="is the Ceph interface up"):
        ArpProbes(CLUSTER, client).replies(IPv4Address("192.168.96.31"))


@pytest.mark.parametrize(
    "unusable",
    [
        *find_captures(FILE, r"^(?:inetutils-|busybox )traceroute"),
        Captured("", "", "bash: line 1: traceroute: command not found\n", 127),
    ],
    ids=lambda capture: capture.command or "none",
)
def test_an_unusable_traceroute_falls_back_to_tracepath(unusable):
    client = CaptureClient(
        {"traceroute": unusable, "tracepath": find_capture("tracepath", "all is well")}
    )
    traces = Traceroutes(CLUSTER, client).to_monitors("traceroute -n {monitor}")
    assert {trace.tool for trace in traces} == {"tracepath"}
    assert all(isinstance(trace.hops, tuple) and len(trace.hops) == 2 for trace in traces)


def test_a_traceroute_that_finds_no_route_does_not_fall_back():
    client = CaptureClient({"traceroute": find_capture("traceroute", "no route")})
    traces = Traceroutes(CLUSTER, client).to_monitors("traceroute -n {monitor}")
    assert {trace.tool for trace in traces} == {"traceroute"}
