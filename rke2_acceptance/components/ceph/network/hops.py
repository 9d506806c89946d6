"""Only the gateway is between each node and each Ceph monitor (F1.trace)."""

from __future__ import annotations

import re
from functools import partial
from re import Pattern
from typing import TYPE_CHECKING, Final, NamedTuple

from rke2_acceptance.components.ceph.inventory_keys import list_node_monitor_pairs
from rke2_acceptance.components.ceph.network.routes import HostRoutes, Interface, NoRoute
from rke2_acceptance.components.ceph.problems import (
    Problems,
    build_inconclusive_error,
    collect_node_monitor_findings,
)
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import CommandResult, HostCommand, Result
from rke2_acceptance.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    parse_stdout,
    require_success,
    value_or_unknown,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence
    from ipaddress import IPv4Address

    from rke2_acceptance.inventory.cluster import Cluster

# Another traceroute than Linux's, or one that only root may use (busybox).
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
    """Who answered at one step; a mark such as `!H` says that the packet was not passed on."""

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


class Traceroutes(Observer):
    """Who is between the nodes and the monitors."""

    @query
    def to_monitors(self) -> Query[tuple[Trace, ...]]:
        """The hops from each node to each monitor: by traceroute, else by tracepath."""
        return tuple((yield [self._trace(*pair) for pair in list_node_monitor_pairs(self.cluster)]))

    def _trace(self, node: str, monitor: IPv4Address) -> Query[Trace]:
        limit = self.cluster.limits.ping + self.cluster.limits.command
        # Two hops are expected; four show what is between. Silence costs 2 s a hop, 3 s by
        # tracepath. Three probes at a time: Linux answers six and then one a second, so that more
        # would silence the next trace.
        answer = yield HostCommand(node, f"traceroute -n -N 3 -w 2 -q 3 -m 4 {monitor}", limit)
        if not self.or_placeholder(lambda: _is_tool_unusable(answer), placeholder=True):
            return Trace(
                node,
                monitor,
                value_or_unknown(lambda: _parse_trace_result(answer, parse_traceroute)),
            )
        answer = yield HostCommand(node, f"tracepath -n -m 4 {monitor}", limit)
        return Trace(
            node,
            monitor,
            value_or_unknown(lambda: _parse_trace_result(answer, parse_tracepath)),
            "tracepath",
        )


def _is_tool_unusable(result: Result) -> bool:
    return isinstance(result, CommandResult) and (
        result.rc in {126, 127}
        or (result.rc != 0 and bool(_UNUSABLE_TRACEROUTE.search(result.stderr_text)))
    )


def _parse_trace_result(result: Result, parse: Callable[[str], tuple[Hop, ...]]) -> tuple[Hop, ...]:
    if isinstance(result, CommandResult) and _is_tool_unusable(result):
        raise build_inconclusive_error(
            result, "no usable traceroute or tracepath", "sudo apt install traceroute"
        )
    return parse_stdout(require_success(result), parse)


def parse_traceroute(text: str) -> tuple[Hop, ...]:
    """What `traceroute -n` prints: of Linux, busybox, inetutils."""
    steps = list(_parse_hop_lines(text, _TRACEROUTE_HOP, re.compile(r"traceroute to .*")))
    for word in {word for _, words in steps for word in words} - {"*"}:
        if not any(
            form.fullmatch(word) for form in (_IPV4_ADDRESS, _ICMP_ANNOTATION, _ROUND_TRIP_TIME)
        ):
            raise ParseError("a hop with a word that is neither address, time nor mark")
    return _build_hops(steps)


def parse_tracepath(text: str) -> tuple[Hop, ...]:
    """What `tracepath -n` prints; it asks the first hop twice and gives each answer a line.

    Its `reached` is no proof: a router that refuses as the target would is called so, too.
    """
    steps: dict[int, list[str]] = {}
    for number, words in _parse_hop_lines(text, _TRACEPATH_HOP, _TRACEPATH_IGNORED_LINE):
        steps.setdefault(number, []).extend(words)
    return _build_hops(list(steps.items()))


def _parse_hop_lines(
    text: str, hop_pattern: Pattern[str], ignored_pattern: Pattern[str]
) -> Iterator[tuple[int, list[str]]]:
    for line in map(str.rstrip, text.splitlines()):
        if match := hop_pattern.fullmatch(line):
            yield int(match["number"]), match["answers"].split()
        elif line and not ignored_pattern.fullmatch(line):
            raise ParseError("a line that is no hop")


def _build_hops(hop_lines: list[tuple[int, list[str]]]) -> tuple[Hop, ...]:
    if not hop_lines or [number for number, _ in hop_lines] != list(range(1, len(hop_lines) + 1)):
        raise ParseError("no hops that are numbered from 1 on")
    return tuple(
        Hop(
            n,
            _find_unique_matches(_IPV4_ADDRESS, words),
            _find_unique_matches(_ICMP_ANNOTATION, words),
        )
        for n, words in hop_lines
    )


def _find_unique_matches(pattern: Pattern[str], tokens: list[str]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(filter(pattern.fullmatch, tokens)))


def check_traces_use_gateway(
    traces: Sequence[Trace],
    node_routes: Sequence[HostRoutes],
    interfaces: Sequence[Interface],
    cluster: Cluster,
) -> Findings:
    """Hop 1 is what the node's own route names and the gateway owns; hop 2 is the monitor."""
    owned = {address for each in interfaces for address in each.addresses}
    paths = {each.host: each for each in node_routes}
    judged = [
        (each.node, each.monitor, _check_trace(each, paths[each.node], owned)) for each in traces
    ]
    return collect_node_monitor_findings(judged, cluster)


def _check_trace(
    trace: Trace, host_routes: HostRoutes, gateway_addresses: set[IPv4Address]
) -> Problems:
    monitor, way = trace.monitor, host_routes.lookups.get(trace.monitor)
    if isinstance(way, NoRoute):
        yield f"no route to {monitor}: {way.reason}"
    elif isinstance(trace.hops, Unknown):
        yield trace.hops
    elif not any(hop.addresses for hop in trace.hops):
        yield f"no hop answers on the way to {monitor}"
    elif isinstance(way, Unknown):
        yield way
    elif way is None or way.gateway is None:
        yield Finding(f"the route to {monitor} leads through no gateway", details=[str(way)])
    else:
        if way.gateway not in gateway_addresses:
            yield f"the route to {monitor} leads through {way.gateway}, not through the gateway"
        yield from _check_gateway_then_monitor(trace.hops, str(way.gateway), str(monitor))


def _check_gateway_then_monitor(hops: tuple[Hop, ...], gateway: str, monitor: str) -> Problems:
    look = f"on that node: traceroute -n {monitor}"
    traced = partial(Finding, details=[excerpt("; ".join(map(str, hops)))], hint=look)
    answered = [hop.addresses for hop in hops] + [()]
    first, second, *further = answered
    if not first:
        yield Unknown(traced(f"hop 1 to {monitor} does not answer", expected=f"must be {gateway}"))
    elif first != (gateway,):
        yield traced(f"hop 1 to {monitor} is {' '.join(first)}", expected=f"must be {gateway}")
    if not second and (monitor,) in further:
        look = "wait a while: a monitor may answer only so many probes a second"
        yield Unknown(traced(f"hop 2 does not answer, {monitor} does further on", hint=look))
    elif second != (monitor,):
        yield traced(f"hop 2 is not the monitor {monitor}")
