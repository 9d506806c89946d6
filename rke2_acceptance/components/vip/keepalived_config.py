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
    """One `vrrp_script` block, with keepalived's defaults for settings that it omits."""

    name: str
    path: str
    interval: float
    fall: int
    rise: int
    weight: int
    user: str  # Empty if neither the block nor `global_defs` names one.
    command: str = ""  # The path and its arguments.
    block_user: str = ""  # The user, if the block itself names one.


class TrackedScript(NamedTuple):
    """A script that an instance tracks. `weight` is None unless the instance overrides it."""

    name: str
    weight: int | None = None


@dataclass(frozen=True, slots=True)
class VrrpInstance:
    """One `vrrp_instance` block. An omitted setting without a default is None."""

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
    tracked: tuple[TrackedScript, ...]


@dataclass(frozen=True, slots=True)
class KeepalivedConfig:
    """A complete keepalived configuration."""

    instances: tuple[VrrpInstance, ...]
    scripts: tuple[CheckScript, ...]
    script_user: str = ""  # This comes from `global_defs`.


def parse_keepalived_config(statements: tuple[ConfigStatement, ...]) -> KeepalivedConfig:
    """Build the configuration from its statements.

    Raises:
        ParseError: A value is malformed, or a setting or a block name is duplicated.
    """
    blocks = [block for block in statements if block.body is not None]
    user = _get_value(_list_block_statements(blocks, "global_defs"), "script_user", str, "")
    instances = tuple(
        _parse_vrrp_instance(block) for block in blocks if block.key == "vrrp_instance"
    )
    scripts = tuple(
        _parse_vrrp_script(block, user) for block in blocks if block.key == "vrrp_script"
    )
    for keyword, parsed_blocks in (("vrrp_instance", instances), ("vrrp_script", scripts)):
        if len({block.name for block in parsed_blocks}) != len(parsed_blocks):
            raise ParseError(f"two {keyword} blocks have the same name")
    return KeepalivedConfig(instances, scripts, user)


def _parse_vrrp_script(block: ConfigStatement, default_user: str) -> CheckScript:
    """Parse a `vrrp_script` block of keepalived.conf, applying keepalived's defaults."""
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
        command=" ".join(
            next(statement for statement in body if statement.key == "script").tokens[1:]
        ),
        block_user=block_user,
    )


def _parse_vrrp_instance(block: ConfigStatement) -> VrrpInstance:
    """Parse a `vrrp_instance` block of keepalived.conf, applying keepalived's defaults."""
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
        nopreempt=backup and any(statement.key == "nopreempt" for statement in body),
        source=_get_value(body, "unicast_src_ip", _parse_address, None),
        peers=tuple(
            _parse_address(statement.key)
            for statement in _list_block_statements(body, "unicast_peer")
        ),
        addresses=tuple(
            _convert_value(ip_interface, statement.key)
            for statement in _list_block_statements(body, "virtual_ipaddress")
        ),
        tracked=tuple(
            _parse_tracked_script(statement)
            for statement in _list_block_statements(body, "track_script")
        ),
    )


def _parse_tracked_script(statement: ConfigStatement) -> TrackedScript:
    """Parse the script name and optional weight of a `track_script` entry."""
    match statement.tokens:
        case [name]:
            return TrackedScript(name)
        case [name, "weight", weight, *_]:
            return TrackedScript(name, _parse_integer(weight))
    raise ParseError("a tracked script has an option other than a weight")


def _get_block_name(block: ConfigStatement) -> str:
    """Return the name of a keepalived.conf block, which must have exactly one."""
    if len(block.tokens) != 2:
        raise ParseError(f"a {block.key} block does not have exactly one name")
    return block.tokens[1]


def _list_block_statements(body: list[ConfigStatement], key: str) -> list[ConfigStatement]:
    """Return the statements inside all blocks that have the given keyword."""
    blocks = [statement for statement in body if statement.key == key]
    if any(statement.body is None for statement in blocks):
        raise ParseError(f"{key} has no braces")
    return [statement for block in blocks for statement in block.body or ()]


def _get_value(
    body: list[ConfigStatement], key: str, parse: Callable[[str], T], default: D
) -> T | D:
    """Return the parsed value that follows a keyword, or the default if it is absent."""
    if not (matches := [statement for statement in body if statement.key == key]):
        return default
    if len(matches) > 1:
        raise ParseError(f"{key} appears twice in one block")
    if matches[0].body is not None or len(matches[0].tokens) < 2:
        raise ParseError(f"{key} has no value")
    return parse(matches[0].tokens[1])


def _parse_integer(text: str) -> int:
    """Parse a signed integer of at most six digits, or raise ParseError."""
    if not re.fullmatch("[-+]?[0-9]{1,6}", text):
        raise ParseError("a number is invalid")
    return int(text)


def _parse_seconds(text: str) -> float:
    """Parse a finite, non-negative number of seconds, or raise ParseError."""
    if not 0 <= (value := _convert_value(float, text)) < math.inf:
        raise ParseError("a duration is invalid")
    return value


def _parse_address(text: str) -> str:
    """Validate an IP address and return it in its canonical form."""
    return str(_convert_value(ip_address, text))


def _convert_value(convert: Callable[[str], T], text: str) -> T:
    """Apply `convert` to the text, turning a ValueError into a ParseError."""
    try:
        return convert(text)
    except ValueError:
        raise ParseError("a duration or an address is invalid") from None
