"""The gateway's nftables accept the packets between the nodes and Ceph, both ways (F1.c).

Finding the two accept rules is not enough: they may stand behind a jump, or another table drops.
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

# What a rule must look at to speak of a way, and not of any packet.
_PATH_FIELDS: Final = {"saddr", "daddr", "iifname", "iif", "oifname", "oif"}
_RATE_LIMIT_STATEMENTS: Final = {"ct count", "limit"}
# Nobody can say whether these conditions hold; a dynamic set may have a rate in it.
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
# Targets of iptables after which the next rule is asked.
_NON_TERMINAL_TARGETS: Final = frozenset(
    {"CLASSIFY", "CONNMARK", "CT", "DSCP", "LOG", "MARK", "NFLOG", "TCPMSS", "TOS", "TRACE", "TTL"}
)


class PacketVerdict(Enum):
    """What a chain, or one rule, does with a packet."""

    ACCEPTED = auto()
    DROPPED = auto()
    RETURNED = auto()
    """It goes back to the rule that called the chain, or to the chain's policy."""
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
    """Rules accept what each node sends into the Ceph network, and what comes back.

    What follows in the same connection must not be dropped either: a port looks open once its
    first packet and the answer to that have passed.
    """
    gateway, ceph = require_gateway(cluster), require_ceph(cluster)
    there = partial(Finding, where=gateway.name, hint=format_ruleset_hint(gateway.name))
    chains = [(table, chain) for table, chain in ruleset if chain.hook == "forward"]
    if not any(str(chain) == FORWARD_CHAIN for _, chain in chains):
        return (there(f"{gateway.name} has no forward chain {FORWARD_CHAIN}"),)
    found: dict[str, list[str]] = defaultdict(list)
    unknown: dict[str, list[str]] = defaultdict(list)
    for packet, way in _build_test_packets(cluster, ceph, find_lan_interface(interfaces, gateway)):
        for table, chain in chains:
            fate, by_rule = _PacketEvaluator(packet, table).evaluate_chain(chain)
            if fate is PacketVerdict.UNKNOWN:
                unknown[f"what {chain} does with Ceph's packets cannot be followed"].append(way)
            elif fate is PacketVerdict.DROPPED:
                found[f"{chain} drops Ceph's packets"].append(way)
            elif not by_rule and not packet.is_established and str(chain) == FORWARD_CHAIN:
                found[f"no rule of {chain} accepts Ceph's packets, only its policy"].append(way)
    return combine_findings(
        (there(seen, details=ways) for seen, ways in found.items()),
        (there(seen, details=ways) for seen, ways in unknown.items()),
    )


def _build_test_packets(
    cluster: Cluster, ceph: Ceph, lan_device: str
) -> Iterator[tuple[Packet, str]]:
    network, leg = require_ceph_network(cluster), ceph.gateway_interface
    for port, node in product(ceph.ports, cluster.nodes):
        mine, way = IPv4Network(node.address), f"from {node.name} to {network}, port {port}"
        yield Packet(mine, network, lan_device, leg, port), way
        yield (
            Packet(mine, network, lan_device, leg, port, is_established=True),
            f"{way}, once connected",
        )
        back = f"from {network}, port {port}, back to {node.name}"
        yield Packet(network, mine, leg, lan_device, port, is_reply=True), back


