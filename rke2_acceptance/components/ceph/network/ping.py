"""Every node gets the Ceph monitors' echoes (F1.ping), also of the largest packets (F1.e)."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

from rke2_acceptance.components.ceph.inventory_keys import list_node_monitor_pairs
from rke2_acceptance.components.ceph.problems import Problems, collect_node_monitor_findings
from rke2_acceptance.components.nodes.network import PingResult, read_ping_result
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import Unknown, excerpt, value_or_unknown

if TYPE_CHECKING:
    from collections.abc import Sequence
    from ipaddress import IPv4Address

    from rke2_acceptance.inventory.cluster import Cluster

MAX_PAYLOAD_BYTES: Final = 1472
"""Bytes of an echo whose packet is exactly 1500 long: 20 of IPv4 and 8 of ICMP go with it."""

_PING_COUNT: Final = 3
_FRAGMENTATION_NEEDED: Final = re.compile(
    r"message too long|frag(?:mentation)? needed", re.IGNORECASE
)
_LOCAL_SEND_ERROR: Final = re.compile(r"No buffer space available|Operation not permitted")
_MTU: Final = re.compile(r"mtu ?= ?(?P<bytes>\d{1,6})")


class MonitorPing(NamedTuple):
    """One node and one monitor."""

    node: str
    monitor: str
    ping: PingResult | Unknown


class MtuProbe(NamedTuple):
    """The same with packets that must not be cut in pieces: one that fits, one that does not."""

    node: str
    monitor: str
    at_mtu: PingResult | Unknown
    above_mtu: PingResult | Unknown


class Pings(Observer):
    """What comes back from the monitors."""

    @query
    def to_monitors(self) -> Query[tuple[MonitorPing, ...]]:
        """Three echo requests from each node to each monitor."""
        return tuple((yield [self._ping(*pair) for pair in list_node_monitor_pairs(self.cluster)]))

    @query
    def mtu_probes(self) -> Query[tuple[MtuProbe, ...]]:
        """Three of 1500 and of 1501 bytes, which no router may cut in pieces."""
        echoes = yield [
            [
                self._ping(*pair, f"-M do -s {size} ")
                for size in (MAX_PAYLOAD_BYTES, MAX_PAYLOAD_BYTES + 1)
            ]
            for pair in list_node_monitor_pairs(self.cluster)
        ]
        return tuple(MtuProbe(fit.node, fit.monitor, fit.ping, long.ping) for fit, long in echoes)

    def _ping(self, node: str, monitor: IPv4Address, options: str = "") -> Query[MonitorPing]:
        command = f"ping -n -c {_PING_COUNT} -W 2 {options}{monitor}"
        request = HostCommand(node, command, self.cluster.limits.ping)
        answers = yield {request: request}
        return MonitorPing(
            node,
            str(monitor),
            value_or_unknown(lambda: read_ping_result(answers, request, str(monitor))),
        )


def check_monitors_reply_to_ping(pings: Sequence[MonitorPing], cluster: Cluster) -> Findings:
    """Each node gets every echo of each monitor."""
    return collect_node_monitor_findings(
        [(each.node, each.monitor, _check_no_packet_loss(*each)) for each in pings], cluster
    )


def check_path_mtu(probes: Sequence[MtuProbe], cluster: Cluster) -> Findings:
    """Packets of 1500 bytes pass uncut, longer ones are refused because they are too long."""
    look = "F1.ping; if short ones pass, the MTU of VLAN 2 and of the gateway's leg"
    return collect_node_monitor_findings(
        [(e.node, e.monitor, _check_mtu_probe(*e)) for e in probes], cluster, look
    )


def _check_no_packet_loss(
    node: str, monitor: str, ping: PingResult | Unknown, *, large: bool = False
) -> Problems:
    if isinstance(ping, Unknown):
        yield ping
        return
    what, options = (
        ("pings of 1500 bytes", f"-M do -s {MAX_PAYLOAD_BYTES} ") if large else ("pings", "")
    )
    look = f"on {node}: ping -c {_PING_COUNT} {options}{monitor}"
    rows = [f"{ping.sent} sent, {ping.received} received, {ping.loss}% loss, rc {ping.rc}"]
    lost = ping.received < ping.sent or ping.sent != _PING_COUNT
    if ping.no_route:
        yield f"no route to {monitor}: {ping.no_route}"
    elif lost and large and _LOCAL_SEND_ERROR.search(ping.output):
        yield Unknown(Finding(f"cannot send {what}", details=[excerpt(ping.output)], hint=look))
    elif lost:
        if large and _FRAGMENTATION_NEEDED.search(ping.output):
            mtu = _MTU.search(ping.output)
            takes = f", which takes {mtu['bytes']} bytes at most" if mtu else ""
            rows.append(f"too long for the way{takes}")
            rows.append(
                "a node remembers that for 10 minutes, or until `sudo ip route flush cache`"
            )
        seen = f"{monitor} answers {ping.received} of {ping.sent} {what}"
        yield Finding(seen, expected=f"must be {_PING_COUNT} of {_PING_COUNT}", details=rows)
    elif ping.rc != 0 or float(ping.loss) != 0 or ping.received > ping.sent:
        yield Unknown(Finding("ping contradicts itself", details=rows, hint=look))


def _check_mtu_probe(
    node: str, monitor: str, at_mtu: PingResult | Unknown, above_mtu: PingResult | Unknown
) -> Problems:
    yield from _check_no_packet_loss(node, monitor, at_mtu, large=True)
    fits = not isinstance(at_mtu, Unknown) and at_mtu.received == _PING_COUNT
    if isinstance(above_mtu, Unknown):
        yield above_mtu
    elif above_mtu.received:
        yield Finding(
            f"packets of 1501 bytes reach {monitor} uncut", expected="the MTU must be 1500"
        )
    elif fits and not _FRAGMENTATION_NEEDED.search(above_mtu.output):
        seen = f"packets of 1501 bytes to {monitor} vanish unrefused: that proves no MTU"
        yield Unknown(
            Finding(seen, hint=f"on {node}: ping -c 3 -M do -s {MAX_PAYLOAD_BYTES + 1} {monitor}")
        )
