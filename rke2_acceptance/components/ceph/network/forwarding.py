"""Check that the gateway's nftables accept traffic between the nodes and Ceph both ways (F1.c).

Finding the two accept rules is not enough: they may be behind a jump, or another table may drop the
packets.
"""

from __future__ import annotations

from collections import defaultdict
from enum import Enum, auto
from functools import partial
from ipaddress import IPv4Network
from itertools import product
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from rke2_acceptance.components.ceph.inventory_keys import (
    require_ceph,
    require_ceph_network,
    require_gateway,
    require_ipv4_address,
)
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
from rke2_acceptance.components.ceph.network.nftables_matches import (
    MatchResult,
    Packet,
    evaluate_match,
    match_field,
)
from rke2_acceptance.components.ceph.network.routes import Interface, find_lan_interface
from rke2_acceptance.queries.findings import Finding, Findings, combine_findings

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rke2_acceptance.inventory.cluster import Ceph, Cluster

FORWARD_CHAIN: Final = "inet wetopi_filter forward"
"""The chain that the role nat_gateway renders (runbook, F1 gate c)."""

# A rule must match on one of these fields to apply to a specific path rather than to any packet.
_PATH_FIELDS: Final = {"saddr", "daddr", "iifname", "iif", "oifname", "oif"}
_RATE_LIMIT_STATEMENTS: Final = {"ct count", "limit"}
# The result of these statements cannot be predicted. A dynamic set may contain a rate limit.
_UNPREDICTABLE_STATEMENTS: Final = {"map", "quota", "set", *_RATE_LIMIT_STATEMENTS}
_NON_TERMINAL_STATEMENTS: Final = frozenset(
    {
        "comment",
        "counter",
        "ct helper",
        "flow",
        "log",
        "mangle",
        "match",
        "notrack",
        *_UNPREDICTABLE_STATEMENTS,
    }
)
# After these iptables targets, evaluation continues with the next rule.
_NON_TERMINAL_TARGETS: Final = frozenset(
    {"CLASSIFY", "CONNMARK", "CT", "DSCP", "LOG", "MARK", "NFLOG", "TCPMSS", "TOS", "TRACE", "TTL"}
)


class PacketVerdict(Enum):
    """What a chain, or one rule, does with a packet."""

    ACCEPTED = auto()
    DROPPED = auto()
    RETURNED = auto()
    """The packet returns to the rule that called the chain, or to the chain's policy."""
    UNKNOWN = auto()


_VERDICTS: Final = {
    "accept": PacketVerdict.ACCEPTED,
    "drop": PacketVerdict.DROPPED,
    "reject": PacketVerdict.DROPPED,
    "return": PacketVerdict.RETURNED,
    "continue": None,
}


def check_ceph_traffic_forwarded(
    ruleset: Ruleset, interfaces: Sequence[Interface], cluster: Cluster
) -> Findings:
    """Return findings unless rules accept each node's traffic to Ceph, and the replies.

    Later packets of the same connection must not be dropped either, because a port already looks
    open once the first packet and its reply have passed.
    """
    gateway, ceph = require_gateway(cluster), require_ceph(cluster)
    make_finding = partial(Finding, where=gateway.name, hint=format_ruleset_hint(gateway.name))
    chains = [(table, chain) for table, chain in ruleset if chain.hook == "forward"]
    if not any(str(chain) == FORWARD_CHAIN for _, chain in chains):
        return (make_finding(f"{gateway.name} has no forward chain {FORWARD_CHAIN}"),)
    failures: dict[str, list[str]] = defaultdict(list)
    unknown: dict[str, list[str]] = defaultdict(list)
    for packet, description in _build_test_packets(
        cluster, ceph, find_lan_interface(interfaces, gateway)
    ):
        for table, chain in chains:
            verdict, by_rule = _PacketEvaluator(packet, table).evaluate_chain(chain)
            if verdict is PacketVerdict.UNKNOWN:
                unknown[f"cannot determine what {chain} does with Ceph's packets"].append(
                    description
                )
            elif verdict is PacketVerdict.DROPPED:
                failures[f"{chain} drops Ceph's packets"].append(description)
            elif not by_rule and not packet.is_established and str(chain) == FORWARD_CHAIN:
                failures[f"no rule of {chain} accepts Ceph's packets, only its policy"].append(
                    description
                )
    return combine_findings(
        (make_finding(message, details=descriptions) for message, descriptions in failures.items()),
        (make_finding(message, details=descriptions) for message, descriptions in unknown.items()),
    )


def _build_test_packets(
    cluster: Cluster, ceph: Ceph, lan_device: str
) -> Iterator[tuple[Packet, str]]:
    """Yield the first, later and reply packets for each node and port, with a description."""
    network, ceph_device = require_ceph_network(cluster), ceph.gateway_interface
    for port, node in product(ceph.ports, cluster.nodes):
        node_network, description = (
            IPv4Network(require_ipv4_address(node, cluster)),
            f"from {node.name} to {network}, port {port}",
        )
        yield Packet(node_network, network, lan_device, ceph_device, port), description
        yield (
            Packet(node_network, network, lan_device, ceph_device, port, is_established=True),
            f"{description}, once connected",
        )
        reply_description = f"from {network}, port {port}, back to {node.name}"
        yield (
            Packet(network, node_network, ceph_device, lan_device, port, is_reply=True),
            reply_description,
        )


