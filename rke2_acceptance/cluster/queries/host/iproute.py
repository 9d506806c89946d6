"""The only reader of the interfaces, addresses and routes that `ip` prints.

The `parse_` functions raise `ParseError`. The `find_` functions serve a diagnosis: they leave out
what cannot be parsed, and return only names that are safe in an advised command.
"""

import re
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Interface, IPv4Network, IPv6Address, IPv6Network
from typing import Annotated, Any, Final, NamedTuple

from msgspec import UNSET, Meta, UnsetType

from rke2_acceptance.cluster.queries.json_models import (
    JsonModel,
    as_json,
    convert_json,
    parse_json_or_none,
)
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.messages.text import sanitize

# Addresses go into messages and advised commands, so they must be plain words.
Address = Annotated[str, Meta(pattern=r"\A[0-9a-z.:/]{0,64}\Z")]
INTERFACE_NAME: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,14}")
# Ubuntu's patch for fan networking prints plain text into the JSON of a tunnel.
_FAN_MAP: Final = re.compile(r"fan-map [0-9./: ]*")
# These are the kernel's answers for no route, and for `unreachable`, `blackhole` and `prohibit`.
_NO_ROUTE: Final = re.compile(
    r"RTNETLINK answers: (Network is unreachable|No route to host|Invalid argument|Permission den)"
)
_MAX_ROUTE_LENGTH: Final = 200


class _TunnelData(JsonModel, frozen=True):
    id: int | None = None
    port: int | None = None
    local: Address = ""
    local6: Address = ""
    external: bool = False


class _LinkInfo(JsonModel, frozen=True, rename=None):
    info_kind: str = ""
    info_data: _TunnelData = _TunnelData()


class _LinkAddress(JsonModel, frozen=True):
    local: Address = ""
    prefixlen: int | None = None
    scope: str = ""

    def require_ipv4(self) -> IPv4Interface:
        """Return the address with its prefix, or raise `ParseError` unless both are IPv4."""
        try:
            return IPv4Interface(f"{self.local}/{self.prefixlen}")
        except ValueError:
            raise ParseError("expected an IPv4 address with a prefix length") from None


class Link(JsonModel, frozen=True, rename=None):
    """An interface. `ip -d link` fills `linkinfo`, and `ip addr` fills `addr_info`."""

    ifname: str
    mtu: int | None = None
    flags: tuple[str, ...] = ()
    address: Address = ""
    linkinfo: _LinkInfo = _LinkInfo()
    addr_info: tuple[_LinkAddress, ...] = ()


class Route(NamedTuple):
    """A routing table entry, or the route that the kernel selects for an address."""

    network: IPv4Network | IPv6Network
    kind: str  # `unicast`, or `unreachable`, `blackhole` and the like
    device: str
    gateway: IPv4Address | IPv6Address | None
    source: IPv4Address | IPv6Address | None
    flags: tuple[str, ...]
    scope: str = ""
    metric: int = 0

    @property
    def is_default(self) -> bool:
        """Return whether this is a default route."""
        return self.network.prefixlen == 0

    @property
    def is_connected(self) -> bool:
        """Return whether this is a directly connected route, without a gateway."""
        return self.kind == "unicast" and self.gateway is None

    def __str__(self) -> str:
        kind = "" if self.kind == "unicast" else f"{self.kind} "
        parts = {"via": self.gateway, "dev": self.device, "src": self.source}
        fields = [f"{keyword} {value}" for keyword, value in parts.items() if value]
        return sanitize(
            " ".join([f"{kind}{self.network}", *fields, *self.flags]), _MAX_ROUTE_LENGTH
        )


class _NextHop(JsonModel, frozen=True):
    dev: str = ""
    gateway: str | UnsetType = UNSET


class _RouteEntry(_NextHop, frozen=True, kw_only=True):
    dst: str
    type: str = "unicast"
    prefsrc: str | UnsetType = UNSET
    scope: str = ""
    metric: int = 0
    flags: tuple[str, ...] = ()
    nexthops: tuple[_NextHop, ...] = ()

    def to_route(self, hop: _NextHop, version: int) -> Route:
        """Return the route through a hop. Raise `ParseError` unless it has this IP version."""
        address_type = IPv4Address if version == 4 else IPv6Address
        network_type = IPv4Network if version == 4 else IPv6Network
        try:
            network = network_type((0, 0) if self.dst == "default" else self.dst)
            gateway = None if hop.gateway is UNSET else address_type(hop.gateway)
            source = None if self.prefsrc is UNSET else address_type(self.prefsrc)
        except ValueError:
            raise ParseError(f"a route has an invalid IPv{version} address") from None
        return Route(
            network, self.type, hop.dev, gateway, source, self.flags, self.scope, self.metric
        )


class Neighbor(JsonModel, frozen=True):
    """An entry of `ip neigh`, which gives the MAC address of a next hop."""

    dst: Address
    lladdr: Address = ""


class ForwardingEntry(JsonModel, frozen=True):
    """An entry of `bridge fdb`, which gives the tunnel endpoint for a MAC address."""

    mac: Address
    dst: Address = ""


def parse_links(text: str, *required_keys: str) -> list[Link]:
    """Parse `ip -j addr`. Older versions print `{}` for an interface that was filtered out."""
    entries = [entry for entry in as_json(list[dict[str, Any]])(text) if entry]
    if any(key not in entry for entry in entries for key in required_keys):
        raise ParseError(f"expected {' and '.join(required_keys)} for each interface")
    return convert_json(entries, list[Link])


def find_links(text: str) -> list[Link]:
    """Return the interfaces, without those of other kinds whose fields do not fit the model."""
    links = []
    for entry in parse_json_or_none(_FAN_MAP.sub("", text), list[Any]) or ():
        with suppress(ParseError):
            links.append(convert_json(entry, Link))
    return [link for link in links if INTERFACE_NAME.fullmatch(link.ifname)]


def parse_oneline_addresses(text: str) -> frozenset[str]:
    """Return the addresses in the output of `ip -o addr`, which needs no support for JSON."""
    return frozenset(re.findall(r" inet6? ([0-9a-f:.]+)", text))


def parse_routes(text: str, version: int = 4) -> list[Route]:
    """Parse `ip -j route`. Default routes are ordered by metric. A multipath one has no device."""
    entries = as_json(list[_RouteEntry])(text)
    routes = []
    for entry in sorted(entries, key=lambda entry: entry.metric if entry.dst == "default" else 0):
        # An encapsulated route can have a second `dst`, such as MPLS labels, that hides the first.
        with suppress(ParseError):
            routes.append(entry.to_route(entry, version))
    return routes


def parse_next_hops(text: str) -> tuple[Route, ...]:
    """Parse all of `ip -j -4 route` into one route per next hop. Empty output means no routes."""
    entries = as_json(list[_RouteEntry])(text.strip() or "[]")
    return tuple(entry.to_route(hop, 4) for entry in entries for hop in entry.nexthops or (entry,))


def find_route(text: str, version: int = 4) -> Route | None:
    """Return the first route. If the kernel has none, that is an unreachable default route."""
    if _NO_ROUTE.match(text):
        return _RouteEntry(dst="default", type="unreachable").to_route(_NextHop(), version)
    with suppress(ParseError, IndexError):
        route = parse_routes(text, version)[0]
        if not route.device or INTERFACE_NAME.fullmatch(route.device):
            return route
    return None
