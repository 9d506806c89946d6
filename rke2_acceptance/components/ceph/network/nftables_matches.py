"""Evaluation of nftables match conditions for traffic between two networks.

A condition that is not understood evaluates to `UNKNOWN`; the result is never guessed.
"""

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
    """How many of the packets a condition matches. Combined conditions take the minimum."""

    NONE = auto()
    UNKNOWN = auto()
    SOME = auto()
    ALL = auto()


class Packet(NamedTuple):
    """The TCP packets between two networks. By default, they open a connection."""

    source: IPv4Network
    destination: IPv4Network
    input_interface: str
    output_interface: str
    port: int  # the monitor's port, which is the source port in a reply
    is_reply: bool = False
    is_established: bool = False  # the connection has already seen a reply


def evaluate_match(match: Any, packet: Packet, table: Table) -> MatchResult:
    """Return whether an nftables `match` statement matches all, some or none of the packets."""
    if str(get_key(match, "op")) not in {"==", "!=", "in"}:
        return MatchResult.UNKNOWN
    expression, operand = match.get("left"), match.get("right")
    if (parts := split_concatenation(expression)) is None:
        result = match_field(expression, operand, packet, table)
    else:
        result = _match_concatenation(parts, operand, packet, table)
    opposite = {MatchResult.ALL: MatchResult.NONE, MatchResult.NONE: MatchResult.ALL}
    return opposite.get(result, result) if match["op"] == "!=" else result


def _match_concatenation(
    parts: list[Any], operand: Any, packet: Packet, table: Table
) -> MatchResult:
    """Evaluate a match on concatenated fields, such as `ip saddr . tcp dport @x`."""
    if (elements := table.expand_tuples(operand, len(parts))) is None:
        return MatchResult.UNKNOWN
    match_part = partial(match_field, packet=packet, table=table)
    best = max(
        (min(map(match_part, parts, element)) for element in elements), default=MatchResult.NONE
    )
    # Several elements that each match some packets may together match all of them.
    return MatchResult.UNKNOWN if best is MatchResult.SOME else best


def match_field(expression: Any, operand: Any, packet: Packet, table: Table) -> MatchResult:
    """Return whether one field of the packets matches any of the operand's values."""
    name, values = get_field_name(expression), list(table.expand_values(operand))
    if None in values:
        return MatchResult.UNKNOWN
    if name in {"saddr", "daddr"}:
        return _match_network(packet.source if name == "saddr" else packet.destination, values)
    packet_values = {
        **dict.fromkeys(("iifname", "iif"), (packet.input_interface,)),
        **dict.fromkeys(("oifname", "oif"), (packet.output_interface,)),
        "nfproto": ("ipv4",),
        "version": ("4",),
        "protocol": ("tcp", "ip", "6"),
        "l4proto": ("tcp", "6"),
        "tcp sport" if packet.is_reply else "tcp dport": (str(packet.port),),
        # A reply belongs to an established connection, but the first packet does not.
        "ct state": ("established",) if packet.is_reply or packet.is_established else ("new",),
        "ct direction": ("reply",) if packet.is_reply else ("original",),
    }
    if name not in packet_values:
        return (
            MatchResult.NONE
            if name.partition(" ")[0] in _NON_TCP_PROTOCOLS
            else MatchResult.UNKNOWN
        )
    matches = any(
        _value_matches(name, packet_value, value)
        for packet_value in packet_values[name]
        for value in values
    )
    return MatchResult.ALL if matches else MatchResult.NONE


def _value_matches(field_name: str, packet_value: str, rule_value: str | tuple[str, str]) -> bool:
    """Return whether a packet's value matches a literal, a `prefix*` or a port range."""
    if isinstance(rule_value, str):
        return (
            packet_value.startswith(rule_value[:-1])
            if rule_value.endswith("*")
            else packet_value == rule_value
        )
    is_port_range = field_name.startswith("tcp ") and all(map(str.isdecimal, rule_value))
    return is_port_range and int(rule_value[0]) <= int(packet_value) <= int(rule_value[1])


def _match_network(network: IPv4Network, values: list[Any]) -> MatchResult:
    """Return whether the addresses and ranges cover all, some or none of the network."""
    networks: list[IPv4Network] = []
    try:
        for value in values:
            if isinstance(value, tuple):
                networks += summarize_address_range(*map(IPv4Address, value))
            else:
                networks.append(IPv4Network(value))
    except ValueError:
        return MatchResult.UNKNOWN
    if any(map(network.subnet_of, collapse_addresses(networks))):
        return MatchResult.ALL
    return MatchResult.SOME if any(map(network.overlaps, networks)) else MatchResult.NONE
