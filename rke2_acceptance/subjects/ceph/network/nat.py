"""Whose addresses the gateway's nftables change: only of what leaves by the WAN (gate F1.nat).

A rule alone does not tell: what binds it to the WAN may be the jump or the map that leads to it.
"""

from __future__ import annotations

from enum import IntEnum, auto
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from rke2_acceptance.asking.answers import excerpt, sure
from rke2_acceptance.asking.findings import Finding, Findings, decide
from rke2_acceptance.inventory.text import shown
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.subjects.ceph.network.nftables import (
    Chain,
    Rule,
    Ruleset,
    Table,
    concatenated,
    field_of,
    member,
    see_rules,
    statements,
)
from rke2_acceptance.subjects.ceph.site import ceph_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.subjects.ceph.network.routes import Paths

_UNTOLD: Final = "a target of iptables"
_OUT, _IN = {"oifname", "oif"}, {"iifname", "iif"}
# What changes addresses, and the fields that can bind it to the WAN.
_NAT: Final = {"masquerade": _OUT, "snat": _OUT, "dnat": _IN, "redirect": _IN, _UNTOLD: _OUT | _IN}


class _Bound(IntEnum):
    """In this order `max` says "any of them", and `min` "all of them"."""

    NO = auto()
    UNCLEAR = auto()
    YES = auto()


def nat_only_to_the_wan(ruleset: Ruleset, paths: Paths, cluster: Cluster) -> Findings:
    """Every rule that changes addresses is bound to the interface of the default route."""
    wan = _wan(paths, cluster)
    there = partial(Finding, where=paths.host, look=see_rules(paths.host))
    rules = [
        (
            f"rule {number} of {chain} ({kind})",
            kind,
            _Binding(_NAT[kind], wan, table).of(rule, chain),
        )
        for table, chain in ruleset
        for number, rule in enumerate(table.rules[chain.name], 1)
        for name, value in statements(rule)
        if (kind := _by_iptables(value, table, chain) if name == "xt" else name) in _NAT
    ]
    if not rules:
        return (there("no rule changes any address, so that nothing reaches the WAN"),)
    found, unknown = [], []
    for place, kind, bound in rules:
        if bound is _Bound.NO and kind != _UNTOLD:
            condition = f"{'oifname' if _NAT[kind] is _OUT else 'iifname'} {excerpt(wan)}"
            row = f"without {condition} it would hide the nodes from {cluster.network.ceph}"
            found.append(there(f"{place} is not bound to the WAN", rows=[row]))
        elif bound is not _Bound.YES:
            unknown.append(there(f"{place} cannot be followed"))
    return decide(found, unknown)


def _wan(paths: Paths, cluster: Cluster) -> str:
    table, network = sure(paths.table), cluster.network
    look = f"which interface is the WAN? On {paths.host}: ip -4 route"
    devices = {route.device for route in table if route.default and route.device}
    if len(devices) != 1:
        seen = f"{len(devices)} interfaces have a default route"
        raise Undecided(Finding(seen, where=paths.host, right="must be 1", look=look))
    (wan,) = devices
    led_to: set[object] = {route.network for route in table if route.device == wan}
    if wan == ceph_of(cluster).gateway_interface:
        led_to.add(network.ceph)
    if inside := ", ".join(str(n) for n in (network.node_lan, network.ceph) if n in led_to):
        # Bound to it, a rule would hide the nodes from the very networks it must leave alone.
        seen = f"the default route leaves by {shown(wan, 40)}, which leads to {inside}"
        raise Undecided(Finding(seen, where=paths.host, look=look))
    return wan


def _by_iptables(value: Any, table: Table, chain: Chain) -> str:
    """What a statement that iptables made does; older nft do not tell even its name."""
    name = str(member(value, "name"))
    if member(value, "type") == "match" or name in {"LOG", "MARK", "NFLOG", "TRACE"}:
        return ""
    if name == "NETMAP":
        return "dnat" if chain.hook in {"prerouting", "output"} else "snat"
    if name in {"MASQUERADE", "SNAT", "DNAT", "REDIRECT"}:
        return name.lower()
    return _UNTOLD if any(each.type == "nat" for each in table.chains.values()) else ""


class _Binding(NamedTuple):
    """Whether rules of a table hold only where one of these fields names the WAN."""

    fields: set[str]
    wan: str
    table: Table

    def of(self, rule: Rule, chain: Chain, seen: frozenset[Chain] = frozenset()) -> _Bound:
        """The rule is bound itself, or every rule that leads to it is."""
        own = max((self._by_match(each.get("match")) for each in rule), default=_Bound.NO)
        if own is _Bound.YES or chain.hook or chain in seen:
            return own
        callers = [
            max(by_key, self.of(calling, caller, seen | {chain}))
            for caller in self.table.chains.values()
            for calling in self.table.rules[caller.name]
            for by_key in self._calls(calling, chain)
        ]
        if callers and own is _Bound.UNCLEAR:
            callers.append(own)
        # What nothing leads to changes nothing.
        return min(callers, default=_Bound.YES)

    def _calls(self, rule: Rule, chain: Chain) -> Iterator[_Bound]:
        """For each way in which the rule leads to the chain: whether a map's key binds it."""
        for statement in rule:
            if _leads_to(statement, chain):
                yield _Bound.NO
            if isinstance(vmap := statement.get("vmap"), dict):
                pairs = self.table.pairs(vmap.get("data"))
                # A map of which nothing is known may lead there.
                keys = None if pairs is None else [k for k, to in pairs if _leads_to(to, chain)]
                if values := list(self.table.values(keys)):
                    yield self._is_wan(vmap.get("key"), values)

    def _by_match(self, match: Any) -> _Bound:
        if str(member(match, "op")) not in {"==", "in"}:
            return _Bound.NO
        left, right = match.get("left"), match.get("right")
        if (parts := concatenated(left)) is None:
            return self._is_wan(left, list(self.table.values(right)))
        elements = self.table.rows(right, len(parts)) or [[None] * len(parts)]
        return max(map(self._is_wan, parts, zip(*elements, strict=True)), default=_Bound.NO)

    def _is_wan(self, left: Any, values: Sequence[Any]) -> _Bound:
        if field_of(left) not in self.fields:
            return _Bound.NO
        if not all(isinstance(each, str) for each in values):
            return _Bound.UNCLEAR
        return _Bound.YES if set(values) == {self.wan} else _Bound.NO


def _leads_to(verdict: Any, chain: Chain) -> bool:
    return any(member(member(verdict, how), "target") == chain.name for how in ("jump", "goto"))
