"""Whose addresses the gateway's nftables change: only of what leaves by the WAN (gate F1.nat).

A rule alone does not tell: what binds it to the WAN may be the jump or the map that leads to it.
"""

from __future__ import annotations

from enum import IntEnum, auto
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from rke2_acceptance.components.ceph.inventory_keys import require_ceph
from rke2_acceptance.components.ceph.network.nftables import (
    Chain,
    Rule,
    Ruleset,
    Table,
    format_ruleset_hint,
    get_field_name,
    get_key,
    list_statements,
    split_concatenation,
)
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings, combine_findings
from rke2_acceptance.queries.results import excerpt, require_known

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rke2_acceptance.components.ceph.network.routes import HostRoutes
    from rke2_acceptance.inventory.cluster import Cluster

_UNKNOWN_IPTABLES_TARGET: Final = "a target of iptables"
_OUTPUT_INTERFACE_FIELDS, _INPUT_INTERFACE_FIELDS = {"oifname", "oif"}, {"iifname", "iif"}
# What changes addresses, and the fields that can bind it to the WAN.
_NAT_INTERFACE_FIELDS: Final = {
    "masquerade": _OUTPUT_INTERFACE_FIELDS,
    "snat": _OUTPUT_INTERFACE_FIELDS,
    "dnat": _INPUT_INTERFACE_FIELDS,
    "redirect": _INPUT_INTERFACE_FIELDS,
    _UNKNOWN_IPTABLES_TARGET: _OUTPUT_INTERFACE_FIELDS | _INPUT_INTERFACE_FIELDS,
}


class _WanOnly(IntEnum):
    """In this order `max` says "any of them", and `min` "all of them"."""

    NO = auto()
    UNCLEAR = auto()
    YES = auto()


def check_nat_limited_to_wan(
    ruleset: Ruleset, host_routes: HostRoutes, cluster: Cluster
) -> Findings:
    """Every rule that changes addresses is bound to the interface of the default route."""
    wan = _find_wan_interface(host_routes, cluster)
    there = partial(Finding, where=host_routes.host, hint=format_ruleset_hint(host_routes.host))
    rules = [
        (
            f"rule {number} of {chain} ({kind})",
            kind,
            _WanRuleAnalyzer(_NAT_INTERFACE_FIELDS[kind], wan, table).classify_rule(rule, chain),
        )
        for table, chain in ruleset
        for number, rule in enumerate(table.rules[chain.name], 1)
        for name, value in list_statements(rule)
        if (kind := _classify_iptables_statement(value, table, chain) if name == "xt" else name)
        in _NAT_INTERFACE_FIELDS
    ]
    if not rules:
        return (there("no rule changes any address, so that nothing reaches the WAN"),)
    found, unknown = [], []
    for place, kind, bound in rules:
        if bound is _WanOnly.NO and kind != _UNKNOWN_IPTABLES_TARGET:
            condition = f"{'oifname' if _NAT_INTERFACE_FIELDS[kind] is _OUTPUT_INTERFACE_FIELDS else 'iifname'} {excerpt(wan)}"
            row = f"without {condition} it would hide the nodes from {cluster.network.ceph}"
            found.append(there(f"{place} is not bound to the WAN", details=[row]))
        elif bound is not _WanOnly.YES:
            unknown.append(there(f"{place} cannot be followed"))
    return combine_findings(found, unknown)


def _find_wan_interface(host_routes: HostRoutes, cluster: Cluster) -> str:
    table, network = require_known(host_routes.table), cluster.network
    look = f"which interface is the WAN? On {host_routes.host}: ip -4 route"
    devices = {route.device for route in table if route.is_default and route.device}
    if len(devices) != 1:
        seen = f"{len(devices)} interfaces have a default route"
        raise InconclusiveError(
            Finding(seen, where=host_routes.host, expected="must be 1", hint=look)
        )
    (wan,) = devices
    led_to: set[object] = {route.network for route in table if route.device == wan}
    if wan == require_ceph(cluster).gateway_interface:
        led_to.add(network.ceph)
    if inside := ", ".join(str(n) for n in (network.node_lan, network.ceph) if n in led_to):
        # Bound to it, a rule would hide the nodes from the very networks it must leave alone.
        seen = f"the default route leaves by {sanitize(wan, 40)}, which leads to {inside}"
        raise InconclusiveError(Finding(seen, where=host_routes.host, hint=look))
    return wan


