"""Checks that every node can ping the Ceph monitors (F1.ping), also at the full MTU (F1.e)."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

from rke2_acceptance.components.ceph.inventory_keys import list_node_monitor_pairs
from rke2_acceptance.components.ceph.problems import Problems, collect_node_monitor_findings
from rke2_acceptance.components.nodes.network import PingResult, read_ping_result
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import Unknown, excerpt, value_or_unknown

if TYPE_CHECKING:
    from collections.abc import Sequence
    from ipaddress import IPv4Address

    from rke2_acceptance.inventory.cluster import Cluster

MAX_PAYLOAD_BYTES: Final = 1472
"""The ping payload that makes a 1500-byte packet, with 20 bytes of IPv4 and 8 of ICMP header."""

_PING_COUNT: Final = 3
_FRAGMENTATION_NEEDED: Final = re.compile(
    r"message too long|frag(?:mentation)? needed", re.IGNORECASE
)
_LOCAL_SEND_ERROR: Final = re.compile(r"No buffer space available|Operation not permitted")
_MTU: Final = re.compile(r"mtu ?= ?(?P<bytes>\d{1,6})")


class MonitorPing(NamedTuple):
    """The result of pinging one monitor from one node."""

    node: str
    monitor: str
    ping: PingResult | Unknown


class MtuProbe(NamedTuple):
    """The results of pinging a monitor without fragmentation, at the MTU and one byte above."""

    node: str
    monitor: str
    at_mtu: PingResult | Unknown
    above_mtu: PingResult | Unknown


class Pings(Observer):
    """Pings from the nodes to the Ceph monitors."""

    @query
    def to_monitors(self) -> Query[tuple[MonitorPing, ...]]:
        """Send three pings from each node to each monitor, and return the results."""
        return tuple((yield [self._ping(*pair) for pair in list_node_monitor_pairs(self.cluster)]))

    @query
    def mtu_probes(self) -> Query[tuple[MtuProbe, ...]]:
        """Ping each monitor from each node with unfragmentable 1500- and 1501-byte packets."""
        pings = yield [
            [
                self._ping(*pair, f"-M do -s {size} ")
                for size in (MAX_PAYLOAD_BYTES, MAX_PAYLOAD_BYTES + 1)
            ]
            for pair in list_node_monitor_pairs(self.cluster)
        ]
        return tuple(
            MtuProbe(at_mtu.node, at_mtu.monitor, at_mtu.ping, above_mtu.ping)
            for at_mtu, above_mtu in pings
        )

    def _ping(self, node: str, monitor: IPv4Address, options: str = "") -> Query[MonitorPing]:
        """Ping a Ceph monitor from a node and return the result."""
        command = f"ping -n -c {_PING_COUNT} -W 2 {options}{monitor}"
        request = HostCommand(node, command, self.cluster.limits.ping)
        results = yield {request: request}
        return MonitorPing(
            node,
            str(monitor),
            value_or_unknown(lambda: read_ping_result(results, request, str(monitor))),
        )


def check_monitors_reply_to_ping(pings: Sequence[MonitorPing], cluster: Cluster) -> Findings:
    """Return a finding for each node that loses a ping to a monitor."""
    return collect_node_monitor_findings(
        [(ping.node, ping.monitor, _check_no_packet_loss(*ping)) for ping in pings], cluster
    )


def check_path_mtu(probes: Sequence[MtuProbe], cluster: Cluster) -> Findings:
    """Return a finding for each path to a monitor whose MTU is not exactly 1500.

    Packets of 1500 bytes must pass unfragmented, and longer ones must be rejected as too long.
    """
    hint = Diagnose("if F1.ping passes, check the MTU of VLAN 2 and the gateway's Ceph interface")
    return collect_node_monitor_findings(
        [(probe.node, probe.monitor, _check_mtu_probe(*probe)) for probe in probes], cluster, hint
    )


def _check_no_packet_loss(
    node: str, monitor: str, ping: PingResult | Unknown, *, large: bool = False
) -> Problems:
    """Yield a problem unless every ping got a reply. `large` means 1500-byte packets."""
    if isinstance(ping, Unknown):
        yield ping
        return
    description, options = (
        ("pings of 1500 bytes", f"-M do -s {MAX_PAYLOAD_BYTES} ") if large else ("pings", "")
    )
    hint = Diagnose(f"on {node}: ping -c {_PING_COUNT} {options}{monitor}")
    details = [f"{ping.sent} sent, {ping.received} received, {ping.loss}% loss, rc {ping.rc}"]
    lost = ping.received < ping.sent or ping.sent != _PING_COUNT
    if ping.no_route:
        yield f"no route to {monitor}: {ping.no_route}"
    elif lost and large and _LOCAL_SEND_ERROR.search(ping.output):
        yield Unknown(
            Finding(f"cannot send {description}", details=[excerpt(ping.output)], hint=hint)
        )
    elif lost:
        if large and _FRAGMENTATION_NEEDED.search(ping.output):
            mtu = _MTU.search(ping.output)
            mtu_text = f", whose MTU is {mtu['bytes']} bytes" if mtu else ""
            details.append(f"too long for the path{mtu_text}")
            details.append(
                "a node caches the path MTU for 10 minutes, or until `sudo ip route flush cache`"
            )
        message = f"{monitor} replied to {ping.received} of {ping.sent} {description}"
        yield Finding(message, expected=f"must be {_PING_COUNT} of {_PING_COUNT}", details=details)
    elif ping.rc != 0 or float(ping.loss) != 0 or ping.received > ping.sent:
        yield Unknown(Finding("ping's output is inconsistent", details=details, hint=hint))


def _check_mtu_probe(
    node: str, monitor: str, at_mtu: PingResult | Unknown, above_mtu: PingResult | Unknown
) -> Problems:
    """Yield a problem unless 1500-byte pings pass and 1501-byte pings are rejected."""
    yield from _check_no_packet_loss(node, monitor, at_mtu, large=True)
    mtu_passes = not isinstance(at_mtu, Unknown) and at_mtu.received == _PING_COUNT
    if isinstance(above_mtu, Unknown):
        yield above_mtu
    elif above_mtu.received:
        yield Finding(
            f"packets of 1501 bytes reach {monitor} unfragmented", expected="the MTU must be 1500"
        )
    elif mtu_passes and not _FRAGMENTATION_NEEDED.search(above_mtu.output):
        message = f"packets of 1501 bytes to {monitor} are dropped silently, so the MTU is unknown"
        yield Unknown(
            Finding(
                message,
                hint=Diagnose(f"on {node}: ping -c 3 -M do -s {MAX_PAYLOAD_BYTES + 1} {monitor}"),
            )
        )
