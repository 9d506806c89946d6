"""An owner's edit of F1's commands is judged by its own values, or is UNKNOWN."""

from functools import partial

import pytest

from rke2_acceptance.cluster.queries.host.tcp import TcpResult
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.ceph.network import probe_command
from rke2_acceptance.components.ceph.network.hops import Traceroutes
from rke2_acceptance.components.ceph.network.ping import (
    Pings,
    check_monitors_reply_to_ping,
    check_path_mtu,
)
from rke2_acceptance.components.ceph.network.tcp_probe import TcpProbes
from selftests.components.capture_client import CaptureClient
from selftests.components.captured import Captured
from selftests.components.gate_runner import get_check_verdict
from selftests.components.world import wetopi

CLUSTER = wetopi()
MONITOR = "192.168.96.10"
MISSING = Captured("", "", "command not found", 127)
BAD_OPTION = Captured("", "", "invalid option -- 'Z'", 1)
CONNECTED = f"Connection to {MONITOR} 6789 port [tcp/*] succeeded!"


@pytest.fixture(autouse=True)
def edited_test(monkeypatch):
    monkeypatch.setattr(probe_command, "is_user_test_running", lambda: True)


def reply(sent, received, target=MONITOR, error=""):
    loss = 100 * (sent - received) // sent
    statistics = f"{sent} packets transmitted, {received} received, {loss}% packet loss, time 9ms"
    return Captured(
        "", f"--- {target} ping statistics ---\n{statistics}\n", error, int(not received)
    )


def check_ping(command, client):
    return check_monitors_reply_to_ping(Pings(CLUSTER, client).to_monitors(command), CLUSTER)


@pytest.mark.parametrize(
    ("command", "capture", "verdict"),
    [
        ("ping -q -c 5 {monitor}", reply(5, 5), "PASS"),
        ("ping -nqc10 {monitor}", reply(10, 10), "PASS"),
        ("ping -c 1 {monitor} | awk '{print}' # {} {0} {", reply(1, 1), "PASS"),
        ("ping -c 5 {monitor}", reply(5, 3), "FAIL"),
        ("ping -c 5 -w 3 {monitor}", reply(3, 3), "FAIL"),
        ("ping -c 3 {monitor} >/dev/null", Captured("", "", "", 0), "UNKNOWN"),
        ("ping -c 3 -Z {monitor}", Captured("", "", "invalid option", 2), "UNKNOWN"),
        ("ping -c 3 {monitor} 10.72.0.1", reply(3, 3, "10.72.0.1"), "UNKNOWN"),
    ],
)
def test_an_edited_ping(command, capture, verdict):
    client = CaptureClient({"ping": capture})
    assert get_check_verdict(partial(check_ping, command, client)) == verdict
    assert len(client.asked) == len(CLUSTER.nodes)
    for request in client.asked:
        assert request.command == command.replace("{monitor}", MONITOR)
        assert request.is_private
        assert request.is_from_test


@pytest.mark.parametrize(
    ("observer", "query", "arguments", "missing"),
    [
        (Pings, "to_monitors", [f"ping -c 3 {MONITOR}"], "{monitor}"),
        (Pings, "to_monitors", ["ping -c 3 ${monitor}"], "{monitor}"),
        (Pings, "to_monitors", ["ping {monitor}"], "-c COUNT"),
        (Pings, "mtu_probes", ["ping -c 3 -M do -s 8972 {monitor}", 1472], "{size}"),
        (Traceroutes, "to_monitors", ["traceroute {host}"], "{monitor}"),
        (TcpProbes, "to_monitors", ["nc -vz {monitor} 22", 3300], "{port}"),
    ],
)
def test_a_command_that_would_probe_something_else_is_not_sent(observer, query, arguments, missing):
    client = CaptureClient({})
    with pytest.raises(InconclusiveError) as raised:
        getattr(observer(CLUSTER, client), query)(*arguments)
    assert f"the edited command has no `{missing}`" in str(raised.value)
    assert not client.asked


def test_more_pings_get_more_time_and_their_own_count():
    client = CaptureClient({"ping": reply(30, 27)})
    finding, *_ = check_ping("ping -c 30 {monitor}", client)
    assert finding.expected == "must be 30 of 30"
    assert client.asked[0].limit == CLUSTER.limits.ping + 27


@pytest.mark.parametrize(
    ("at_mtu", "above_mtu", "text"),
    [
        (reply(2, 2), reply(2, 0, error="message too long"), "PASS"),
        (reply(2, 2), reply(2, 2), "the MTU must be 9000"),
        (reply(2, 2), reply(2, 0), f"ping -c 2 -M do -s 8973 {MONITOR}"),
        (reply(2, 0, error="message too long, mtu=1500"), reply(2, 0), "whose MTU is 1500"),
        (reply(2, 0, error="private: No buffer space available"), reply(2, 0), "of 9000 bytes"),
    ],
)
def test_another_mtu(at_mtu, above_mtu, text):
    client = CaptureClient({"ping -s 8972": at_mtu, "ping -s 8973": above_mtu})
    probes = Pings(CLUSTER, client).mtu_probes("ping -s {size} -M do -c 2 {monitor}", 8972)
    try:
        outcome = " ".join(check_path_mtu(probes, CLUSTER)) or "PASS"
    except InconclusiveError as error:
        outcome = str(error)
    assert text in outcome
    assert "private" not in outcome


@pytest.mark.parametrize(
    ("program", "capture", "expected"),
    [
        ("nc", Captured("", "", CONNECTED, 0), TcpResult.OPEN),
        ("nc", Captured("", "", f"failed: Connection refused\n{CONNECTED}", 0), TcpResult.REFUSED),
        ("nc", MISSING, TcpResult.OPEN),
        ("ncc", MISSING, None),
        ("nc", BAD_OPTION, None),
        ("nc", Captured("", "", "", 0), None),
    ],
)
def test_bash_replaces_an_edited_nc_only_if_that_is_missing(program, capture, expected):
    client = CaptureClient({"nc": capture, "timeout": Captured("", "OK", "", 0)})
    command = f"{program} -X private {{monitor}} {{port}}"
    probe, *_ = TcpProbes(CLUSTER, client).to_monitors(command, 3300)
    if expected:
        assert probe.result is expected
    else:
        assert "private" not in probe.result.reason


@pytest.mark.parametrize(("capture", "is_replaced"), [(MISSING, True), (BAD_OPTION, False)])
def test_tracepath_replaces_an_edited_traceroute_only_if_that_is_missing(capture, is_replaced):
    hops = Captured("", f" 1:  10.72.0.2  0.123ms\n 2:  {MONITOR}  0.147ms reached\n", "", 0)
    client = CaptureClient({"traceroute": capture, "tracepath": hops})
    trace, *_ = Traceroutes(CLUSTER, client).to_monitors("traceroute -Z {monitor}")
    assert isinstance(trace.hops, Unknown) is not is_replaced
    assert trace.has_tool
