"""Parses the JSON output of `ip` and `bridge`. What cannot be parsed is None, and never empty."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Annotated, Final, TypeVar

import msgspec

from rke2_acceptance.cluster.queries.json_models import JsonModel

T = TypeVar("T")

# Names and addresses go into messages and advised commands, so they must be plain words.
_INTERFACE_PATTERN: Final = r"\A[A-Za-z0-9_][A-Za-z0-9_.-]{0,14}\Z"
INTERFACE_NAME: Final = re.compile(_INTERFACE_PATTERN)
_InterfaceName = Annotated[str, msgspec.Meta(pattern=_INTERFACE_PATTERN)]
Address = Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-z.:/]{0,64}\Z")]
# Ubuntu's patch for fan networking prints plain text into the JSON of a tunnel.
_FAN_MAP: Final = re.compile(r"fan-map [0-9./: ]*")
# These are the kernel's answers for no route, and for `unreachable`, `blackhole` and `prohibit`.
_NO_ROUTE: Final = re.compile(
    r"RTNETLINK answers: (Network is unreachable|No route to host|Invalid argument|Permission den)"
)


class _TunnelData(JsonModel, frozen=True):
    id: int | None = None
    port: int | None = None
    local: Address = ""
    local6: Address = ""
    external: bool = False


class _LinkInfo(JsonModel, frozen=True, rename=None):
    info_kind: str = ""
    info_data: _TunnelData = _TunnelData()


class _InterfaceAddress(JsonModel, frozen=True):
    local: Address = ""
    scope: str = ""


class Link(JsonModel, frozen=True, rename=None):
    """An interface. `ip -d link` fills `linkinfo`, and `ip addr` fills `addr_info`."""

    ifname: _InterfaceName
    mtu: int | None = None
    flags: tuple[str, ...] = ()
    address: Address = ""
    linkinfo: _LinkInfo = _LinkInfo()
    addr_info: tuple[_InterfaceAddress, ...] = ()


class Route(JsonModel, frozen=True):
    """The entry of a routing table that matches an address. `dst` is empty if none is usable."""

    dst: Address
    dev: _InterfaceName = ""
    gateway: Address = ""

    @property
    def is_specific(self) -> bool:
        """Return whether there is a route, and it is not the default route."""
        return self.dst not in {"", "default"}


class Neighbor(JsonModel, frozen=True):
    """An entry of `ip neigh`, which gives the MAC address of a next hop."""

    dst: Address
    lladdr: Address = ""


class ForwardingEntry(JsonModel, frozen=True):
    """An entry of `bridge fdb`, which gives the tunnel endpoint for a MAC address."""

    mac: Address
    dst: Address = ""


def parse_json(text: str, model: type[T]) -> T | None:
    """Return the value in the text, or None if it does not match the model."""
    try:
        return msgspec.json.decode(text, type=model)
    except (msgspec.MsgspecError, RecursionError):
        return None


def parse_links(text: str) -> list[Link] | None:
    """Return the interfaces, without those of other kinds whose fields do not fit the model."""
    links = []
    for entry in parse_json(_FAN_MAP.sub("", text), list[object]) or ():
        with suppress(msgspec.ValidationError):
            links.append(msgspec.convert(entry, Link))
    return links or None


def parse_route(text: str) -> Route | None:
    """Return the route in the output or the error of `ip -j route get fibmatch ADDRESS`."""
    if _NO_ROUTE.match(text):
        return Route("")
    routes = parse_json(text, list[Route])
    return routes[0] if routes else None
