"""Checks that every node can ping the Ceph monitors, and no filter drops it (F1.ping, d, e)."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from ipaddress import IPv4Address
from math import ceil
from typing import Any, Final, NamedTuple

from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Fix,
    Level,
    combine_findings,
)
from rke2_acceptance.cluster.queries.identities import identify
from rke2_acceptance.cluster.queries.query import Observer, Query, Uncached, query
from rke2_acceptance.cluster.queries.requests import SEE_CONSOLE, HostCommand, Result
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    parse_stdout,
    require_executed,
    require_success,
    value_or_unknown,
)
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.ceph.inventory_keys import (
    list_node_monitor_pairs,
    require_ceph,
    require_gateway,
    require_inventory_key,
)
from rke2_acceptance.components.ceph.network.probe_command import build_command_error, build_probe
from rke2_acceptance.components.ceph.problems import (
    Problems,
    build_inconclusive_error,
    collect_node_monitor_findings,
)
from rke2_acceptance.components.nodes.network import PingResult, read_ping_result
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster

HEADER_BYTES: Final = 28
"""What a packet has besides ping's payload: 20 bytes of IPv4 header and 8 of ICMP header."""

_USUAL_COUNT: Final = 3
"""The number of pings that `limits.ping` allows for."""
_COUNT_OPTION: Final = re.compile(r"\s-[46A-Za-z]*c\s*([1-9]\d{0,5})\b")
_FRAGMENTATION_NEEDED: Final = re.compile(
    r"message too long|frag(?:mentation)? needed", re.IGNORECASE
)
_LOCAL_SEND_ERROR: Final = re.compile(r"No buffer space available|Operation not permitted")
_MTU: Final = re.compile(r"mtu ?= ?(?P<bytes>\d{1,6})")

_SYSCTL_LINE: Final = re.compile(r"net\.ipv4\.conf\.(?P<name>\S+)\.rp_filter = (?P<value>[0-2])")
_DROP_COUNTER: Final = "IPReversePathFilter"


class MonitorPing(NamedTuple):
    """The result of pinging one monitor from one node, and the number of pings to be sent."""

    node: str
    monitor: str
    ping: PingResult | Unknown
    ping_count: int = _USUAL_COUNT


class MtuProbe(NamedTuple):
    """The results of pinging a monitor without fragmentation, at the MTU and one byte above."""

    node: str
    monitor: str
    at_mtu: PingResult | Unknown
    above_mtu: PingResult | Unknown
    mtu: int
    ping_count: int = _USUAL_COUNT


class Pings(Observer):
    """Pings from the nodes to the Ceph monitors."""

    @query
    def to_monitors(self, command: str) -> Query[tuple[MonitorPing, ...]]:
        """Run a ping command on each node for each `{monitor}`, and return the results."""
        pairs = list_node_monitor_pairs(self.cluster)
        return tuple((yield [self._ping(command, *pair) for pair in pairs]))

    @query
    def mtu_probes(self, command: str, size: int) -> Query[tuple[MtuProbe, ...]]:
        """Do the same with the `{size}` that must just fit, and with one byte more."""
        pings = yield [
            [self._ping(command, *pair, size=size + excess) for excess in (0, 1)]
            for pair in list_node_monitor_pairs(self.cluster)
        ]
        return tuple(
            MtuProbe(node, monitor, at_mtu, above_mtu.ping, size + HEADER_BYTES, count)
            for (node, monitor, at_mtu, count), above_mtu in pings
        )

    @query
    def from_gateway(self, monitor: str) -> Query[PingResult | Unknown]:
        """Ping a monitor from the gateway, which needs neither forwarding nor a return route."""
        gateway, command = require_gateway(self.cluster).name, f"ping -n -c 3 -W 2 {monitor}"
        request = HostCommand(gateway, command, self.cluster.limits.ping)
        result = yield request
        return value_or_unknown(lambda: _read_ping(result, request, monitor))

    def _ping(
        self, command: str, node: str, monitor: IPv4Address, **targets: int
    ) -> Query[MonitorPing]:
        """Ping a Ceph monitor from a node and return the result."""
        if not (counts := _COUNT_OPTION.findall(command)):
            raise build_command_error("-c COUNT")
        count = int(counts[-1])
        # Each further ping takes a second.
        timeout = self.cluster.limits.ping + max(0, count - _USUAL_COUNT)
        request = build_probe(node, command, timeout, monitor=monitor, **targets)
        result = yield request
        ping = value_or_unknown(lambda: _read_ping(result, request, str(monitor)))
        return MonitorPing(node, str(monitor), ping, count)


