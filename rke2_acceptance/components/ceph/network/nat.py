"""Check that the gateway's nftables apply NAT only to WAN traffic (gate F1.nat).

A rule cannot be checked in isolation, because the jump or map that leads to it may be what limits
it to the WAN.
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
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, combine_findings
from rke2_acceptance.queries.results import excerpt, require_known

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rke2_acceptance.components.ceph.network.routes import HostRoutes
    from rke2_acceptance.inventory.cluster import Cluster

_UNKNOWN_IPTABLES_TARGET: Final = "an iptables target"
_OUTPUT_INTERFACE_FIELDS, _INPUT_INTERFACE_FIELDS = {"oifname", "oif"}, {"iifname", "iif"}
# Each kind of NAT statement, with the fields that can limit it to the WAN.
_NAT_INTERFACE_FIELDS: Final = {
    "masquerade": _OUTPUT_INTERFACE_FIELDS,
    "snat": _OUTPUT_INTERFACE_FIELDS,
    "dnat": _INPUT_INTERFACE_FIELDS,
    "redirect": _INPUT_INTERFACE_FIELDS,
    _UNKNOWN_IPTABLES_TARGET: _OUTPUT_INTERFACE_FIELDS | _INPUT_INTERFACE_FIELDS,
}


class _WanOnly(IntEnum):
    """Whether a rule is limited to the WAN, ordered so that `max` is "any" and `min` "all"."""

    NO = auto()
    UNCLEAR = auto()
    YES = auto()


def check_nat_limited_to_wan(
    ruleset: Ruleset, host_routes: HostRoutes, cluster: Cluster
) -> Findings:
    """Return a finding for each NAT rule that is not limited to the WAN interface.

    The WAN interface is the one with the default route. Having no NAT rule at all is a finding too.
    """
    wan = _find_wan_interface(host_routes, cluster)
    make_finding = partial(
        Finding, where=host_routes.host, hint=format_ruleset_hint(host_routes.host)
    )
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
        return (make_finding("there is no NAT rule, so the nodes cannot reach the WAN"),)
    findings, unknown = [], []
    for location, kind, wan_only in rules:
        if wan_only is _WanOnly.NO and kind != _UNKNOWN_IPTABLES_TARGET:
            is_outbound = _NAT_INTERFACE_FIELDS[kind] is _OUTPUT_INTERFACE_FIELDS
            condition = f"{'oifname' if is_outbound else 'iifname'} {excerpt(wan)}"
            detail = f"without {condition} it would hide the nodes from {cluster.network.ceph}"
            findings.append(make_finding(f"{location} is not limited to the WAN", details=[detail]))
        elif wan_only is not _WanOnly.YES:
            unknown.append(make_finding(f"{location} cannot be analyzed"))
    return combine_findings(findings, unknown)


def _find_wan_interface(host_routes: HostRoutes, cluster: Cluster) -> str:
    """Return the interface with the default route, which must not lead to the nodes or Ceph."""
    table, network = require_known(host_routes.table), cluster.network
    hint = Diagnose(f"which interface is the WAN? On {host_routes.host}: ip -4 route")
    devices = {route.device for route in table if route.is_default and route.device}
    if len(devices) != 1:
        message = f"{len(devices)} interfaces have a default route"
        raise InconclusiveError(
            Finding(message, where=host_routes.host, expected="must be 1", hint=hint)
        )
    (wan,) = devices
    wan_networks: set[object] = {route.network for route in table if route.device == wan}
    if wan == require_ceph(cluster).gateway_interface:
        wan_networks.add(network.ceph)
    if internal := ", ".join(
        str(subnet) for subnet in (network.node_lan, network.ceph) if subnet in wan_networks
    ):
        # NAT on this interface would hide the nodes from networks that must see their addresses.
        message = f"the default route uses {sanitize(wan, 40)}, which leads to {internal}"
        raise InconclusiveError(Finding(message, where=host_routes.host, hint=hint))
    return wan


def _classify_iptables_statement(value: Any, table: Table, chain: Chain) -> str:
    """Return the kind of NAT that an iptables statement performs, or "" for none.

    Older nft versions do not even report the name of the statement.
    """
    name = str(get_key(value, "name"))
    if get_key(value, "type") == "match" or name in {"LOG", "MARK", "NFLOG", "TRACE"}:
        return ""
    if name == "NETMAP":
        return "dnat" if chain.hook in {"prerouting", "output"} else "snat"
    if name in {"MASQUERADE", "SNAT", "DNAT", "REDIRECT"}:
        return name.lower()
    return (
        _UNKNOWN_IPTABLES_TARGET
        if any(other_chain.type == "nat" for other_chain in table.chains.values())
        else ""
    )


class _WanRuleAnalyzer(NamedTuple):
    """An analysis of whether a table's rules match only if one of `fields` names the WAN."""

    fields: set[str]
    wan: str
    table: Table

    def classify_rule(
        self, rule: Rule, chain: Chain, visited: frozenset[Chain] = frozenset()
    ) -> _WanOnly:
        """Return whether the rule, or every rule that leads to it, is limited to the WAN."""
        direct = max(
            (self._classify_match(statement.get("match")) for statement in rule),
            default=_WanOnly.NO,
        )
        if direct is _WanOnly.YES or chain.hook or chain in visited:
            return direct
        callers = [
            max(by_key, self.classify_rule(calling_rule, caller, visited | {chain}))
            for caller in self.table.chains.values()
            for calling_rule in self.table.rules[caller.name]
            for by_key in self._classify_jumps(calling_rule, chain)
        ]
        if callers and direct is _WanOnly.UNCLEAR:
            callers.append(direct)
        # A chain that no rule jumps to cannot translate any address.
        return min(callers, default=_WanOnly.YES)

    def _classify_jumps(self, rule: Rule, chain: Chain) -> Iterator[_WanOnly]:
        """Yield, for each jump from the rule to the chain, whether it is limited to the WAN."""
        for statement in rule:
            if _jumps_to(statement, chain):
                yield _WanOnly.NO
            if isinstance(vmap := statement.get("vmap"), dict):
                pairs = self.table.get_map_entries(vmap.get("data"))
                # A map with unknown entries may jump to the chain.
                keys = (
                    None
                    if pairs is None
                    else [key for key, verdict in pairs if _jumps_to(verdict, chain)]
                )
                if values := list(self.table.expand_values(keys)):
                    yield self._classify_comparison(vmap.get("key"), values)

    def _classify_match(self, match: Any) -> _WanOnly:
        """Return whether a `match` statement limits its rule to the WAN."""
        if str(get_key(match, "op")) not in {"==", "in"}:
            return _WanOnly.NO
        expression, operand = match.get("left"), match.get("right")
        if (parts := split_concatenation(expression)) is None:
            return self._classify_comparison(expression, list(self.table.expand_values(operand)))
        elements = self.table.expand_tuples(operand, len(parts)) or [[None] * len(parts)]
        return max(
            map(self._classify_comparison, parts, zip(*elements, strict=True)), default=_WanOnly.NO
        )

    def _classify_comparison(self, expression: Any, values: Sequence[Any]) -> _WanOnly:
        """Return whether the expression is an interface field compared only with the WAN."""
        if get_field_name(expression) not in self.fields:
            return _WanOnly.NO
        if not all(isinstance(value, str) for value in values):
            return _WanOnly.UNCLEAR
        return _WanOnly.YES if set(values) == {self.wan} else _WanOnly.NO


def _jumps_to(verdict: Any, chain: Chain) -> bool:
    """Return whether the verdict is a `jump` or `goto` to the chain."""
    return any(
        get_key(get_key(verdict, keyword), "target") == chain.name for keyword in ("jump", "goto")
    )
