"""What real tools printed on the way to Ceph, each in a state that was really brought about."""

from ipaddress import IPv4Address

import pytest

from rke2_acceptance.components.ceph.network.address_conflicts import ArpProbes, parse_arping
from rke2_acceptance.components.ceph.network.hops import (
    Traceroutes,
    parse_tracepath,
    parse_traceroute,
)
from rke2_acceptance.components.ceph.network.routes import NoRoute, Route, parse_route_lookup
from rke2_acceptance.components.ceph.network.tcp_probe import parse_bash_probe, parse_nc_probe
from rke2_acceptance.components.nodes.network import read_ping_result
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.host.tcp import TcpResult
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import ParseError
from selftests.components.answering import Answering, output
from selftests.components.captured import Captured, captured, like
from selftests.components.world import wetopi

FILE = "ceph-way.out"
CLUSTER = wetopi()
MONITOR = "192.168.96.10"
GATEWAY = "10.72.0.2"


def noted(command, note):
    """The one capture of that command in that state."""
    (found,) = like(FILE, rf"^{command} .*# {note}$")
    return found


def test_the_captures_are_read_whole():
    assert len(captured(FILE)) == 65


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
    # tracepath says `reached` of the gateway that refuses in the monitor's name.
    for capture, parse, expected in (
        (noted("traceroute -n -N", note), parse_traceroute, by_traceroute),
        (noted("tracepath", note), parse_tracepath, by_tracepath),
    ):
        assert [list(hop.addresses) for hop in parse(capture.stdout)] == expected


def test_marks():
    prohibited = "the gateway rejects: admin-prohibited"
    assert parse_traceroute(noted("traceroute", prohibited).stdout)[1].annotations == ("!X",)
    assert parse_tracepath(noted("tracepath", prohibited).stdout)[1].annotations == ("!H",)
    assert parse_tracepath(noted("tracepath", "the gateway's leg takes 1400 bytes").stdout)


def test_a_trace_with_many_probes_silences_the_next():
    again = noted("traceroute -n -w", "asked again at once, 16 probes at a time")
    assert [hop.addresses for hop in parse_traceroute(again.stdout)][1:] == [(), (), ()]
    (ask, *_) = Traceroutes(CLUSTER, Answering({})).to_monitors.definition.first_requests(CLUSTER)
    assert isinstance(ask, HostCommand)
    assert ask.command == "traceroute -n -N 3 -w 2 -q 3 -m 4 192.168.96.10"


@pytest.mark.parametrize("note", ["no route", "unreachable", "black hole"])
def test_no_way_is_an_answer(note):
    request = HostCommand("rke-cp01", "ping", 1.0)
    ping = noted("ping -n -c 3 -W 2", note)
    assert read_ping_result({request: output(request, ping)}, request, MONITOR).no_route
    nc, bash = noted("nc", note), noted("timeout", note)
    assert parse_nc_probe(nc.rc, nc.stderr) is TcpResult.NO_ROUTE
    assert parse_bash_probe(bash.rc, bash.stdout, bash.stderr) is TcpResult.NO_ROUTE
    refused = noted("ip -j route get", note)
    assert isinstance(parse_route_lookup(output(request, refused)), NoRoute)
    with pytest.raises(ParseError):
        parse_tracepath(noted("tracepath", note).stdout)


@pytest.mark.parametrize(
    ("note", "door"),
    [
        ("the gateway rejects: admin-prohibited", TcpResult.NO_ROUTE),
        ("the gateway rejects: port-unreachable", TcpResult.REFUSED),
        ("the gateway drops", TcpResult.TIMED_OUT),
    ],
)
def test_closed_doors(note, door):
    nc, bash = noted("nc", note), noted("timeout", note)
    assert parse_nc_probe(nc.rc, nc.stderr) is door
    assert parse_bash_probe(bash.rc, bash.stdout, bash.stderr) is door


@pytest.mark.parametrize(
    ("note", "door"),
    [
        ("open", TcpResult.OPEN),
        ("closed", TcpResult.REFUSED),
        ("dropped", TcpResult.TIMED_OUT),
        ("no route", TcpResult.NO_ROUTE),
        ("black hole", TcpResult.NO_ROUTE),
    ],
)
def test_ncat(note, door):
    capture = noted("ncat", note)
    assert parse_nc_probe(capture.rc, capture.stderr) is door


def test_a_learnt_mtu_outlives_its_reason():
    request = HostCommand("rke-cp01", "ping", 1.0)
    for note in ("the gateway's leg takes 1400 bytes", "mended, and the node has learnt 1400"):
        ping = read_ping_result({request: output(request, noted("ping", note))}, request, MONITOR)
        assert (ping.received, ping.errors) == (0, 3)
        assert "mtu=1400" in ping.output
    learnt = noted("ip -j route get", "the node has learnt 1400")
    assert isinstance(parse_route_lookup(output(request, learnt)), Route)


@pytest.mark.parametrize("arping", ["arping", "busybox arping"])
def test_claims(arping):
    assert parse_arping(noted(arping, "nobody else has it").stdout) == ((), 0)
    machines, count = parse_arping(noted(arping, "somebody has it").stdout)
    assert (len(machines), len(machines[0]), count) == (1, 17, 1)


@pytest.mark.parametrize("note", ["nobody has it", "somebody has it"])
def test_the_other_arping_is_not_taken_for_this_one(note):
    other = noted("arping", f"the other arping, {note}")
    client = Answering(
        {
            "sudo -n arping": other,
            "sudo -n busybox arping": noted("busybox arping", "nobody else has it"),
        }
    )
    claims = ArpProbes(CLUSTER, client).replies(IPv4Address("192.168.96.31"))
    assert claims.mac_addresses == ()
    assert len(client.asked) == 2


@pytest.mark.parametrize(
    "words", ["sudo: arping: command not found", "sudo: busybox: command not found"]
)
def test_without_any_arping_nothing_is_known(words):
    missing = Captured("", "", f"{words}\n", 1)
    client = Answering({"sudo -n": missing})
    with pytest.raises(InconclusiveError, match="install iputils-arping"):
        ArpProbes(CLUSTER, client).replies(IPv4Address("192.168.96.31"))


def test_a_leg_that_is_down_is_not_a_missing_tool():
    client = Answering({"sudo -n arping": noted("arping", "the leg is down")})
    with pytest.raises(InconclusiveError, match="is the leg up"):
        ArpProbes(CLUSTER, client).replies(IPv4Address("192.168.96.31"))


@pytest.mark.parametrize(
    "unable",
    [
        *like(FILE, r"^(?:inetutils-|busybox )traceroute"),
        Captured("", "", "bash: line 1: traceroute: command not found\n", 127),
    ],
    ids=lambda each: each.command or "none",
)
def test_a_traceroute_that_cannot_tell_is_replaced(unable):
    client = Answering({"traceroute": unable, "tracepath": noted("tracepath", "all is well")})
    traces = Traceroutes(CLUSTER, client).to_monitors()
    assert {trace.tool for trace in traces} == {"tracepath"}
    assert all(isinstance(trace.hops, tuple) and len(trace.hops) == 2 for trace in traces)


def test_a_traceroute_that_says_no_is_not_replaced():
    client = Answering({"traceroute": noted("traceroute", "no route")})
    assert {trace.tool for trace in Traceroutes(CLUSTER, client).to_monitors()} == {"traceroute"}
