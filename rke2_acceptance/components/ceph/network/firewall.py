"""Checks that the gateway forwards Ceph traffic both ways (F1.c), without NAT (F1.nat).

Finding the two rules that accept the traffic is not enough: they may be behind a jump, or another
table may drop the packets.

A NAT rule cannot be checked in isolation, because the jump or map that leads to it may be what
limits it to the WAN.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from enum import Enum, IntEnum, auto
from functools import partial
from ipaddress import IPv4Network
from itertools import product
from typing import Any, Final, NamedTuple

from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Level,
    combine_findings,
)
from rke2_acceptance.cluster.queries.results import excerpt, require_known
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import join_abbreviated, sanitize
from rke2_acceptance.components.ceph.inventory_keys import (
    require_ceph,
    require_ceph_network,
    require_gateway,
    require_inventory_key,
    require_ipv4_address,
)
from rke2_acceptance.components.ceph.network.nftables import (
    Chain,
    MatchResult,
    Packet,
    Rule,
    Ruleset,
    Table,
    evaluate_match,
    format_ruleset_hint,
    get_field_name,
    get_key,
    list_statements,
    match_field,
    split_concatenation,
)
from rke2_acceptance.components.ceph.network.routes import Interface, find_lan_interface
from rke2_acceptance.components.ceph.problems import APPLY_GATEWAY_ROLE
lazy from rke2_acceptance.cluster.inventory.cluster import Ceph, Cluster
lazy from rke2_acceptance.components.ceph.network.routes import HostRoutes

FORWARD_CHAIN: Final = "inet wetopi_filter forward"
"""The chain that the role nat_gateway renders (runbook, F1 gate c)."""
_NAT_TABLE: Final = "wetopi_nat"
OSD_PORTS: Final = range(6800, 7301)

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
        return (_add_repair(make_finding(f"{gateway.name} has no forward chain {FORWARD_CHAIN}")),)
    failures: dict[str, list[str]] = defaultdict(list)
    unknown: dict[str, list[str]] = defaultdict(list)
    warnings: dict[Chain, Finding] = {}
    for packet, description in _build_test_packets(
        cluster, ceph, find_lan_interface(interfaces, gateway)
    ):
        for table, chain in chains:
            verdict, by_rule = _PacketEvaluator(packet, table).evaluate_chain(chain)
            if verdict is PacketVerdict.UNKNOWN:
                # The runbook asks for the accept rules, and later gates measure the path itself.
                evaluator = _PacketEvaluator(packet, table, skips_unclear_drops=True)
                verdict, by_rule = evaluator.evaluate_chain(chain)
                message = (
                    f"a drop rule of {chain} cannot be evaluated; F1.3300 and F1.6789 test "
                    "whether the monitors can be reached"
                )
                warnings[chain] = Finding(message, where=gateway.name, level=Level.WARN)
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
    findings = combine_findings(
        (
            _add_repair(make_finding(message, details=descriptions))
            for message, descriptions in failures.items()
        ),
        (make_finding(message, details=descriptions) for message, descriptions in unknown.items()),
    )
    return findings or tuple(warnings.values())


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


def evaluate_connection(
    ruleset: Ruleset, first: Packet, *, skips_unclear_drops: bool = False
) -> PacketVerdict:
    """Return whether the forward chains let a whole connection pass, by any rule or policy."""
    reply = Packet(
        first.destination,
        first.source,
        first.output_interface,
        first.input_interface,
        first.port,
        is_reply=True,
    )
    build_evaluator = partial(
        _PacketEvaluator, needs_return_rule=False, skips_unclear_drops=skips_unclear_drops
    )
    verdicts = {
        build_evaluator(packet, table).evaluate_chain(chain)[0]
        for packet in (first, reply, first._replace(is_established=True))
        for table, chain in ruleset
        if chain.hook == "forward"
    }
    if PacketVerdict.DROPPED in verdicts:
        return PacketVerdict.DROPPED
    return PacketVerdict.UNKNOWN if PacketVerdict.UNKNOWN in verdicts else PacketVerdict.ACCEPTED


class _PacketEvaluator(NamedTuple):
    """A simulation of one packet passing through a table. `depth` counts the nested jumps."""

    packet: Packet
    table: Table
    depth: int = 0
    needs_return_rule: bool = True  # The runbook asks for a rule of its own for the replies.
    skips_unclear_drops: bool = False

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
        """Return whether the rule is a drop that is left out, or a catch-all accept of replies."""
        names = {name for name, _ in list_statements(rule)}
        if verdict is PacketVerdict.DROPPED:
            # The packets under test are assumed to stay within any rate limit.
            return bool(names & _RATE_LIMIT_STATEMENTS) or (
                self.skips_unclear_drops and self._has_unsupported_match(rule)
            )
        if (
            not (self.packet.is_reply and self.needs_return_rule)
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

    def _has_unsupported_match(self, rule: Rule) -> bool:
        """Return whether the rule has a condition that is not understood, such as `tcp flags`."""
        return any(
            self._match_statement(name, value) is MatchResult.UNKNOWN
            for name, value in list_statements(rule)
            # A concatenation is also unknown if it is understood and names a part of Ceph.
            if name in {"match", "xt"} and not split_concatenation(get_key(value, "left"))
        )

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


class _WanOnly(IntEnum):
    """Whether a rule is limited to the WAN, ordered so that `max` is "any" and `min` "all"."""

    NO = auto()
    UNCLEAR = auto()
    YES = auto()


def check_nat_limited_to_wan(
    ruleset: Ruleset, host_routes: HostRoutes, cluster: Cluster
) -> Findings:
    """Return a finding for each NAT rule that is not limited to the WAN interface.

    A rule that cannot match Ceph's traffic only gets a warning, except for source NAT in the role's
    own table, which the runbook limits to the WAN. Having no source NAT is a failure too.
    """
    wans = _find_wan_interfaces(host_routes, cluster)
    make_finding = partial(
        Finding, where=host_routes.host, hint=format_ruleset_hint(host_routes.host)
    )
    rules = [
        (table, chain, rule, kind, f"rule {number} of {chain} ({kind})")
        for table, chain in ruleset
        for number, rule in enumerate(table.rules[chain.name], 1)
        for name, value in list_statements(rule)
        if (kind := _classify_iptables_statement(value, table, chain) if name == "xt" else name)
        in _NAT_INTERFACE_FIELDS
    ]
    findings = []
    unknown = []
    unrelated = []
    has_source_nat = False
    for table, chain, rule, kind, location in rules:
        fields = _NAT_INTERFACE_FIELDS[kind]
        is_outbound = fields is not _INPUT_INTERFACE_FIELDS
        wan_only = _WanRuleAnalyzer(fields, wans, table).classify_rule(rule, chain)
        if wan_only is not _WanOnly.YES and not (is_outbound and chain.table == _NAT_TABLE):
            packets = _build_nat_packets(host_routes, cluster, fields)
            if (
                _WanRuleAnalyzer(fields, wans, table, packets).classify_rule(rule, chain)
                is _WanOnly.YES
            ):
                unrelated.append(location)
                continue
        standby_only = _WanRuleAnalyzer(fields, wans[1:], table).classify_rule(rule, chain)
        has_source_nat |= is_outbound and standby_only is not _WanOnly.YES
        if wan_only is _WanOnly.NO and kind != _UNKNOWN_IPTABLES_TARGET:
            condition = f"{'oifname' if is_outbound else 'iifname'} {excerpt(wans[0])}"
            detail = f"it lacks {condition}, and the runbook allows NAT only on the WAN"
            finding = make_finding(f"{location} is not limited to the WAN", details=[detail])
            findings.append(_add_repair(finding))
        elif wan_only is not _WanOnly.YES:
            unknown.append(make_finding(f"{location} cannot be analyzed"))
    if not has_source_nat:
        message = "there is no NAT rule for the WAN interface, so the nodes cannot reach the WAN"
        findings.append(_add_repair(make_finding(message)))
    failures = combine_findings(findings, unknown)
    if failures or not unrelated:
        return failures
    message = "some NAT is not limited to the WAN, but cannot match the nodes' traffic to Ceph"
    details = [join_abbreviated(unrelated)]
    return (Finding(message, where=host_routes.host, details=details, level=Level.WARN),)


def _build_nat_packets(host_routes: HostRoutes, cluster: Cluster, fields: set[str]) -> list[Packet]:
    """Return the first packets of the nodes' connections to Ceph, which are all that NAT sees."""
    ceph = require_ceph(cluster)
    node_lan = require_inventory_key(cluster.network.node_lan, "network: {node_lan: …}", cluster)
    inputs = {
        route.device for route in require_known(host_routes.table) if route.network == node_lan
    }
    # Destination NAT comes before routing, when a packet has no output interface yet.
    outputs = [ceph.gateway_interface] + ([""] if fields & _INPUT_INTERFACE_FIELDS else [])
    return [
        Packet(node_lan, require_ceph_network(cluster), input_interface, output_interface, port)
        for input_interface, output_interface, port in product(
            inputs, outputs, (*ceph.ports, *OSD_PORTS)
        )
    ]