def _read_ping(result: Result, request: HostCommand, monitor: str) -> PingResult:
    """Return the outcome of a ping, or raise `InconclusiveError`."""
    ping = read_ping_result({request: result}, request, monitor)
    if not request.is_private or ping.no_route:
        return ping
    if f"--- {monitor} ping statistics" not in ping.output:
        message = f"the edited command printed no statistics for {monitor}"
        raise InconclusiveError(Finding(message, hint=SEE_CONSOLE))
    # A finding may quote this, and the rest of a user's output must not be stored.
    errors = (_FRAGMENTATION_NEEDED, _MTU, _LOCAL_SEND_ERROR)
    matches = (match[0] for pattern in errors if (match := pattern.search(ping.output)))
    return replace(ping, output=", ".join(matches))


def check_monitors_reply_to_ping(pings: Sequence[MonitorPing], cluster: Cluster) -> Findings:
    """Return a finding for each node that loses a ping to a monitor."""
    return collect_node_monitor_findings(
        [(ping.node, ping.monitor, _check_no_packet_loss(*ping)) for ping in pings], cluster
    )


def explain_lost_pings(
    findings: Findings, results: Sequence[MonitorPing], pings: Pings
) -> Findings:
    """Name the return route in the findings if a monitor answers the gateway but no node."""
    if not findings:
        return findings
    silent = {result.monitor for result in results}
    for _, monitor, ping, _ in results:
        if isinstance(ping, Unknown) or ping.received or ping.no_route:
            silent.discard(monitor)
    for monitor in sorted(silent):
        ping = pings.from_gateway.refresh(monitor)
        if not isinstance(ping, Unknown) and ping.received:
            repair = (
                "If F1.c and F1.d show no fault, ask Ceph's owner to route the nodes' network "
                "through the gateway on every monitor and OSD host (F1.b). Do not masquerade."
            )
            detail = f"{monitor} answers the gateway, so Ceph probably lacks the return route"
            fix = Fix(repair, Effect.HARMLESS)
            return tuple(
                finding.copy_with(details=(detail, *finding.details), hint=fix)
                for finding in map(Finding, findings)
            )
    return findings


def check_path_mtu(probes: Sequence[MtuProbe], cluster: Cluster) -> Findings:
    """Return a finding for each path to a monitor whose MTU is not exactly the probed one.

    Packets of that size must pass unfragmented, and longer ones must be rejected as too long.
    """
    hint = Diagnose("if F1.ping passes, check the MTU of VLAN 2 and the gateway's Ceph interface")
    return collect_node_monitor_findings(
        [(probe.node, probe.monitor, _check_mtu_probe(probe)) for probe in probes], cluster, hint
    )


def _check_no_packet_loss(
    node: str, monitor: str, ping: PingResult | Unknown, count: int, mtu: int = 0
) -> Problems:
    """Yield a problem unless every ping got a reply. `mtu` is the size of unfragmentable ones."""
    if isinstance(ping, Unknown):
        yield ping
        return
    description, options = (
        (f"pings of {mtu} bytes", f"-M do -s {mtu - HEADER_BYTES} ") if mtu else ("pings", "")
    )
    hint = Diagnose(f"on {node}: ping -c {count} {options}{monitor}")
    details = [f"{ping.sent} sent, {ping.received} received, {ping.loss}% loss, rc {ping.rc}"]
    lost = ping.received < ping.sent or ping.sent != count
    if ping.no_route:
        yield Finding(f"no route to {monitor}: {ping.no_route}", may_be_effect=True)
    elif lost and mtu and _LOCAL_SEND_ERROR.search(ping.output):
        yield Unknown(
            Finding(f"cannot send {description}", details=[excerpt(ping.output)], hint=hint)
        )
    elif lost:
        is_too_long = mtu and _FRAGMENTATION_NEEDED.search(ping.output)
        if is_too_long:
            path_mtu = _MTU.search(ping.output)
            mtu_text = f", whose MTU is {path_mtu['bytes']} bytes" if path_mtu else ""
            details.append(f"too long for the path{mtu_text}")
            details.append(
                "a node caches the path MTU for 10 minutes, or until `sudo ip route flush cache`"
            )
        message = f"{monitor} replied to {ping.received} of {ping.sent} {description}"
        yield Finding(
            message,
            expected=f"must be {count} of {count}",
            details=details,
            may_be_effect=not is_too_long,
        )
    elif ping.rc != 0 or float(ping.loss) != 0 or ping.received > ping.sent:
        yield Unknown(Finding("ping's output is inconsistent", details=details, hint=hint))


