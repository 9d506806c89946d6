"""Check that the gateway is the only hop between each node and each Ceph monitor (F1.trace)."""

import re
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from ipaddress import IPv4Address
from re import Pattern
from typing import Final, NamedTuple

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Findings, Fix, Hint, Level
from rke2_acceptance.cluster.queries.host.tcp import TcpResult
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand, Result
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    parse_stdout,
    require_success,
    value_or_unknown,
)
from rke2_acceptance.common.messages.text import join_abbreviated
from rke2_acceptance.components.ceph.inventory_keys import list_node_monitor_pairs, require_ceph
from rke2_acceptance.components.ceph.network.probe_command import (
    TOOL_MISSING_STATUSES,
    build_probe,
    may_fall_back,
)
from rke2_acceptance.components.ceph.network.routes import HostRoutes, Interface, NoRoute
from rke2_acceptance.components.ceph.network.tcp_probe import TcpProbes
from rke2_acceptance.components.ceph.problems import (
    Problems,
    build_inconclusive_error,
    collect_node_monitor_findings,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster

_EXPECTED_FIRST_HOP: Final = "must be an address of the gateway on the node LAN"
# These errors come from an incompatible traceroute, or from one that requires root (BusyBox).
_UNUSABLE_TRACEROUTE: Final = re.compile(
    r"(?:invalid|unrecognized) option|socket: Operation not permitted"
)
_IPV4_ADDRESS: Final = re.compile(r"(?:\d{1,3}\.){3}\d{1,3}")
_TRACEROUTE_HOP: Final = re.compile(r" {0,4}(?P<number>\d{1,3}) +(?P<answers>\S.*)")
_ROUND_TRIP_TIME: Final = re.compile(r"\d{1,9}(?:\.\d{1,9})?(?:ms)?|ms")
_ICMP_ANNOTATION: Final = re.compile(r"!(?:[A-Z]|\d{1,3}|F-?\d*|<\d{1,3}>)?")
_TRACEPATH_IGNORED_LINE: Final = re.compile(
    r" {0,2}\d{1,3}\?: +\[LOCALHOST\] +pmtu \d+| {5}(?:Too many hops: pmtu \d+|Resume: pmtu \d+.*)"
)
_TRACEPATH_HOP: Final = re.compile(
    rf" {{0,2}}(?P<number>\d{{1,3}}): +(?P<answers>no reply|{_IPV4_ADDRESS.pattern}"
    r" +\d{1,9}\.\d{3}ms(?: (?:pmtu \d+|asymm +\d+|reached|![A-Z]))*)"
)


class Hop(NamedTuple):
    """The addresses that replied at one hop. An annotation such as `!H` means not forwarded."""

    number: int
    addresses: tuple[str, ...]
    annotations: tuple[str, ...]

    def __str__(self) -> str:
        return f"{self.number} {' '.join((*(self.addresses or ('*',)), *self.annotations))}"


class Trace(NamedTuple):
    """The hops from one node to one monitor."""

    node: str
    monitor: IPv4Address
    hops: tuple[Hop, ...] | Unknown
    tool: str = "traceroute"
    has_tool: bool = True
    is_port_open: bool = False  # This is measured only if the trace ends in silence.

    @property
    def ends_in_silence(self) -> bool:
        """Return whether the first hop has passed the probes on, and no later hop has replied."""
        if isinstance(self.hops, Unknown) or len(self.hops) < 2:
            return False
        first, *later = self.hops
        is_forwarded = bool(first.addresses) and not first.annotations
        return is_forwarded and not any(hop.addresses for hop in later)


class Traceroutes(Observer):
    """Route traces from the nodes to the Ceph monitors."""

    @query
    def to_monitors(self, command: str) -> Query[tuple[Trace, ...]]:
        """Run a traceroute command on each node for each `{monitor}`, and return the hops."""
        pairs = list_node_monitor_pairs(self.cluster)
        traces = yield [self._trace(command, *pair) for pair in pairs]
        return tuple((yield [self._probe_if_silent(trace) for trace in traces]))

    def _probe_if_silent(self, trace: Trace) -> Query[Trace]:
        """Connect to a monitor that did not reply, because its firewall may drop only UDP."""
        if not self.or_placeholder(lambda: trace.ends_in_silence, placeholder=True):
            return trace
        probe_port = self.observer_for(TcpProbes).probe_port
        ports = require_ceph(self.cluster).ports
        probes = yield [probe_port(trace.node, trace.monitor, port) for port in ports]
        return trace._replace(is_port_open=any(probe.result is TcpResult.OPEN for probe in probes))

    def _trace(self, command: str, node: str, monitor: IPv4Address) -> Query[Trace]:
        """Trace the route from a node to a monitor with traceroute, or else with tracepath."""
        timeout = self.cluster.limits.ping + self.cluster.limits.command
        result = yield build_probe(node, command, timeout, monitor=monitor)
        if not self.or_placeholder(lambda: _is_tool_unusable(result), placeholder=True):
            return Trace(
                node,
                monitor,
                value_or_unknown(lambda: _parse_trace_result(result, parse_traceroute)),
            )
        result = yield HostCommand(node, f"tracepath -n -m 4 {monitor}", timeout)
        return Trace(
            node,
            monitor,
            value_or_unknown(lambda: _parse_trace_result(result, parse_tracepath)),
            "tracepath",
            has_tool=not _is_tool_unusable(result),
        )


def _is_tool_unusable(result: Result) -> bool:
    """Return whether the tracing command is missing, incompatible or restricted to root."""
    if not (isinstance(result, CommandResult) and may_fall_back(result, "traceroute")):
        return False
    return result.rc in TOOL_MISSING_STATUSES or (
        result.rc != 0 and bool(_UNUSABLE_TRACEROUTE.search(result.stderr_text))
    )


def _parse_trace_result(result: Result, parse: Callable[[str], tuple[Hop, ...]]) -> tuple[Hop, ...]:
    """Parse the hops from a trace, or raise `InconclusiveError` if the command failed."""
    if isinstance(result, CommandResult) and _is_tool_unusable(result):
        raise build_inconclusive_error(
            result, "no usable traceroute or tracepath", Fix("install traceroute")
        )
    return parse_stdout(require_success(result), parse)


def parse_traceroute(text: str) -> tuple[Hop, ...]:
    """Parse the hops from `traceroute -n` of Linux, BusyBox or inetutils."""
    hop_lines = list(_parse_hop_lines(text, _TRACEROUTE_HOP, re.compile(r"traceroute to .*")))
    for token in {token for _, tokens in hop_lines for token in tokens} - {"*"}:
        if not any(
            pattern.fullmatch(token)
            for pattern in (_IPV4_ADDRESS, _ICMP_ANNOTATION, _ROUND_TRIP_TIME)
        ):
            raise ParseError("a hop has a field that is not an address, a time or an annotation")
    return _build_hops(hop_lines)


def parse_tracepath(text: str) -> tuple[Hop, ...]:
    """Parse the hops from `tracepath -n`.

    It probes the first hop twice and prints a line for each reply. Its `reached` is ignored,
    because it also appears for a router that rejects the packet as the target would.
    """
    hop_lines: dict[int, list[str]] = {}
    for number, tokens in _parse_hop_lines(text, _TRACEPATH_HOP, _TRACEPATH_IGNORED_LINE):
        hop_lines.setdefault(number, []).extend(tokens)
    return _build_hops(list(hop_lines.items()))


def _parse_hop_lines(
    text: str, hop_pattern: Pattern[str], ignored_pattern: Pattern[str]
) -> Iterator[tuple[int, list[str]]]:
    """Yield the number and the tokens of each hop line, and reject unrecognized lines."""
    for line in map(str.rstrip, text.splitlines()):
        if match := hop_pattern.fullmatch(line):
            yield int(match["number"]), match["answers"].split()
        elif line and not ignored_pattern.fullmatch(line):
            raise ParseError("a line is not a hop")


def _build_hops(hop_lines: list[tuple[int, list[str]]]) -> tuple[Hop, ...]:
    """Convert tokenized lines into hops, which must be numbered consecutively from 1."""
    if not hop_lines or [number for number, _ in hop_lines] != list(range(1, len(hop_lines) + 1)):
        raise ParseError("the hops are missing or not numbered consecutively from 1")
    return tuple(
        Hop(
            number,
            _find_unique_matches(_IPV4_ADDRESS, tokens),
            _find_unique_matches(_ICMP_ANNOTATION, tokens),
        )
        for number, tokens in hop_lines
    )


def _find_unique_matches(pattern: Pattern[str], tokens: list[str]) -> tuple[str, ...]:
    """Return the tokens that match the pattern, in order and without duplicates."""
    return tuple(dict.fromkeys(filter(pattern.fullmatch, tokens)))


def check_traces_use_gateway(
    traces: Sequence[Trace],
    node_routes: Sequence[HostRoutes],
    interfaces: Sequence[Interface],
    cluster: Cluster,
) -> Findings:
    """Return a finding for each trace that does not go through the gateway to the monitor.

    The next hop of the node's route and hop 1 must be addresses of the gateway on the node LAN.
    They may differ, because Linux replies from an interface's primary address. Hop 2 must be the
    monitor. If that is silent although one of its ports is open, there is only a warning.

    The runbook traces from one server. If a server could trace, a node without a tool therefore
    gets only a warning, and its route is still checked.
    """
    node_lan = cluster.network.node_lan
    gateway_addresses = {
        address
        for interface in interfaces
        for address in interface.addresses
        if node_lan is None or address in node_lan
    }
    routes_by_host = {routes.host: routes for routes in node_routes}
    servers = {node.name for node in cluster.control_planes}
    needs_tool = not any(trace.has_tool and trace.node in servers for trace in traces)
    problems = [
        (
            trace.node,
            trace.monitor,
            _check_trace(
                trace, routes_by_host[trace.node], gateway_addresses, needs_tool=needs_tool
            ),
        )
        for trace in traces
    ]
    findings = collect_node_monitor_findings(problems, cluster)
    if untraced := sorted({trace.node for trace in traces if not trace.has_tool}):
        message = (
            f"only the route was checked on {join_abbreviated(untraced)}, where there is no "
            "usable traceroute or tracepath"
        )
        findings += (Finding(message, level=Level.WARN),)
    if silent := sorted({trace.monitor for trace in traces if trace.is_port_open}):
        message = (
            f"traces to {join_abbreviated(list(map(str, silent)))} get no reply after the first "
            "hop, so later hops were not checked; TCP connects, so a firewall probably drops UDP"
        )
        findings += (Finding(message, level=Level.WARN),)
    return findings


def _check_trace(
    trace: Trace, host_routes: HostRoutes, gateway_addresses: set[IPv4Address], *, needs_tool: bool
) -> Problems:
    """Yield a problem unless one trace and the node's route both go through the gateway."""
    monitor, route = trace.monitor, host_routes.lookups.get(trace.monitor)
    if isinstance(route, NoRoute):
        yield Finding(f"no route to {monitor}: {route.reason}", may_be_effect=True)
    elif isinstance(trace.hops, Unknown) and (trace.has_tool or needs_tool):
        yield trace.hops
    elif isinstance(trace.hops, tuple) and not any(hop.addresses for hop in trace.hops):
        yield Finding(f"no hop replies on the path to {monitor}", may_be_effect=True)
    elif isinstance(route, Unknown):
        yield route
    elif route is None or route.gateway is None:
        yield Finding(f"the route to {monitor} does not use a gateway", details=[str(route)])
    else:
        if route.gateway not in gateway_addresses:
            yield Finding(
                f"the route to {monitor} goes through {route.gateway}",
                expected=_EXPECTED_FIRST_HOP,
            )
        if isinstance(trace.hops, tuple):
            yield from _check_gateway_then_monitor(
                trace.hops,
                set(map(str, gateway_addresses)),
                str(monitor),
                may_be_silent=trace.is_port_open,
            )


def _check_gateway_then_monitor(
    hops: tuple[Hop, ...], gateway_addresses: set[str], monitor: str, *, may_be_silent: bool
) -> Problems:
    """Yield a problem unless hop 1 is the gateway and hop 2 is the monitor."""
    hint = Hint(f"on that node: traceroute -n {monitor}")
    make_finding = partial(
        Finding, details=[excerpt("; ".join(map(str, hops)))], hint=Diagnose(hint)
    )
    replies = [hop.addresses for hop in hops] + [()]
    first, second, *later = replies
    if not first:
        yield Unknown(
            make_finding(
                f"hop 1 to {monitor} does not reply",
                expected=_EXPECTED_FIRST_HOP,
                may_be_effect=True,
            )
        )
    elif not gateway_addresses.issuperset(first):
        yield make_finding(f"hop 1 to {monitor} is {' '.join(first)}", expected=_EXPECTED_FIRST_HOP)
    if not second and (monitor,) in later:
        hint = Hint("wait and retry: the monitor may be rate-limiting its replies")
        yield Unknown(
            make_finding(f"hop 2 does not reply, but {monitor} replies at a later hop", hint=hint)
        )
    elif second != (monitor,) and not may_be_silent:
        yield make_finding(
            f"hop 2 is not the monitor {monitor}",
            may_be_effect=gateway_addresses.issuperset(second),
        )