class _PacketEvaluator(NamedTuple):
    """A packet on its way through a table, so many jumps deep."""

    packet: Packet
    table: Table
    depth: int = 0

    def evaluate_chain(self, chain: Chain | None) -> tuple[PacketVerdict, bool]:
        """What becomes of the packet in that chain, and whether a rule decided it."""
        if chain is None or self.depth > len(self.table.chains):
            return PacketVerdict.UNKNOWN, True
        possible: set[PacketVerdict] = set()
        for rule in self.table.rules[chain.name]:
            held = min(
                (self._match_statement(*each) for each in list_statements(rule)),
                default=MatchResult.ALL,
            )
            fate = None if held is MatchResult.NONE else self._evaluate_rule(rule)
            if fate is None or self._should_skip_rule(rule, fate):
                continue
            if fate is PacketVerdict.UNKNOWN:
                possible |= {PacketVerdict.ACCEPTED, PacketVerdict.DROPPED}
            elif held is MatchResult.UNKNOWN:
                possible.add(fate)
            elif held is MatchResult.ALL or fate is PacketVerdict.DROPPED:
                if fate is PacketVerdict.RETURNED:
                    break
                return (fate if possible <= {fate} else PacketVerdict.UNKNOWN), True
            # Some are accepted; the others must be accepted further on.
        policy = PacketVerdict.ACCEPTED if chain.policy == "accept" else PacketVerdict.DROPPED
        last = policy if chain.hook else PacketVerdict.RETURNED
        return (
            (PacketVerdict.UNKNOWN, True)
            if possible - {last, PacketVerdict.RETURNED}
            else (last, False)
        )

    def _match_statement(self, name: str, value: Any) -> MatchResult:
        if name == "match":
            return evaluate_match(value, self.packet, self.table)
        unclear = name in _UNPREDICTABLE_STATEMENTS or (
            name == "xt" and get_key(value, "type") != "target"
        )
        return MatchResult.UNKNOWN if unclear else MatchResult.ALL

    def _should_skip_rule(self, rule: Rule, verdict: PacketVerdict) -> bool:
        names = {name for name, _ in list_statements(rule)}
        if verdict is PacketVerdict.DROPPED:
            # What is beyond a rate: no packet that is asked about.
            return bool(names & _RATE_LIMIT_STATEMENTS)
        if (
            not self.packet.is_reply
            or verdict is not PacketVerdict.ACCEPTED
            or names & {"jump", "goto"}
        ):
            return False
        # A rule for any address, such as `ct state established accept`, decides nothing for an
        # answer: whether the way back is open is asked of the rules that speak of it.
        conditions = [value for name, value in list_statements(rule) if name in {"match", "vmap"}]
        lefts = [get_key(each, "left") or get_key(each, "key") for each in conditions]
        parts = [part for left in lefts for part in split_concatenation(left) or [left]]
        return _PATH_FIELDS.isdisjoint(map(get_field_name, parts))

    def _evaluate_rule(self, rule: Rule) -> PacketVerdict | None:
        """What the rule does if it fits; None if it decides nothing."""
        for name, value in list_statements(rule):
            if name == "xt":
                target = str(get_key(value, "name"))
                if get_key(value, "type") == "target" and target not in _NON_TERMINAL_TARGETS:
                    return PacketVerdict.DROPPED if target == "REJECT" else PacketVerdict.UNKNOWN
            elif name in {"jump", "goto"}:
                inner = self.table.chains.get(str(get_key(value, "target")))
                fate, _ = self._replace(depth=self.depth + 1).evaluate_chain(inner)
                # After a jump it goes on with the next rule, after a goto it does not come back.
                return None if fate is PacketVerdict.RETURNED and name == "jump" else fate
            elif name not in _NON_TERMINAL_STATEMENTS:
                return (
                    self._evaluate_vmap(value)
                    if name == "vmap"
                    else _VERDICTS.get(name, PacketVerdict.UNKNOWN)
                )
        # Older nft tell neither name nor kind of what iptables made: it may be a target.
        return PacketVerdict.UNKNOWN if {"xt": None} in rule else None

    def _evaluate_vmap(self, vmap: Any) -> PacketVerdict | None:
        if (pairs := self.table.get_map_entries(get_key(vmap, "data"))) is None:
            return PacketVerdict.UNKNOWN
        for key, verdict in pairs:
            held = match_field(vmap.get("key"), key, self.packet, self.table)
            if not isinstance(verdict, dict) or held in {MatchResult.SOME, MatchResult.UNKNOWN}:
                return PacketVerdict.UNKNOWN
            if held is MatchResult.ALL:
                return self._evaluate_rule((verdict,))
        return None