def _check_mtu_probe(probe: MtuProbe) -> Problems:
    """Yield a problem unless pings at the MTU pass, and those one byte longer are rejected."""
    node, monitor, at_mtu, above_mtu, mtu, count = probe
    yield from _check_no_packet_loss(node, monitor, at_mtu, count, mtu)
    mtu_passes = not isinstance(at_mtu, Unknown) and at_mtu.received == count
    if isinstance(above_mtu, Unknown):
        yield above_mtu
    elif above_mtu.received:
        yield Finding(
            f"packets of {mtu + 1} bytes reach {monitor} unfragmented",
            expected=f"the MTU must be {mtu}",
        )
    elif mtu_passes and not _FRAGMENTATION_NEEDED.search(above_mtu.output):
        message = (
            f"packets of {mtu + 1} bytes to {monitor} are dropped silently, so the MTU is unknown"
        )
        command = f"ping -c {count} -M do -s {mtu + 1 - HEADER_BYTES} {monitor}"
        yield Unknown(Finding(message, hint=Diagnose(f"on {node}: {command}")))


class RpFilterSettings(NamedTuple):
    """The value of `rp_filter` for each interface, and for `all` and `default`."""

    values: Mapping[str, int]
    missing: tuple[str, ...] = ()  # the interfaces that were queried but do not exist

    def get_effective_value(self, interface: str) -> int | None:
        """Return the greater of the interface's value and that of `all`, or None if unknown."""
        if interface not in self.values or "all" not in self.values:
            return None
        return max(self.values["all"], self.values[interface])


class RpFilterDrops(NamedTuple):
    """The filter's drop counter before and after the pings.

    If the counter grew, `idle_drops` is how much it grew in an equally long period without pings.
    """

    before: int
    after: int
    pings: tuple[MonitorPing, ...]
    idle_drops: int | None = None


class ReversePathFilter(Observer):
    """Queries about the gateway's reverse-path filter."""

    @query
    def settings(self) -> Query[RpFilterSettings]:
        """Return `rp_filter` for `all`, `default` and the two forwarding interfaces."""
        names = ("all", "default", *_get_forwarding_interfaces(self.cluster))
        # In a key, the dot of `eth0.2` is written as a slash.
        keys = " ".join(f"net.ipv4.conf.{name.replace('.', '/')}.rp_filter" for name in names)
        # sudo is used for its PATH, because sysctl is not on the PATH of every user.
        result = yield self.command_on(require_gateway(self.cluster).name, f"sudo -n sysctl {keys}")
        settings = parse_stdout(require_executed(result), parse_rp_filter_settings)
        if not settings.values:
            raise build_inconclusive_error(result, "sysctl reported no rp_filter setting")
        return settings._replace(
            missing=tuple(name for name in names if name not in settings.values)
        )

    @query
    def drops(self, ping_command: str) -> Query[RpFilterDrops]:
        """Read the drop counter, ping the monitors from the nodes, and read the counter again.

        If F1.ping is also selected, it checks these same pings. If the counter grew, it is then
        watched for an equally long time without pings, because unrelated packets may be dropped
        too.
        """
        counter = self.command_on(require_gateway(self.cluster).name, "cat /proc/net/netstat")
        # The batched result is ignored, because the order of commands in a batch is not defined.
        first = yield Uncached(counter)
        before = self.or_placeholder(lambda: _read_drop_count(first), placeholder=0)
        pings = yield Uncached(self.observer_for(Pings).to_monitors.subquery(ping_command))
        second = yield Uncached(counter)
        after = self.or_placeholder(lambda: _read_drop_count(second), placeholder=1)
        if after <= before:
            return RpFilterDrops(before, after, pings)
        duration = self.or_placeholder(
            (second.at - first.at).total_seconds, self.cluster.limits.ping
        )
        pause = max(1, ceil(duration))
        command = f"sleep {pause} && {counter.command}"
        third = yield Uncached(HostCommand(counter.host, command, counter.limit + pause))
        return RpFilterDrops(before, after, pings, _read_drop_count(third) - after)


def _get_forwarding_interfaces(cluster: Cluster) -> tuple[str, str]:
    """Return the names of the gateway's interfaces in the node LAN and in the Ceph network."""
    keepalived = require_inventory_key(cluster.keepalived, "keepalived:", cluster)
    return keepalived.interface, require_ceph(cluster).gateway_interface


