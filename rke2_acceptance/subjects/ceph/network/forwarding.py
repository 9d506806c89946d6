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

from rke2_acceptance.asking.findings import Finding, Findings, decide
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
from rke2_acceptance.subjects.ceph.network.nftables_matches import Fits, Packet, field_fits, fits
from rke2_acceptance.subjects.ceph.network.routes import Interface, lan_interface
from rke2_acceptance.subjects.ceph.site import ceph_network, ceph_of, gateway_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rke2_acceptance.inventory.cluster import Ceph, Cluster

FILTER: Final = "inet wetopi_filter forward"
"""The chain that the role nat_gateway renders (runbook, F1 gate c)."""

# What a rule must look at to speak of a way, and not of any packet.
_OF_A_WAY: Final = {"saddr", "daddr", "iifname", "iif", "oifname", "oif"}
_RATES: Final = {"ct count", "limit"}
# Nobody can say whether these conditions hold; a dynamic set may have a rate in it.
_UNCLEAR: Final = {"map", "quota", "set", *_RATES}
_DECIDES_NOTHING: Final = frozenset(
    {"comment", "counter", "ct helper", "flow", "log", "mangle", "match", "notrack", *_UNCLEAR}
)
# Targets of iptables after which the next rule is asked.
_IGNORED_TARGETS: Final = frozenset(
    {"CLASSIFY", "CONNMARK", "CT", "DSCP", "LOG", "MARK", "NFLOG", "TCPMSS", "TOS", "TRACE", "TTL"}
)


class Fate(Enum):
    """What a chain, or one rule, does with a packet."""

    ACCEPTED = auto()
    DROPPED = auto()
    LEFT = auto()
    """It goes back to the rule that called the chain, or to the chain's policy."""
    UNKNOWN = auto()


_VERDICTS: Final = {
    "accept": Fate.ACCEPTED,
    "drop": Fate.DROPPED,
    "reject": Fate.DROPPED,
    "return": Fate.LEFT,
    "continue": None,
}


def accepts_both_ways(
    ruleset: Ruleset, interfaces: Sequence[Interface], cluster: Cluster
) -> Findings:
    """Rules accept what each node sends into the Ceph network, and what comes back.

    What follows in the same connection must not be dropped either: a port looks open once its
    first packet and the answer to that have passed.
    """
    gateway, ceph = gateway_of(cluster), ceph_of(cluster)
    there = partial(Finding, where=gateway.name, look=see_rules(gateway.name))
    chains = [(table, chain) for table, chain in ruleset if chain.hook == "forward"]
    if not any(str(chain) == FILTER for _, chain in chains):
        return (there(f"{gateway.name} has no forward chain {FILTER}"),)
    found: dict[str, list[str]] = defaultdict(list)
    unknown: dict[str, list[str]] = defaultdict(list)
    for packet, way in _packets(cluster, ceph, lan_interface(interfaces, gateway)):
        for table, chain in chains:
            fate, by_rule = _Passage(packet, table).follow(chain)
            if fate is Fate.UNKNOWN:
                unknown[f"what {chain} does with Ceph's packets cannot be followed"].append(way)
            elif fate is Fate.DROPPED:
                found[f"{chain} drops Ceph's packets"].append(way)
            elif not by_rule and not packet.later and str(chain) == FILTER:
                found[f"no rule of {chain} accepts Ceph's packets, only its policy"].append(way)
    return decide(
        (there(seen, rows=ways) for seen, ways in found.items()),
        (there(seen, rows=ways) for seen, ways in unknown.items()),
    )


def _packets(cluster: Cluster, ceph: Ceph, lan: str) -> Iterator[tuple[Packet, str]]:
    network, leg = ceph_network(cluster), ceph.gateway_interface
    for port, node in product(ceph.ports, cluster.nodes):
        mine, way = IPv4Network(node.address), f"from {node.name} to {network}, port {port}"
        yield Packet(mine, network, lan, leg, port), way
        yield Packet(mine, network, lan, leg, port, later=True), f"{way}, once connected"
        back = f"from {network}, port {port}, back to {node.name}"
        yield Packet(network, mine, leg, lan, port, answer=True), back


