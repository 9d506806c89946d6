"""Check that the gateway's reverse-path filter drops no pings to the monitors (F1.d)."""

from __future__ import annotations

import re
from functools import partial
from math import ceil
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from rke2_acceptance.components.ceph.inventory_keys import (
    require_ceph,
    require_gateway,
    require_inventory_key,
)
from rke2_acceptance.components.ceph.network.ping import MonitorPing, Pings
from rke2_acceptance.components.ceph.problems import build_inconclusive_error
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, Fix, combine_findings
from rke2_acceptance.queries.query import Observer, Query, Uncached, query
from rke2_acceptance.queries.requests import HostCommand, Result
from rke2_acceptance.queries.results import (
    ParseError,
    Unknown,
    parse_stdout,
    require_executed,
    require_success,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.inventory.cluster import Cluster

_SYSCTL_LINE: Final = re.compile(r"net\.ipv4\.conf\.(?P<name>\S+)\.rp_filter = (?P<value>[0-2])")
_DROP_COUNTER: Final = "IPReversePathFilter"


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
    def drops(self) -> Query[RpFilterDrops]:
        """Read the drop counter, ping the monitors from the nodes, and read the counter again.

        If F1.ping is also selected, it checks these same pings. If the counter grew, it is then
        watched for an equally long time without pings, because unrelated packets may be dropped
        too.
        """
        counter = self.command_on(require_gateway(self.cluster).name, "cat /proc/net/netstat")
        # The batched result is ignored, because the order of commands in a batch is not defined.
        yield counter
        first = yield Uncached(counter)
        before = self.or_placeholder(lambda: _read_drop_count(first), placeholder=0)
        pings = yield Uncached(self.observer_for(Pings).to_monitors.subquery())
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
    """Return a finding if the reverse-path filter dropped packets during the pings.

    Raises:
        InconclusiveError: the drops are of unrelated traffic, a node's pings got no reply, the
            counter went down, or a setting is unknown.
    """
    name = require_gateway(cluster).name
    make_finding = partial(Finding, where=name)
    increase, idle_drops = drops.after - drops.before, drops.idle_drops or 0
    if increase > 0:
        message = f"the reverse-path filter dropped {increase} packets during the pings"
        details = [f"{idle_drops} in an equally long period without pings"]
        lost = any(
            isinstance(ping, Unknown) or ping.received < ping.sent for *_, ping in drops.pings
        )
        if idle_drops < increase or lost or not drops.pings:
            hint: str = Diagnose("check the return route on the Ceph side (F1.b)")
            return (make_finding(message, expected="must be 0", details=details, hint=hint),)
        details.append("every ping got a reply, so the drops are of other traffic")
        hint = Fix(f"to log their source, on {name}: sudo sysctl net.ipv4.conf.all.log_martians=1")
        raise InconclusiveError(make_finding(message, details=details, hint=hint))
    unknown = [
        make_finding(
            f"{name} has no rp_filter setting for {interface}",
            hint=Diagnose(f"on {name}: ip -br link"),
        )
        for interface in _get_forwarding_interfaces(cluster)
        if settings.get_effective_value(interface) is None
    ]
    if increase < 0:
        unknown.append(
            make_finding(
                f"{_DROP_COUNTER} decreased by {-increase}", hint=Diagnose(f"on {name}: uptime")
            )
        )
    unanswered_nodes = {
        node for node, _, ping in drops.pings if isinstance(ping, Unknown) or not ping.received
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
            )
        )
    return combine_findings((), unknown)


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