class _PacketEvaluator(NamedTuple):
    """A simulation of one packet passing through a table. `depth` counts the nested jumps."""

    packet: Packet
    table: Table
    depth: int = 0

    def evaluate_chain(self, chain: Chain | None) -> tuple[PacketVerdict, bool]:
        """Return the chain's verdict on the packet, and whether a rule decided it."""
        if chain is None or self.depth > len(self.table.chains):
            return PacketVerdict.UNKNOWN, True
        possible: set[PacketVerdict] = set()
        for rule in self.table.rules[chain.name]:
            matched = min(
                (self._match_statement(*statement) for statement in list_statements(rule)),
                default=MatchResult.ALL,
            )
            verdict = None if matched is MatchResult.NONE else self._evaluate_rule(rule)
            if verdict is None or self._should_skip_rule(rule, verdict):
                continue
            if verdict is PacketVerdict.UNKNOWN:
                possible |= {PacketVerdict.ACCEPTED, PacketVerdict.DROPPED}
            elif matched is MatchResult.UNKNOWN:
                possible.add(verdict)
            elif matched is MatchResult.ALL or verdict is PacketVerdict.DROPPED:
                if verdict is PacketVerdict.RETURNED:
                    break
                return (verdict if possible <= {verdict} else PacketVerdict.UNKNOWN), True
            # Otherwise only some packets are accepted, and a later rule must accept the rest.
        policy = PacketVerdict.ACCEPTED if chain.policy == "accept" else PacketVerdict.DROPPED
        default_verdict = policy if chain.hook else PacketVerdict.RETURNED
        return (
            (PacketVerdict.UNKNOWN, True)
            if possible - {default_verdict, PacketVerdict.RETURNED}
            else (default_verdict, False)
        )

    def _match_statement(self, name: str, value: Any) -> MatchResult:
        """Return whether one statement of a rule matches the packet."""
        if name == "match":
            return evaluate_match(value, self.packet, self.table)
        unclear = name in _UNPREDICTABLE_STATEMENTS or (
            name == "xt" and get_key(value, "type") != "target"
        )
        return MatchResult.UNKNOWN if unclear else MatchResult.ALL

    def _should_skip_rule(self, rule: Rule, verdict: PacketVerdict) -> bool:
        """Return whether the rule is a rate-limit drop or a catch-all accept of replies."""
        names = {name for name, _ in list_statements(rule)}
        if verdict is PacketVerdict.DROPPED:
            # The packets under test are assumed to stay within any rate limit.
            return bool(names & _RATE_LIMIT_STATEMENTS)
        if (
            not self.packet.is_reply
            or verdict is not PacketVerdict.ACCEPTED
            or names & {"jump", "goto"}
        ):
            return False
        # A rule for any address, such as `ct state established accept`, does not count for a reply.
        # The return path must be opened by a rule that names an address or an interface.
        conditions = [value for name, value in list_statements(rule) if name in {"match", "vmap"}]
        expressions = [
            get_key(condition, "left") or get_key(condition, "key") for condition in conditions
        ]
        parts = [
            part
            for expression in expressions
            for part in split_concatenation(expression) or [expression]
        ]
        return _PATH_FIELDS.isdisjoint(map(get_field_name, parts))

    def _evaluate_rule(self, rule: Rule) -> PacketVerdict | None:
        """Return the rule's verdict, assuming that it matches, or None if it has none."""
        for name, value in list_statements(rule):
            if name == "xt":
                target = str(get_key(value, "name"))
                if get_key(value, "type") == "target" and target not in _NON_TERMINAL_TARGETS:
                    return PacketVerdict.DROPPED if target == "REJECT" else PacketVerdict.UNKNOWN
            elif name in {"jump", "goto"}:
                target_chain = self.table.chains.get(str(get_key(value, "target")))
                verdict, _ = self._replace(depth=self.depth + 1).evaluate_chain(target_chain)
                # Evaluation continues with the next rule after a jump, but not after a goto.
                return None if verdict is PacketVerdict.RETURNED and name == "jump" else verdict
            elif name not in _NON_TERMINAL_STATEMENTS:
                return (
                    self._evaluate_vmap(value)
                    if name == "vmap"
                    else _VERDICTS.get(name, PacketVerdict.UNKNOWN)
                )
        # Older nft versions omit the name and type of an iptables statement. It may be a target.
        return PacketVerdict.UNKNOWN if {"xt": None} in rule else None

    def _evaluate_vmap(self, vmap: Any) -> PacketVerdict | None:
        """Return the verdict that a verdict map gives the packet, or None if it gives none."""
        if (pairs := self.table.get_map_entries(get_key(vmap, "data"))) is None:
            return PacketVerdict.UNKNOWN
        for key, verdict in pairs:
            matched = match_field(vmap.get("key"), key, self.packet, self.table)
            if not isinstance(verdict, dict) or matched in {MatchResult.SOME, MatchResult.UNKNOWN}:
                return PacketVerdict.UNKNOWN
            if matched is MatchResult.ALL:
                return self._evaluate_rule((verdict,))
        return None