def _read_drop_count(result: Result) -> int:
    """Parse the number of packets that reverse path filtering dropped from a result."""
    return parse_stdout(require_success(result), parse_drop_counter)


def parse_rp_filter_settings(text: str) -> RpFilterSettings:
    """Parse `sysctl net.ipv4.conf.….rp_filter …`. A missing interface has no line."""
    values: dict[str, int] = {}
    for line in text.splitlines():
        if (match := _SYSCTL_LINE.fullmatch(line.strip())) is None:
            raise ParseError("a line is not an rp_filter setting")
        values[match["name"].replace("/", ".")] = int(match["value"])
    return RpFilterSettings(values)


def parse_drop_counter(text: str) -> int:
    """Return the `IPReversePathFilter` counter from the text of /proc/net/netstat.

    The file has a line of names, followed by a line of their values.
    """
    lines = [line.split() for line in text.splitlines() if line.startswith("TcpExt:")]
    if len(lines) != 2 or len(lines[0]) != len(lines[1]):
        raise ParseError("the TcpExt names and values are missing or do not match")
    value = dict(zip(*lines, strict=True)).get(_DROP_COUNTER, "")
    if not (value.isascii() and value.isdigit()):
        raise ParseError(f"no {_DROP_COUNTER}")
    return int(value)


def check_no_rp_filter_drops(
    drops: RpFilterDrops, settings: RpFilterSettings, cluster: Cluster
) -> Findings:
    """Return a failure if the reverse-path filter dropped packets while pings were lost.

    The counter covers the whole host, so drops without a lost ping are only a warning.

    Raises:
        InconclusiveError: a node's pings got no reply, the counter went down, or the setting of
            the Ceph interface is unknown.
    """
    name = require_gateway(cluster).name
    make_finding = partial(Finding, where=name)
    increase = drops.after - drops.before
    warnings = []
    if increase > 0:
        message = f"the reverse-path filter dropped {increase} packets during the pings"
        details = [f"{drops.idle_drops or 0} in an equally long period without pings"]
        losses = [
            f"{monitor} replied to {ping.received} of {ping.sent} pings from {node}"
            for node, monitor, ping, _ in drops.pings
            if isinstance(ping, PingResult) and ping.received < ping.sent
        ]
        if losses:
            hint = Diagnose("check the return route on the Ceph side (F1.b)")
            finding = make_finding(message, expected="must be 0", details=details, hint=hint)
            # The counter includes other traffic, whereas the pings show which paths are affected.
            return (identify(finding, losses, summary="the reverse-path filter drops packets"),)
        details.append("every ping got a reply, so the drops are of other traffic")
        warnings.append(make_finding(message, details=details, level=Level.WARN))
    unknown = []
    interface = require_ceph(cluster).gateway_interface
    if settings.get_effective_value(interface) is None:
        message = f"{name} has no rp_filter setting for {interface}"
        unknown.append(make_finding(message, hint=Diagnose(f"on {name}: ip -br link")))
    if increase < 0:
        unknown.append(
            make_finding(
                f"{_DROP_COUNTER} decreased by {-increase}", hint=Diagnose(f"on {name}: uptime")
            )
        )
    unanswered_nodes = {
        node for node, _, ping, _ in drops.pings if isinstance(ping, Unknown) or not ping.received
    }
    if unanswered_nodes or not drops.pings:
        message = "no ping got a reply, so the pings may not have reached the filter"
        where = ", ".join(sorted(unanswered_nodes))
        unknown.append(
            Finding(
                message,
                where=where,
                details=[f"to {where}"] if where else [],
                hint=Diagnose("check F1.ping"),
                symptom_of=[Cause.GATEWAY_DOWN, "F1.gw", "F1.ping"],
                may_be_effect=True,
            )
        )
    return (*combine_findings((), unknown), *warnings)


def summarize_rp_filter(
    settings: RpFilterSettings, drops: RpFilterDrops, cluster: Cluster
) -> Mapping[str, Any]:
    """Return the filter's settings and drop counts to record in the apply log."""
    effective = {
        f"effective {interface}": settings.get_effective_value(interface)
        for interface in _get_forwarding_interfaces(cluster)
    }
    counted = f"{drops.before} before, {drops.after} after the pings"
    return {**settings.values, **effective, _DROP_COUNTER: counted}
