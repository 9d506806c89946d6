"""Routes and addresses as `ip -j` tells them, of the nodes and of the gateway (runbook, F1)."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from ipaddress import IPv4Address, IPv4Network
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from msgspec import UNSET, UnsetType

from rke2_acceptance.components.ceph.inventory_keys import require_ceph, require_gateway
from rke2_acceptance.components.ceph.problems import build_inconclusive_error
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.host.partial_results import parse_or_unknown
from rke2_acceptance.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import (
    ParseError,
    Unknown,
    parse_stdout,
    require_executed,
    require_success,
    stderr_reason,
    value_or_unknown,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from rke2_acceptance.inventory.cluster import Gateway
    from rke2_acceptance.queries.requests import Result

_MAX_ROUTE_LENGTH: Final = 200
_DEFAULT_NETWORK: Final = IPv4Network("0.0.0.0/0")
_NO_ROUTE_ERRORS: Final = ("Network is unreachable", "No route to host", "Invalid argument")


class Route(NamedTuple):
    """One route, or the one that the kernel takes to an address."""

    network: IPv4Network
    kind: str  # `unicast`, or `unreachable`, `blackhole` and the like
    device: str
    gateway: IPv4Address | None
    source: IPv4Address | None
    flags: tuple[str, ...]
    scope: str = ""

    @property
    def is_default(self) -> bool:
        """Whether it is a default route."""
        return self.network == _DEFAULT_NETWORK

    @property
    def is_connected(self) -> bool:
        """Whether it leads straight onto a link."""
        return self.kind == "unicast" and self.gateway is None

    def __str__(self) -> str:
        kind = "" if self.kind == "unicast" else f"{self.kind} "
        parts = {"via": self.gateway, "dev": self.device, "src": self.source}
        words = [f"{word} {value}" for word, value in parts.items() if value]
        return sanitize(" ".join([f"{kind}{self.network}", *words, *self.flags]), _MAX_ROUTE_LENGTH)


@dataclass(frozen=True, slots=True)
class Interface:
    """A network interface; `up` is its administrative state, `carrier` whether it has a link."""

    name: str
    up: bool
    addresses: tuple[IPv4Address, ...]
    carrier: bool = True


@dataclass(frozen=True, slots=True)
class NoRoute:
    """The kernel answered that it does not send anything to an address."""

    reason: str


class HostRoutes(NamedTuple):
    """A host's main routing table, and its ways to the addresses that were asked for."""

    host: str
    table: tuple[Route, ...] | Unknown
    lookups: Mapping[IPv4Address, Route | NoRoute | Unknown]


class Routes(Observer):
    """Ways between the nodes, the gateway and the monitors."""

    @query
    def on_nodes(self) -> Query[tuple[HostRoutes, ...]]:
        """Each node's table, and its way to each monitor."""
        monitors = require_ceph(self.cluster).monitors
        return tuple(
            (yield [self._query_host_routes(node.name, monitors) for node in self.cluster.nodes])
        )

    @query
    def on_gateway(self) -> Query[HostRoutes]:
        """The gateway's table, and its ways to the monitors and the nodes."""
        targets = [
            *require_ceph(self.cluster).monitors,
            *(node.address for node in self.cluster.nodes),
        ]
        return (yield from self._query_host_routes(require_gateway(self.cluster).name, targets))

    @query
    def interfaces(self) -> Query[tuple[Interface, ...]]:
        """The gateway's interfaces and their addresses."""
        answer = yield self.command_on(require_gateway(self.cluster).name, "ip -j -4 addr")
        return parse_stdout(require_success(answer), parse_interfaces)

    def _query_host_routes(self, host: str, targets: Iterable[IPv4Address]) -> Query[HostRoutes]:
        asks = {each: self.command_on(host, f"ip -j route get {each}") for each in targets}
        table, answers = yield self.command_on(host, "ip -j -4 route"), asks
        ways = {
            target: value_or_unknown(partial(parse_route_lookup, answer))
            for target, answer in answers.items()
        }
        return HostRoutes(host, parse_or_unknown(table, parse_routes), ways)


class _NextHop(JsonModel, frozen=True):
    dev: str = ""
    gateway: IPv4Address | UnsetType = UNSET


class _Route(_NextHop, frozen=True, kw_only=True):
    dst: str
    type: str = "unicast"
    prefsrc: IPv4Address | UnsetType = UNSET
    scope: str = ""
    flags: tuple[str, ...] = ()
    nexthops: tuple[_NextHop, ...] = ()


class _Address(JsonModel, frozen=True):
    local: IPv4Address
    prefixlen: int


class _Link(JsonModel, frozen=True, rename=None):
    ifname: str
    flags: tuple[str, ...]
    addr_info: tuple[_Address, ...]


def parse_routes(text: str) -> tuple[Route, ...]:
    """`ip -j -4 route`: a route for each way that packets are spread over; no text, no route."""
    return tuple(
        Route(
            _DEFAULT_NETWORK if each.dst == "default" else convert_json(each.dst, IPv4Network),
            each.type,
            hop.dev,
            None if hop.gateway is UNSET else hop.gateway,
            None if each.prefsrc is UNSET else each.prefsrc,
            each.flags,
            each.scope,
        )
        for each in (as_json(list[_Route])(text) if text.strip() else ())
        for hop in each.nexthops or (each,)
    )


def parse_single_route(text: str) -> Route:
    """`ip -j route get ADDRESS`."""
    found = parse_routes(text)
    if len(found) != 1:
        raise ParseError(f"{len(found)} routes")
    return found[0]


def parse_route_lookup(result: Result) -> Route | NoRoute:
    """The route that the kernel takes, or its refusal; anything else is `InconclusiveError`."""
    output = require_executed(result)
    if output.rc == 0:
        return parse_stdout(output, parse_single_route)
    if any(text in output.stderr_text for text in _NO_ROUTE_ERRORS) and not output.stdout.strip():
        return NoRoute(stderr_reason(output))
    raise build_inconclusive_error(output, "ip tells no route")


def parse_interfaces(text: str) -> tuple[Interface, ...]:
    """`ip -j -4 addr`; older versions print `{}` for an interface without such an address."""
    links = [convert_json(each, _Link) for each in as_json(list[Any])(text) if each != {}]
    if not links:
        raise ParseError("no interface at all")
    return tuple(map(_to_interface, links))


def _to_interface(link: _Link) -> Interface:
    addresses = tuple(each.local for each in link.addr_info)
    return Interface(link.ifname, "UP" in link.flags, addresses, "NO-CARRIER" not in link.flags)


def find_lan_interface(interfaces: Sequence[Interface], gateway: Gateway) -> str:
    """The gateway's interface in the node LAN: the only one with its address, or `InconclusiveError`."""
    names = [each.name for each in interfaces if gateway.address in each.addresses]
    if len(names) != 1:
        seen = f"{len(names)} interfaces have the address {gateway.address}"
        look = f"on {gateway.name}: hostname; ip -br addr"
        raise InconclusiveError(Finding(seen, where=gateway.name, expected="must be 1", hint=look))
    return names[0]