class _Passage(NamedTuple):
    """A packet on its way through a table, so many jumps deep."""

    packet: Packet
    table: Table
    depth: int = 0

    def follow(self, chain: Chain | None) -> tuple[Fate, bool]:
        """What becomes of the packet in that chain, and whether a rule decided it."""
        if chain is None or self.depth > len(self.table.chains):
            return Fate.UNKNOWN, True
        possible: set[Fate] = set()
        for rule in self.table.rules[chain.name]:
            held = min((self._holds(*each) for each in statements(rule)), default=Fits.ALL)
            fate = None if held is Fits.NONE else self._fate(rule)
            if fate is None or self._passes_over(rule, fate):
                continue
            if fate is Fate.UNKNOWN:
                possible |= {Fate.ACCEPTED, Fate.DROPPED}
            elif held is Fits.UNKNOWN:
                possible.add(fate)
            elif held is Fits.ALL or fate is Fate.DROPPED:
                if fate is Fate.LEFT:
                    break
                return (fate if possible <= {fate} else Fate.UNKNOWN), True
            # Some are accepted; the others must be accepted further on.
        policy = Fate.ACCEPTED if chain.policy == "accept" else Fate.DROPPED
        last = policy if chain.hook else Fate.LEFT
        return (Fate.UNKNOWN, True) if possible - {last, Fate.LEFT} else (last, False)

    def _holds(self, name: str, value: Any) -> Fits:
        if name == "match":
            return fits(value, self.packet, self.table)
        unclear = name in _UNCLEAR or (name == "xt" and member(value, "type") != "target")
        return Fits.UNKNOWN if unclear else Fits.ALL

    def _passes_over(self, rule: Rule, fate: Fate) -> bool:
        names = {name for name, _ in statements(rule)}
        if fate is Fate.DROPPED:
            # What is beyond a rate: no packet that is asked about.
            return bool(names & _RATES)
        if not self.packet.answer or fate is not Fate.ACCEPTED or names & {"jump", "goto"}:
            return False
        # A rule for any address, such as `ct state established accept`, decides nothing for an
        # answer: whether the way back is open is asked of the rules that speak of it.
        conditions = [value for name, value in statements(rule) if name in {"match", "vmap"}]
        lefts = [member(each, "left") or member(each, "key") for each in conditions]
        parts = [part for left in lefts for part in concatenated(left) or [left]]
        return _OF_A_WAY.isdisjoint(map(field_of, parts))

    def _fate(self, rule: Rule) -> Fate | None:
        """What the rule does if it fits; None if it decides nothing."""
        for name, value in statements(rule):
            if name == "xt":
                target = str(member(value, "name"))
                if member(value, "type") == "target" and target not in _IGNORED_TARGETS:
                    return Fate.DROPPED if target == "REJECT" else Fate.UNKNOWN
            elif name in {"jump", "goto"}:
                inner = self.table.chains.get(str(member(value, "target")))
                fate, _ = self._replace(depth=self.depth + 1).follow(inner)
                # After a jump it goes on with the next rule, after a goto it does not come back.
                return None if fate is Fate.LEFT and name == "jump" else fate
            elif name not in _DECIDES_NOTHING:
                return self._mapped(value) if name == "vmap" else _VERDICTS.get(name, Fate.UNKNOWN)
        # Older nft tell neither name nor kind of what iptables made: it may be a target.
        return Fate.UNKNOWN if {"xt": None} in rule else None

    def _mapped(self, vmap: Any) -> Fate | None:
        if (pairs := self.table.pairs(member(vmap, "data"))) is None:
            return Fate.UNKNOWN
        for key, verdict in pairs:
            held = field_fits(vmap.get("key"), key, self.packet, self.table)
            if not isinstance(verdict, dict) or held in {Fits.SOME, Fits.UNKNOWN}:
                return Fate.UNKNOWN
            if held is Fits.ALL:
                return self._fate((verdict,))
        return None
