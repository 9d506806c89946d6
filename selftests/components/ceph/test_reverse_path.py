"""The gateway's drop counter is read before and after the same pings that F1.ping checks."""

from dataclasses import replace

import pytest

from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.components.ceph.network.ping import Pings, ReversePathFilter
from selftests.components.capture_client import CaptureClient
from selftests.components.captured import Captured, find_captures
from selftests.components.world import Reply, World, wetopi

NETSTAT = "TcpExt: SyncookiesSent IPReversePathFilter\nTcpExt: 0 {}\n"
COMMAND = "ping -n -c 3 -W 2 {monitor}"
COUNTER = "cat /proc/net/netstat"
PING = (
    "PING 192.168.96.10 (192.168.96.10) 56(84) bytes of data.\n\n"
    "--- 192.168.96.10 ping statistics ---\n"
    "3 packets transmitted, {} received, {}% packet loss, time 2003ms\n"
)


def test_the_counter_is_read_around_the_checked_pings():
    world = World(wetopi())
    gateway = world.cluster.gateway
    assert gateway is not None
    world.say(gateway.name, COUNTER, *(Reply(NETSTAT.format(n)) for n in (5, 7, 7)))
    for request in Pings.to_monitors.first_requests(world.cluster, COMMAND):
        lost, good = Reply(PING.format(0, 100), rc=1), Reply(PING.format(3, 0))
        world.say(request.host, request.command, lost, good)
    rp_filter, pings = ReversePathFilter(world.cluster, world), Pings(world.cluster, world)
    # This is the phase's batch, in which the order of the commands is not defined.
    world.send(
        [
            *ReversePathFilter.drops.first_requests(world.cluster, COMMAND),
            *Pings.to_monitors.first_requests(world.cluster, COMMAND),
        ]
    )
    sent_before = len(world.sent)
    drops = rp_filter.drops(COMMAND)
    sent = [getattr(sent_request, "command", "") for sent_request in world.sent[sent_before:]]
    assert sent[0] == sent[-1] == COUNTER
    assert sorted(sent[1:-1]) == sorted(
        sent_request.command
        for sent_request in Pings.to_monitors.first_requests(world.cluster, COMMAND)
    )
    assert (drops.before, drops.after) == (7, 7)
    sent_before = len(world.sent)
    assert pings.to_monitors(COMMAND) == drops.pings
    assert len(world.sent) == sent_before
    assert [
        probe.ping.received for probe in drops.pings if not isinstance(probe.ping, Unknown)
    ] == ([3] * len(world.cluster.nodes))


(REAL_PING,) = find_captures("ceph-way.out", r"^ping -n -c 3 -W 2 192.*# all is well$")
CLUSTER = wetopi()


def counter(value):
    """Return the content of /proc/net/netstat with the given drop count."""
    return Captured("", f"TcpExt: IPReversePathFilter\nTcpExt: {value}\n", "", 0)


class CountingClient(CaptureClient):
    """A client that returns the next counter value each time the counter is read."""

    def __init__(self, *values):
        super().__init__({"ping": REAL_PING})
        self.values = list(values)

    def _answer(self, request):
        assert isinstance(request, HostCommand)
        if "netstat" in request.command:
            self._captures = {request.command: counter(self.values.pop(0)), "ping": REAL_PING}
        return super()._answer(request)


@pytest.mark.parametrize(
    ("values", "idle_drops"), [((7, 7), None), ((7, 10, 10), 0), ((7, 10, 14), 4)]
)
def test_idle_drops_are_measured_only_if_the_counter_grew(values, idle_drops):
    client = CountingClient(*values)
    drops = ReversePathFilter(CLUSTER, client).drops(COMMAND)
    assert (drops.before, drops.after, drops.idle_drops) == (*values[:2], idle_drops)
    assert all(not isinstance(echo.ping, str) for echo in drops.pings)
    commands = [request.command for request in client.asked if isinstance(request, HostCommand)]
    assert commands[0].startswith("cat")
    assert [command.split()[0] for command in commands[1:7]] == ["ping"] * 6
    assert commands[7].startswith("cat")
    assert len(commands) == 8 + (idle_drops is not None)
    assert commands[8:] == ["sleep 1 && cat /proc/net/netstat"] * (idle_drops is not None)


def test_sysctl_writes_the_dot_of_a_vlan_interface_as_a_slash():
    cluster = replace(CLUSTER, ceph=replace(CLUSTER.ceph, gateway_interface="eth0.2"))
    keys = [f"net.ipv4.conf.{name}.rp_filter" for name in ("all", "default", "eth0", "eth0/2")]
    text = "".join(f"{key} = {value}\n" for key, value in zip(keys, (0, 0, 1, 2), strict=True))
    client = CaptureClient({f"sudo -n sysctl {' '.join(keys)}": Captured("", text, "", 0)})
    assert ReversePathFilter(cluster, client).settings().get_effective_value("eth0.2") == 2