def _add_repair(finding: Finding) -> Finding:
    """Return a failure of the gateway's rules with the runbook's way to change them."""
    return Finding(finding, hint=APPLY_GATEWAY_ROLE)


def _find_wan_interfaces(host_routes: HostRoutes, cluster: Cluster) -> list[str]:
    """Return the interface of the preferred default route, and then those of standby uplinks."""
    table = require_known(host_routes.table)
    network = cluster.network
    hint = Diagnose(f"which interface is the WAN? On {host_routes.host}: ip -4 route")
    defaults = [route for route in table if route.is_default and route.device]
    lowest_metric = min((route.metric for route in defaults), default=0)
    devices = {route.device for route in defaults if route.metric == lowest_metric}
    if len(devices) != 1:
        message = f"{len(devices)} interfaces have a default route with the lowest metric"
        raise InconclusiveError(
            Finding(message, where=host_routes.host, expected="must be 1", hint=hint)
        )
    (wan,) = devices
    internal: dict[str, object] = {
        route.device: route.network
        for route in table
        if route.network in {network.node_lan, network.ceph}
    }
    internal[require_ceph(cluster).gateway_interface] = network.ceph
    if wan in internal:
        # NAT on this interface would hide the nodes from networks that must see their addresses.
        message = f"the default route uses {sanitize(wan, 40)}, which leads to {internal[wan]}"
        raise InconclusiveError(Finding(message, where=host_routes.host, hint=hint))
    return [wan, *(route.device for route in defaults if route.device not in {wan, *internal})]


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
    """An analysis of whether a table's rules match only if one of `fields` names the WAN.

    With `ceph_packets`, a rule that matches none of those packets counts as limited too.
    """

    fields: set[str]
    wans: Sequence[str]
    table: Table
    ceph_packets: Sequence[Packet] = ()

    def classify_rule(
        self, rule: Rule, chain: Chain, visited: frozenset[Chain] = frozenset()
    ) -> _WanOnly:
        """Return whether the rule, or every rule that leads to it, is limited to the WAN."""
        if self.ceph_packets and not self._may_match_ceph(rule, chain):
            return _WanOnly.YES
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

    def _may_match_ceph(self, rule: Rule, chain: Chain) -> bool:
        """Return whether the rule may apply to a packet that is forwarded to Ceph."""
        matches = [value for name, value in list_statements(rule) if name == "match"]
        return chain.hook not in {"input", "output"} and any(
            all(
                evaluate_match(match, packet, self.table) is not MatchResult.NONE
                for match in matches
            )
            for packet in self.ceph_packets
        )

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
            map(self._classify_comparison, parts, zip(*elements, strict=True), strict=False),
            default=_WanOnly.NO,
        )

    def _classify_comparison(self, expression: Any, values: Sequence[Any]) -> _WanOnly:
        """Return whether the expression is an interface field compared only with the WAN."""
        if get_field_name(expression) not in self.fields:
            return _WanOnly.NO
        if not all(isinstance(value, str) for value in values):
            return _WanOnly.UNCLEAR
        return _WanOnly.YES if values and set(values) <= set(self.wans) else _WanOnly.NO


def _jumps_to(verdict: Any, chain: Chain) -> bool:
    """Return whether the verdict is a `jump` or `goto` to the chain."""
    return any(
        get_key(get_key(verdict, keyword), "target") == chain.name for keyword in ("jump", "goto")
    )
