"""The gateway's nftables ruleset, and the evaluation of its rules for two networks' traffic.

A condition that is not understood evaluates to `UNKNOWN`; the result is never guessed.
"""

from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from enum import IntEnum, auto
from functools import partial
from ipaddress import IPv4Address, IPv4Network, collapse_addresses, summarize_address_range
from typing import Any, Final, NamedTuple

from rke2_acceptance.cluster.queries.findings import Diagnose
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.results import ParseError, parse_stdout, require_success
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.ceph.inventory_keys import require_gateway

type Rule = tuple[dict[str, Any], ...]
"""The statements of a rule in nft's JSON format (`match`, `accept`, `jump`, …)."""

_NON_TCP_PROTOCOLS: Final = {"ip6", "udp", "icmp", "icmpv6", "sctp", "dccp"}


class _InTable(JsonModel, frozen=True):
    family: str
    table: str


class Chain(_InTable, frozen=True):
    """An nftables chain. Only a base chain has a type (`filter`, `nat`, `route`) and a hook."""

    name: str
    type: str = ""
    hook: str = ""
    prio: int = 0
    policy: str = "accept"

    def __str__(self) -> str:
        return sanitize(f"{self.family} {self.table} {self.name}", 200)


class _Rule(_InTable, frozen=True):
    chain: str
    expr: Rule


class _Set(_InTable, frozen=True):
    name: str
    elem: tuple[Any, ...] = ()


class _Document(JsonModel, frozen=True):
    nftables: list[dict[str, Any]]


class Table:
    """An nftables table: chains and rules by chain name, and sets and maps by `@name`."""

    def __init__(self) -> None:
        self.chains: dict[str, Chain] = {}
        self.rules: dict[str, list[Rule]] = {}
        self.sets: dict[str, tuple[Any, ...]] = {}
        self.maps: dict[str, list[tuple[Any, Any]]] = {}

    def expand_values(self, operand: Any) -> Iterator[Any]:
        """Yield each value of a match's right side: a string, a range pair, or None if unknown."""
        match operand:
            case str() if operand.startswith("@"):
                # Sets cannot be nested, so the elements are expanded in an empty table.
                yield from Table().expand_values(self.sets.get(operand))
            case str() | int() if not isinstance(operand, bool):
                yield str(operand)
            case [*elements]:
                yield from (value for element in elements for value in self.expand_values(element))
            case dict() if len(operand) != 1:
                yield None
            case {"set": inner} | {"elem": {"val": inner}}:
                yield from self.expand_values(inner)
            case {"prefix": dict(prefix)}:
                yield f"{prefix.get('addr')}/{prefix.get('len')}"
            case {"range": [low, high]}:
                yield str(low), str(high)
            case _:
                yield None

    def expand_tuples(self, operand: Any, width: int) -> list[list[Any]] | None:
        """Return the tuples that a concatenation of `width` fields is compared with, or None."""
        elements = self.sets.get(operand) if isinstance(operand, str) else get_key(operand, "set")
        tuples = []
        for element in elements if isinstance(elements, list | tuple) else [operand]:
            parts = split_concatenation(get_key(get_key(element, "elem"), "val") or element)
            if parts is None or len(parts) != width:
                return None
            tuples.append(parts)
        return tuples

    def get_map_entries(self, data: Any) -> list[tuple[Any, Any]] | None:
        """Return the key-value pairs of a named or inline map, or None if they are unknown."""
        if isinstance(data, str):
            return self.maps.get(data)
        with suppress(ParseError):
            return convert_json(get_key(data, "set"), list[tuple[Any, Any]])
        return None


class Ruleset(tuple[tuple[Table, Chain], ...]):  # noqa: SLOT001
    """Every chain that can process IPv4 packets, each paired with its table."""

    tables: dict[tuple[str, str], Table]  # of all families, by family and name


class Rulesets(Observer):
    """Queries about the gateway's nftables rules."""

    @query
    def on_gateway(self) -> Query[Ruleset]:
        """Return the gateway's complete nftables ruleset, read in a single command."""
        result = yield self.command_on(
            require_gateway(self.cluster).name, "sudo -n nft -j list ruleset"
        )
        return parse_stdout(require_success(result), parse_ruleset)


def parse_ruleset(text: str) -> Ruleset:
    """Parse the output of `nft -j list ruleset`."""
    entries = as_json(_Document)(text).nftables
    if not any("metainfo" in entry for entry in entries):
        raise ParseError("no metainfo")
    tables: dict[tuple[str, str], Table] = defaultdict(Table)
    for entry in entries:
        if "chain" in entry:
            chain = convert_json(entry["chain"], Chain)
            table = tables[chain.family, chain.table]
            table.chains[chain.name], table.rules[chain.name] = chain, []
        elif "rule" in entry:
            rule = convert_json(entry["rule"], _Rule)
            if (rules := tables[rule.family, rule.table].rules.get(rule.chain)) is None:
                raise ParseError("a rule belongs to a chain that is not listed")
            rules.append(rule.expr)
        elif "set" in entry:
            nft_set = convert_json(entry["set"], _Set)
            tables[nft_set.family, nft_set.table].sets[f"@{nft_set.name}"] = nft_set.elem
        elif "map" in entry:
            nft_set = convert_json(entry["map"], _Set)
            pairs = convert_json(nft_set.elem, list[tuple[Any, Any]])
            tables[nft_set.family, nft_set.table].maps[f"@{nft_set.name}"] = pairs
    ipv4 = [table for (family, _), table in tables.items() if family in {"inet", "ip"}]
    ruleset = Ruleset((table, chain) for table in ipv4 for chain in table.chains.values())
    ruleset.tables = dict(tables)
    return ruleset


def list_statements(rule: Rule) -> list[tuple[str, Any]]:
    """Return the name and value of each statement in the rule, in order."""
    return [pair for statement in rule for pair in statement.items()]


def get_key(expression: Any, key: str) -> Any:
    """Return `expression[key]`, or None if it is not a dictionary or lacks the key."""
    return expression.get(key) if isinstance(expression, dict) else None


def get_field_name(expression: Any) -> str:
    """Return the packet field that an expression reads, or "" for a complex expression."""
    match expression:
        case {"payload": dict(payload)} if len(expression) == 1:
            protocol, name = str(payload.get("protocol")), str(payload.get("field"))
            return {"ip": name, "th": f"tcp {name}"}.get(protocol, f"{protocol} {name}")
        case {"meta": {"key": key}} if len(expression) == 1:
            return str(key)
        case {"ct": {"key": key}} if len(expression) == 1:
            return f"ct {key}"
        case {"fib": {"result": "type", "flags": ["daddr"] | "daddr"}} if len(expression) == 1:
            return "fib daddr type"
    return ""


def split_concatenation(expression: Any) -> list[Any] | None:
    """Return the parts of a concatenation, or None if the expression is not one."""
    parts = (
        expression.get("concat") if isinstance(expression, dict) and len(expression) == 1 else None
    )
    return parts if isinstance(parts, list) else None


def format_ruleset_hint(host: str) -> Diagnose:
    """Return a hint that says where the rules come from and how to list them on the host."""
    return Diagnose(
        "the role nat_gateway renders its own tables, but not those of iptables, such as `ip nat`; "
        f"on {host}: sudo nft list ruleset"
    )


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
    port: int  # Ceph's port, which is the source port in a reply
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
        (min(map(match_part, parts, element, strict=False)) for element in elements),
        default=MatchResult.NONE,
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
        "fib daddr type": ("unicast",),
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
