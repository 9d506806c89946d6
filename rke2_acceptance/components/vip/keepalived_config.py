"""The parts of a keepalived configuration that decide who holds the VIP."""

from __future__ import annotations

import math
import re
from dataclasses import dataclass
from ipaddress import IPv4Interface, IPv6Interface, ip_address, ip_interface
from typing import TYPE_CHECKING, NamedTuple, TypeVar

from rke2_acceptance.queries.results import ParseError

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.components.vip.keepalived_syntax import ConfigStatement

T = TypeVar("T")
D = TypeVar("D")


@dataclass(frozen=True, slots=True)
class CheckScript:
    """One `vrrp_script`, with keepalived's defaults where nothing is said."""

    name: str
    path: str
    interval: float
    fall: int
    rise: int
    weight: int
    user: str  # empty if neither the block nor `global_defs` names one
    command: str = ""  # the path and its arguments
    block_user: str = ""  # the user, if the block itself names one


class TrackedScript(NamedTuple):
    """A script that an instance tracks; `weight` is None unless the instance overrides it."""

    name: str
    weight: int | None = None


@dataclass(frozen=True, slots=True)
class VrrpInstance:
    """One `vrrp_instance`; None where nothing is said."""

    name: str
    interface: str | None
    vrid: int | None
    priority: int | None
    advert_int: float
    preempt_delay: float
    nopreempt: bool
    source: str | None
    peers: tuple[str, ...]
    addresses: tuple[IPv4Interface | IPv6Interface, ...]
    tracked: tuple[TrackedScript, ...]  # a script, and a weight that overrides its own


@dataclass(frozen=True, slots=True)
class KeepalivedConfig:
    """A whole configuration."""

    instances: tuple[VrrpInstance, ...]
    scripts: tuple[CheckScript, ...]
    script_user: str = ""  # from `global_defs`


def parse_keepalived_config(statements: tuple[ConfigStatement, ...]) -> KeepalivedConfig:
    """Read the statements; a malformed value, or the same thing said twice, is `ParseError`."""
    blocks = [each for each in statements if each.body is not None]
    user = _get_value(_list_block_statements(blocks, "global_defs"), "script_user", str, "")
    instances = tuple(_parse_vrrp_instance(each) for each in blocks if each.key == "vrrp_instance")
    scripts = tuple(_parse_vrrp_script(each, user) for each in blocks if each.key == "vrrp_script")
    for what, named in (("vrrp_instance", instances), ("vrrp_script", scripts)):
        if len({each.name for each in named}) != len(named):
            raise ParseError(f"two {what} blocks have one name")
    return KeepalivedConfig(instances, scripts, user)


def _parse_vrrp_script(block: ConfigStatement, default_user: str) -> CheckScript:
    body = list(block.body or ())
    if (command := _get_value(body, "script", str, None)) is None:
        raise ParseError("a vrrp_script names no script")
    block_user = _get_value(body, "user", str, "")
    return CheckScript(
        name=_get_block_name(block),
        path=command.partition(" ")[0],
        interval=_get_value(body, "interval", _parse_seconds, 1.0),
        fall=_get_value(body, "fall", _parse_integer, 1),
        rise=_get_value(body, "rise", _parse_integer, 1),
        weight=_get_value(body, "weight", _parse_integer, 0),
        user=block_user or default_user,
        command=" ".join(next(row for row in body if row.key == "script").tokens[1:]),
        block_user=block_user,
    )


def _parse_vrrp_instance(block: ConfigStatement) -> VrrpInstance:
    body = list(block.body or ())
    # keepalived clears nopreempt and preempt_delay of an instance that begins as master.
    backup = _get_value(body, "state", str, "") != "MASTER"
    return VrrpInstance(
        name=_get_block_name(block),
        interface=_get_value(body, "interface", str, None),
        vrid=_get_value(body, "virtual_router_id", _parse_integer, None),
        priority=_get_value(body, "priority", _parse_integer, None),
        advert_int=_get_value(body, "advert_int", _parse_seconds, 1.0),
        preempt_delay=_get_value(body, "preempt_delay", _parse_seconds, 0.0) if backup else 0.0,
        nopreempt=backup and any(each.key == "nopreempt" for each in body),
        source=_get_value(body, "unicast_src_ip", _parse_address, None),
        peers=tuple(
            _parse_address(each.key) for each in _list_block_statements(body, "unicast_peer")
        ),
        addresses=tuple(
            _convert_value(ip_interface, e.key)
            for e in _list_block_statements(body, "virtual_ipaddress")
        ),
        tracked=tuple(
            _parse_tracked_script(each) for each in _list_block_statements(body, "track_script")
        ),
    )


def _parse_tracked_script(statement: ConfigStatement) -> TrackedScript:
    match statement.tokens:
        case [name]:
            return TrackedScript(name)
        case [name, "weight", weight, *_]:
            return TrackedScript(name, _parse_integer(weight))
    raise ParseError("a tracked script has something else than a weight")


def _get_block_name(block: ConfigStatement) -> str:
    if len(block.tokens) != 2:
        raise ParseError(f"a {block.key} block has not exactly one name")
    return block.tokens[1]


def _list_block_statements(body: list[ConfigStatement], key: str) -> list[ConfigStatement]:
    blocks = [each for each in body if each.key == key]
    if any(each.body is None for each in blocks):
        raise ParseError(f"{key} has no braces")
    return [row for block in blocks for row in block.body or ()]


def _get_value(
    body: list[ConfigStatement], key: str, parse: Callable[[str], T], default: D
) -> T | D:
    """The word after a keyword."""
    if not (found := [each for each in body if each.key == key]):
        return default
    if len(found) > 1:
        raise ParseError(f"{key} is there twice in one block")
    if found[0].body is not None or len(found[0].tokens) < 2:
        raise ParseError(f"{key} has no value")
    return parse(found[0].tokens[1])


def _parse_integer(text: str) -> int:
    if not re.fullmatch("[-+]?[0-9]{1,6}", text):
        raise ParseError("a number is none")
    return int(text)


def _parse_seconds(text: str) -> float:
    if not 0 <= (value := _convert_value(float, text)) < math.inf:
        raise ParseError("a time is none")
    return value


def _parse_address(text: str) -> str:
    return str(_convert_value(ip_address, text))


def _convert_value(convert: Callable[[str], T], text: str) -> T:
    try:
        return convert(text)
    except ValueError:
        raise ParseError("a time or an address is none") from None
