"""The gateway's reverse-path filter drops nothing while the nodes ping the monitors (F1.d)."""

from __future__ import annotations

import re
from functools import partial
from math import ceil
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from rke2_acceptance.components.ceph.inventory_keys import require_ceph, require_gateway
from rke2_acceptance.components.ceph.network.ping import MonitorPing, Pings
from rke2_acceptance.components.ceph.problems import build_inconclusive_error
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings, combine_findings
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
    """What `rp_filter` is set to, by interface and `all` and `default`."""

    values: Mapping[str, int]
    missing: tuple[str, ...] = ()  # the interfaces that were asked for and do not exist

    def get_effective_value(self, interface: str) -> int | None:
        """What counts for an interface: the greater of its own and that of `all`."""
        if interface not in self.values or "all" not in self.values:
            return None
        return max(self.values["all"], self.values[interface])


class RpFilterDrops(NamedTuple):
    """The filter's counter around the pings; if it grew, how far in as long a time without them."""

    before: int
    after: int
    pings: tuple[MonitorPing, ...]
    idle_drops: int | None = None


class ReversePathFilter(Observer):
    """The gateway's reverse-path filter."""

    @query
    def settings(self) -> Query[RpFilterSettings]:
        """Its settings, of all interfaces together and of the two that forward."""
        names = ("all", "default", *_get_forwarding_interfaces(self.cluster))
        # In a key, the dot of `eth0.2` is written as a slash.
        keys = " ".join(f"net.ipv4.conf.{name.replace('.', '/')}.rp_filter" for name in names)
        # sudo for its PATH: sysctl lies where only some logins look.
        answer = yield self.command_on(require_gateway(self.cluster).name, f"sudo -n sysctl {keys}")
        found = parse_stdout(require_executed(answer), parse_rp_filter_settings)
        if not found.values:
            raise build_inconclusive_error(answer, "sysctl tells no setting of rp_filter")
        return found._replace(missing=tuple(name for name in names if name not in found.values))

    @query
    def drops(self) -> Query[RpFilterDrops]:
        """What it counts before and after the nodes ping the monitors: asked in this order.

        F1.ping judges these very pings where both are selected. Where the counter has grown, it is
        watched for as long without them: other packets are dropped, too.
        """
        counter = self.command_on(require_gateway(self.cluster).name, "cat /proc/net/netstat")
        # The batch's answer is passed over: in a batch, nobody knows what came first.
        yield counter
        first = yield Uncached(counter)
        before = self.or_placeholder(lambda: _read_drop_count(first), placeholder=0)
        echoes = yield Uncached(self.observer_for(Pings).to_monitors.subquery())
        second = yield Uncached(counter)
        after = self.or_placeholder(lambda: _read_drop_count(second), placeholder=1)
        if after <= before:
            return RpFilterDrops(before, after, echoes)
        took = self.or_placeholder((second.at - first.at).total_seconds, self.cluster.limits.ping)
        pause = max(1, ceil(took))
        command = f"sleep {pause} && {counter.command}"
        third = yield Uncached(HostCommand(counter.host, command, counter.limit + pause))
        return RpFilterDrops(before, after, echoes, _read_drop_count(third) - after)


def _get_forwarding_interfaces(cluster: Cluster) -> tuple[str, str]:
    return cluster.keepalived.interface, require_ceph(cluster).gateway_interface


def _read_drop_count(result: Result) -> int:
    return parse_stdout(require_success(result), parse_drop_counter)


def parse_rp_filter_settings(text: str) -> RpFilterSettings:
    """`sysctl net.ipv4.conf.….rp_filter …`; an interface that is not there has no line."""
    values: dict[str, int] = {}
    for line in text.splitlines():
        if (match := _SYSCTL_LINE.fullmatch(line.strip())) is None:
            raise ParseError("a line that is no setting of rp_filter")
        values[match["name"].replace("/", ".")] = int(match["value"])
    return RpFilterSettings(values)


def parse_drop_counter(text: str) -> int:
    """`IPReversePathFilter` in /proc/net/netstat: a line of names, then one of their values."""
    lines = [line.split() for line in text.splitlines() if line.startswith("TcpExt:")]
    if len(lines) != 2 or len(lines[0]) != len(lines[1]):
        raise ParseError("no names and values of TcpExt")
    found = dict(zip(*lines, strict=True)).get(_DROP_COUNTER, "")
    if not (found.isascii() and found.isdigit()):
        raise ParseError(f"no {_DROP_COUNTER}")
    return int(found)


def check_no_rp_filter_drops(
    drops: RpFilterDrops, settings: RpFilterSettings, cluster: Cluster
) -> Findings:
    """The filter dropped nothing although every node's pings met it; its settings are known."""
    name = require_gateway(cluster).name
    there = partial(Finding, where=name)
    grown, rest = drops.after - drops.before, drops.idle_drops or 0
    if grown > 0:
        seen = f"the reverse-path filter drops {grown} packets during the pings"
        rows = [f"{rest} in as long a time without them"]
        lost = any(isinstance(p, Unknown) or p.received < p.sent for *_, p in drops.pings)
        if rest < grown or lost or not drops.pings:
            look = "the return route on the Ceph side (F1.b)"
            return (there(seen, expected="must be 0", details=rows, hint=look),)
        rows.append("every echo came back, so they are somebody else's")
        look = f"find out whose, on {name}: sudo sysctl net.ipv4.conf.all.log_martians=1"
        raise InconclusiveError(there(seen, details=rows, hint=look))
    unknown = [
        there(f"{name} has no rp_filter of {interface}", hint=f"on {name}: ip -br link")
        for interface in _get_forwarding_interfaces(cluster)
        if settings.get_effective_value(interface) is None
    ]
    if grown < 0:
        unknown.append(there(f"{_DROP_COUNTER} went back by {-grown}", hint=f"on {name}: uptime"))
    silent = {node for node, _, p in drops.pings if isinstance(p, Unknown) or not p.received}
    if silent or not drops.pings:
        seen = "no echo comes back, so nothing shows that the pings meet the filter"
        where = ", ".join(sorted(silent))
        unknown.append(
            Finding(seen, where=where, details=[f"to {where}"] if where else [], hint="F1.ping")
        )
    return combine_findings((), unknown)


def summarize_rp_filter(
    settings: RpFilterSettings, drops: RpFilterDrops, cluster: Cluster
) -> Mapping[str, Any]:
    """What is recorded of the filter."""
    effective = {
        f"effective {each}": settings.get_effective_value(each)
        for each in _get_forwarding_interfaces(cluster)
    }
    counted = f"{drops.before} before, {drops.after} after the pings"
    return {**settings.values, **effective, _DROP_COUNTER: counted}