def _classify_iptables_statement(value: Any, table: Table, chain: Chain) -> str:
    """What a statement that iptables made does; older nft do not tell even its name."""
    name = str(get_key(value, "name"))
    if get_key(value, "type") == "match" or name in {"LOG", "MARK", "NFLOG", "TRACE"}:
        return ""
    if name == "NETMAP":
        return "dnat" if chain.hook in {"prerouting", "output"} else "snat"
    if name in {"MASQUERADE", "SNAT", "DNAT", "REDIRECT"}:
        return name.lower()
    return (
        _UNKNOWN_IPTABLES_TARGET
        if any(each.type == "nat" for each in table.chains.values())
        else ""
    )


class _WanRuleAnalyzer(NamedTuple):
    """Whether rules of a table hold only where one of these fields names the WAN."""

    fields: set[str]
    wan: str
    table: Table

    def classify_rule(
        self, rule: Rule, chain: Chain, visited: frozenset[Chain] = frozenset()
    ) -> _WanOnly:
        """The rule is bound itself, or every rule that leads to it is."""
        own = max((self._classify_match(each.get("match")) for each in rule), default=_WanOnly.NO)
        if own is _WanOnly.YES or chain.hook or chain in visited:
            return own
        callers = [
            max(by_key, self.classify_rule(calling, caller, visited | {chain}))
            for caller in self.table.chains.values()
            for calling in self.table.rules[caller.name]
            for by_key in self._classify_jumps(calling, chain)
        ]
        if callers and own is _WanOnly.UNCLEAR:
            callers.append(own)
        # What nothing leads to changes nothing.
        return min(callers, default=_WanOnly.YES)

    def _classify_jumps(self, rule: Rule, chain: Chain) -> Iterator[_WanOnly]:
        """For each way in which the rule leads to the chain: whether a map's key binds it."""
        for statement in rule:
            if _jumps_to(statement, chain):
                yield _WanOnly.NO
            if isinstance(vmap := statement.get("vmap"), dict):
                pairs = self.table.get_map_entries(vmap.get("data"))
                # A map of which nothing is known may lead there.
                keys = None if pairs is None else [k for k, to in pairs if _jumps_to(to, chain)]
                if values := list(self.table.expand_values(keys)):
                    yield self._classify_comparison(vmap.get("key"), values)

    def _classify_match(self, match: Any) -> _WanOnly:
        if str(get_key(match, "op")) not in {"==", "in"}:
            return _WanOnly.NO
        left, right = match.get("left"), match.get("right")
        if (parts := split_concatenation(left)) is None:
            return self._classify_comparison(left, list(self.table.expand_values(right)))
        elements = self.table.expand_tuples(right, len(parts)) or [[None] * len(parts)]
        return max(
            map(self._classify_comparison, parts, zip(*elements, strict=True)), default=_WanOnly.NO
        )

    def _classify_comparison(self, expression: Any, values: Sequence[Any]) -> _WanOnly:
        if get_field_name(expression) not in self.fields:
            return _WanOnly.NO
        if not all(isinstance(each, str) for each in values):
            return _WanOnly.UNCLEAR
        return _WanOnly.YES if set(values) == {self.wan} else _WanOnly.NO


def _jumps_to(verdict: Any, chain: Chain) -> bool:
    return any(get_key(get_key(verdict, how), "target") == chain.name for how in ("jump", "goto"))
