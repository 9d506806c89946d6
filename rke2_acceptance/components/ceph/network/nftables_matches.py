"""Whether a condition of an nftables rule holds for packets: whole networks, and never a guess."""

from __future__ import annotations

from enum import IntEnum, auto
from functools import partial
from ipaddress import IPv4Address, IPv4Network, collapse_addresses, summarize_address_range
from typing import Any, Final, NamedTuple

from rke2_acceptance.components.ceph.network.nftables import (
    Table,
    get_field_name,
    get_key,
    split_concatenation,
)

_NON_TCP_PROTOCOLS: Final = {"ip6", "udp", "icmp", "icmpv6", "sctp", "dccp"}


class MatchResult(IntEnum):
    """For which of the packets a condition holds; of several conditions, the least counts."""

    NONE = auto()
    UNKNOWN = auto()
    SOME = auto()
    ALL = auto()


class Packet(NamedTuple):
    """Packets of TCP between two networks; by default they begin a connection."""

    source: IPv4Network
    destination: IPv4Network
    input_interface: str
    output_interface: str
    port: int  # the monitor's, at whichever end it is
    is_reply: bool = False
    is_established: bool = False  # of a connection that was answered


def evaluate_match(match: Any, packet: Packet, table: Table) -> MatchResult:
    """Whether a `match` holds."""
    if str(get_key(match, "op")) not in {"==", "!=", "in"}:
        return MatchResult.UNKNOWN
    left, right = match.get("left"), match.get("right")
    if (parts := split_concatenation(left)) is None:
        found = match_field(left, right, packet, table)
    else:
        found = _match_concatenation(parts, right, packet, table)
    opposite = {MatchResult.ALL: MatchResult.NONE, MatchResult.NONE: MatchResult.ALL}
    return opposite.get(found, found) if match["op"] == "!=" else found


def _match_concatenation(
    parts: list[Any], operand: Any, packet: Packet, table: Table
) -> MatchResult:
    """Whether several fields are together one of the elements: `ip saddr . tcp dport @x`."""
    if (elements := table.expand_tuples(operand, len(parts))) is None:
        return MatchResult.UNKNOWN
    one_fits = partial(match_field, packet=packet, table=table)
    best = max((min(map(one_fits, parts, each)) for each in elements), default=MatchResult.NONE)
    # Several elements may cover what none of them does alone.
    return MatchResult.UNKNOWN if best is MatchResult.SOME else best


def match_field(expression: Any, operand: Any, packet: Packet, table: Table) -> MatchResult:
    """Whether one field of the packets has one of the values on the right."""
    name, values = get_field_name(expression), list(table.expand_values(operand))
    if None in values:
        return MatchResult.UNKNOWN
    if name in {"saddr", "daddr"}:
        return _match_network(packet.source if name == "saddr" else packet.destination, values)
    own = {
        **dict.fromkeys(("iifname", "iif"), (packet.input_interface,)),
        **dict.fromkeys(("oifname", "oif"), (packet.output_interface,)),
        "nfproto": ("ipv4",),
        "version": ("4",),
        "protocol": ("tcp", "ip", "6"),
        "l4proto": ("tcp", "6"),
        "tcp sport" if packet.is_reply else "tcp dport": (str(packet.port),),
        # An answer belongs to a connection; what begins one does not yet.
        "ct state": ("established",) if packet.is_reply or packet.is_established else ("new",),
        "ct direction": ("reply",) if packet.is_reply else ("original",),
    }
    if name not in own:
        return (
            MatchResult.NONE
            if name.partition(" ")[0] in _NON_TCP_PROTOCOLS
            else MatchResult.UNKNOWN
        )
    found = any(_value_matches(name, mine, value) for mine in own[name] for value in values)
    return MatchResult.ALL if found else MatchResult.NONE


def _value_matches(field_name: str, packet_value: str, rule_value: str | tuple[str, str]) -> bool:
    if isinstance(rule_value, str):
        return (
            packet_value.startswith(rule_value[:-1])
            if rule_value.endswith("*")
            else packet_value == rule_value
        )
    of_ports = field_name.startswith("tcp ") and all(map(str.isdecimal, rule_value))
    return of_ports and int(rule_value[0]) <= int(packet_value) <= int(rule_value[1])


def _match_network(network: IPv4Network, values: list[Any]) -> MatchResult:
    networks: list[IPv4Network] = []
    try:
        for each in values:
            if isinstance(each, tuple):
                networks += summarize_address_range(*map(IPv4Address, each))
            else:
                networks.append(IPv4Network(each))
    except ValueError:
        return MatchResult.UNKNOWN
    if any(map(network.subnet_of, collapse_addresses(networks))):
        return MatchResult.ALL
    return MatchResult.SOME if any(map(network.overlaps, networks)) else MatchResult.NONE
