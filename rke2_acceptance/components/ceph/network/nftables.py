"""The gateway's nftables, as `nft -j list ruleset` tells them: chains, rules, contents of sets."""

from __future__ import annotations

from collections import defaultdict
from contextlib import suppress
from typing import TYPE_CHECKING, Any, TypeAlias

from rke2_acceptance.components.ceph.inventory_keys import require_gateway
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import ParseError, parse_stdout, require_success

if TYPE_CHECKING:
    from collections.abc import Iterator

Rule: TypeAlias = tuple[dict[str, Any], ...]
"""Statements as nft writes them (`match`, `accept`, `jump`, …)."""


class _InTable(JsonModel, frozen=True):
    family: str
    table: str


class Chain(_InTable, frozen=True):
    """A chain; one that only rules call has neither type (`filter`, `nat`, `route`) nor hook."""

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
    """Chains and their rules by the chain's name, sets and maps by `@name`."""

    def __init__(self) -> None:
        self.chains: dict[str, Chain] = {}
        self.rules: dict[str, list[Rule]] = {}
        self.sets: dict[str, tuple[Any, ...]] = {}
        self.maps: dict[str, list[tuple[Any, Any]]] = {}

    def expand_values(self, operand: Any) -> Iterator[Any]:
        """The single values of a match's right side: texts, ranges as pairs; None if unclear."""
        match operand:
            case str() if operand.startswith("@"):
                # A set has no sets in it.
                yield from Table().expand_values(self.sets.get(operand))
            case str() | int() if not isinstance(operand, bool):
                yield str(operand)
            case [*elements]:
                yield from (value for each in elements for value in self.expand_values(each))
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
        """The elements that so many fields together are compared with; None if that is unclear."""
        elements = self.sets.get(operand) if isinstance(operand, str) else get_key(operand, "set")
        found = []
        for each in elements if isinstance(elements, list | tuple) else [operand]:
            parts = split_concatenation(get_key(get_key(each, "elem"), "val") or each)
            if parts is None or len(parts) != width:
                return None
            found.append(parts)
        return found

    def get_map_entries(self, data: Any) -> list[tuple[Any, Any]] | None:
        """What a map gives for what, also one that stands in the rule itself; None if unclear."""
        if isinstance(data, str):
            return self.maps.get(data)
        with suppress(ParseError):
            return convert_json(get_key(data, "set"), list[tuple[Any, Any]])
        return None


class Ruleset(tuple[tuple[Table, Chain], ...]):  # noqa: SLOT001
    """Every chain that packets of IPv4 may meet, with its table."""

    tables: dict[tuple[str, str], Table]  # of all families, by family and name


class Rulesets(Observer):
    """The gateway's nftables."""

    @query
    def on_gateway(self) -> Query[Ruleset]:
        """All tables at one moment."""
        answer = yield self.command_on(
            require_gateway(self.cluster).name, "sudo -n nft -j list ruleset"
        )
        return parse_stdout(require_success(answer), parse_ruleset)


def parse_ruleset(text: str) -> Ruleset:
    """`nft -j list ruleset`."""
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
                raise ParseError("a rule of a chain that is not listed")
            rules.append(rule.expr)
        elif "set" in entry:
            held = convert_json(entry["set"], _Set)
            tables[held.family, held.table].sets[f"@{held.name}"] = held.elem
        elif "map" in entry:
            held = convert_json(entry["map"], _Set)
            pairs = convert_json(held.elem, list[tuple[Any, Any]])
            tables[held.family, held.table].maps[f"@{held.name}"] = pairs
    ipv4 = [table for (family, _), table in tables.items() if family in {"inet", "ip"}]
    ruleset = Ruleset((table, chain) for table in ipv4 for chain in table.chains.values())
    ruleset.tables = dict(tables)
    return ruleset


def list_statements(rule: Rule) -> list[tuple[str, Any]]:
    """Name and value of each, in their order."""
    return [pair for statement in rule for pair in statement.items()]


def get_key(expression: Any, key: str) -> Any:
    """That part of an expression; None if it has none."""
    return expression.get(key) if isinstance(expression, dict) else None


def get_field_name(expression: Any) -> str:
    """The field that an expression looks at; empty for what is more complicated."""
    match expression:
        case {"payload": dict(payload)} if len(expression) == 1:
            protocol, name = str(payload.get("protocol")), str(payload.get("field"))
            return {"ip": name, "th": f"tcp {name}"}.get(protocol, f"{protocol} {name}")
        case {"meta": {"key": key}} if len(expression) == 1:
            return str(key)
        case {"ct": {"key": key}} if len(expression) == 1:
            return f"ct {key}"
    return ""


def split_concatenation(expression: Any) -> list[Any] | None:
    """The fields that are looked at together; None if it is one."""
    parts = (
        expression.get("concat") if isinstance(expression, dict) and len(expression) == 1 else None
    )
    return parts if isinstance(parts, list) else None


def format_ruleset_hint(host: str) -> str:
    """Where an operator reads them."""
    return f"the role nat_gateway renders the rules; on {host}: sudo nft list ruleset"
