"""Derives the smallest explanation from the results of the probes. It queries nothing.

The paths between nodes are explained first, from the gravest symptom to the mildest. A probe of a
Service or of DNS is reported only if no broken path accounts for it.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum, StrEnum, auto
from typing import Final

from rke2_acceptance.operations.network.probes import (
    PATH_KINDS,
    UDP_KINDS,
    Kind,
    Pair,
    Probe,
    Results,
    Status,
)
from rke2_acceptance.operations.network.sampling import find_connected_groups

# With fewer peers than this, a node cannot be told from the other end of its paths.
_MIN_PEERS_TO_BLAME: Final = 2


class Symptom(StrEnum):
    """What does not work. The value is the last part of the finding's code."""

    BLOCKED = "blocked"
    TCP = "tcp"
    UDP = "udp"
    MTU = "mtu"
    HOST = "host"
    LOSS = "loss"
    SERVICES = "services"
    API = "api"
    DNS_POD = "dns-pod"
    DNS = "dns"


class Scope(Enum):
    """Where a symptom appears."""

    NODE = auto()
    """On all tested paths of the nodes. Only Services and DNS have several nodes here."""
    BETWEEN = auto()
    """Between two nodes or groups of nodes, which may have working paths to others."""
    EVERYWHERE = auto()


class Direction(Enum):
    """Which probes fail, as seen from the explanation's `nodes`."""

    BOTH = auto()
    INBOUND = auto()
    OUTBOUND = auto()


@dataclass(frozen=True, slots=True)
class Explanation:
    """One cause, with the probes that it accounts for.

    Attributes:
        nodes: The nodes that are blamed, or the first side of `Scope.BETWEEN`.
        others: The second side of `Scope.BETWEEN`.
        probes: The probes that show the symptom. There is at least one.
    """

    symptom: Symptom
    scope: Scope
    nodes: tuple[str, ...]
    others: tuple[str, ...] = ()
    direction: Direction = Direction.BOTH
    probes: tuple[Probe, ...] = field(default=(), compare=False)

    @property
    def families(self) -> list[int]:
        """Return the IP versions that are affected."""
        return sorted({probe.family for probe in self.probes})

    @property
    def is_tentative(self) -> bool:
        """Return whether it is loss that only one probe suggests, and that no burst has counted."""
        is_single_probe = len(self.probes) == 1 and self.probes[0].kind is not Kind.BURST
        return self.symptom is Symptom.LOSS and is_single_probe

    def covers(self, source: str, target: str) -> bool:
        """Return whether it lies on the path. An empty target stands for any node."""
        if self.scope is Scope.EVERYWHERE:
            return True
        if self.scope is Scope.NODE:
            return source in self.nodes or target in self.nodes
        return any(
            source in near and (not target or target in far)
            for near, far in ((self.nodes, self.others), (self.others, self.nodes))
        )


def diagnose(results: Results) -> list[Explanation]:
    """Return the explanations of all probes that did not pass. There is none if all passed."""
    merged: dict[Explanation, tuple[Probe, ...]] = {}
    for family in sorted({probe.family for probe in results}):
        statuses = {
            probe: result.status for probe, result in results.items() if probe.family == family
        }
        paths = _explain_paths(statuses)
        for explanation in (*paths, *_explain_services_and_dns(statuses, paths)):
            merged[explanation] = merged.get(explanation, ()) + explanation.probes
    return [replace(explanation, probes=probes) for explanation, probes in merged.items()]


def _explain_paths(statuses: Mapping[Probe, Status]) -> list[Explanation]:
    """Return the explanations of the probes between nodes."""
    by_pair: dict[Pair, dict[Kind, Probe]] = {}
    for probe in statuses:
        if probe.kind in PATH_KINDS:
            by_pair.setdefault(probe.pair, {})[probe.kind] = probe
    explanations: list[Explanation] = []
    # The failure of a small TCP probe accounts for the other TCP probes on its path.
    without_tcp: set[Pair] = set()
    blocked: set[Pair] = set()
    for symptom, kinds in (
        (Symptom.BLOCKED, (Kind.TCP, Kind.UDP)),
        (Symptom.TCP, (Kind.TCP,)),
        (Symptom.UDP, (Kind.UDP,)),
        (Symptom.MTU, (Kind.LARGE,)),
        (Symptom.HOST, (Kind.HOST,)),
    ):
        explained = without_tcp if symptom in {Symptom.MTU, Symptom.HOST} else blocked
        tested = {
            pair: [probes[kind] for kind in kinds]
            for pair, probes in by_pair.items()
            if pair not in explained and all(kind in probes for kind in kinds)
        }
        broken = {
            pair: probes
            for pair, probes in tested.items()
            if all(statuses[probe] is Status.FAILED for probe in probes)
        }
        explanations += _locate(symptom, broken, tested.keys() - broken.keys())
        if symptom is Symptom.BLOCKED:
            blocked |= broken.keys()
        if Kind.TCP in kinds:
            without_tcp |= {*broken, *(pair[::-1] for pair in broken)}
    lossy = [
        probe
        for probe, status in statuses.items()
        if status is Status.LOSSY and probe.kind in PATH_KINDS
    ]
    return _add_loss(explanations, lossy, len(_list_ends(by_pair)))


def _locate(
    symptom: Symptom, broken: Mapping[Pair, Sequence[Probe]], working: Collection[Pair]
) -> Iterator[Explanation]:
    """Yield the fewest places that account for the broken paths: nodes, then groups, then pairs."""
    remaining = set(broken)
    connected = _list_ends(working)

    def explain(scope: Scope, nodes: Collection[str], pairs: set[Pair]) -> Explanation:
        remaining.difference_update(pairs)
        # The first path is inspected later, so its other end should be a node that works.
        ordered = sorted(pairs, key=lambda pair: (connected.isdisjoint(pair), pair))
        probes = tuple(probe for pair in ordered for probe in broken[pair])
        return _build_explanation(symptom, scope, nodes, probes)

    if not working and len(_list_ends(remaining)) > _MIN_PEERS_TO_BLAME:
        yield explain(Scope.EVERYWHERE, _list_ends(remaining), set(remaining))
    while blamed := _find_broken_node(remaining, working):
        yield explain(Scope.NODE, [blamed[0]], blamed[1])
    groups = find_connected_groups(_list_ends({*broken, *working}), working)
    for group in map(set, reversed(groups[1:])):
        crossing = {pair for pair in remaining if (pair[0] in group) != (pair[1] in group)}
        if crossing and len(group) > 1:
            yield explain(Scope.BETWEEN, group, crossing)
    while remaining:
        centre = _find_most_common_end(remaining)
        yield explain(Scope.BETWEEN, [centre], {pair for pair in remaining if centre in pair})


def _find_broken_node(broken: set[Pair], working: Collection[Pair]) -> tuple[str, set[Pair]] | None:
    """Return the node without a working path in some direction that accounts for most paths."""
    candidates: dict[str, set[Pair]] = {}
    for end in (0, 1):
        has_working_path = {pair[end] for pair in working}
        for pair in broken:
            if pair[end] not in has_working_path:
                candidates.setdefault(pair[end], set()).add(pair)
    blamed = [
        (node, pairs)
        for node, pairs in sorted(candidates.items())
        if len(_list_ends(pairs)) > _MIN_PEERS_TO_BLAME
    ]
    return max(blamed, key=lambda candidate: len(candidate[1]), default=None)


def _build_explanation(
    symptom: Symptom, scope: Scope, nodes: Collection[str], probes: Sequence[Probe]
) -> Explanation:
    """Return an explanation, with the other side and the direction that its probes show."""
    others = _list_ends(probe.pair for probe in probes).difference(nodes, [""])
    is_outbound = {probe.source in nodes for probe in probes}
    direction = Direction.BOTH
    if len(is_outbound) == 1 and scope is not Scope.EVERYWHERE:
        direction = Direction.OUTBOUND if is_outbound.pop() else Direction.INBOUND
    if scope is not Scope.BETWEEN:
        others = set()
    return Explanation(
        symptom, scope, tuple(sorted(nodes)), tuple(sorted(others)), direction, tuple(probes)
    )


def _list_ends(pairs: Iterable[Pair]) -> set[str]:
    """Return the nodes at either end of the pairs."""
    return {node for pair in pairs for node in pair}


def _find_most_common_end(pairs: Iterable[Pair]) -> str:
    """Return the node that is in most of the pairs, or the first by name among several."""
    counts = Counter(node for pair in pairs for node in set(pair))
    return min(counts, key=lambda node: (-counts[node], node))


def _add_loss(
    explanations: list[Explanation], lossy: Sequence[Probe], node_count: int
) -> list[Explanation]:
    """Return the explanations with further ones for the lossy probes that they leave open.

    Under heavy loss, some probes fail every time by chance. They then count as loss too.
    """
    whole_nodes = [item for item in explanations if item.scope is not Scope.BETWEEN]
    probes = [probe for probe in lossy if not any(item.covers(*probe.pair) for item in whole_nodes)]
    by_centre: dict[str, list[Probe]] = {}
    remaining = probes
    while remaining:
        centre = _find_most_common_end({probe.pair for probe in remaining})
        by_centre[centre] = [probe for probe in remaining if centre in probe.pair]
        remaining = [probe for probe in remaining if centre not in probe.pair]
    if len(by_centre) > 1 and len(by_centre) >= node_count / 2:
        nodes = _list_ends(probe.pair for probe in probes)
        return [*explanations, _build_explanation(Symptom.LOSS, Scope.EVERYWHERE, nodes, probes)]
    for centre, group in by_centre.items():
        explanations = _add_loss_at(centre, explanations, group)
    return explanations


def _add_loss_at(
    centre: str, explanations: Sequence[Explanation], probes: list[Probe]
) -> list[Explanation]:
    """Return the explanations with one for lossy probes that all start or end at one node."""
    ends = _list_ends(probe.pair for probe in probes)
    scope = Scope.NODE if len(ends) > _MIN_PEERS_TO_BLAME else Scope.BETWEEN
    loss = _build_explanation(Symptom.LOSS, scope, [centre], probes)
    kept = []
    for explanation in explanations:
        is_covered = all(loss.covers(*probe.pair) for probe in explanation.probes)
        if explanation.scope is Scope.BETWEEN and is_covered:
            probes += explanation.probes
        else:
            kept.append(explanation)
    return [*kept, _build_explanation(Symptom.LOSS, scope, [centre], probes)]


def _is_explained_by_path(probe: Probe, paths: Iterable[Explanation]) -> bool:
    """Return whether a broken path accounts for the failure of a probe of a Service or of DNS."""
    protocol = Symptom.UDP if probe.kind in UDP_KINDS else Symptom.TCP
    symptoms = {Symptom.BLOCKED, Symptom.LOSS, protocol}
    return any(
        path.symptom in symptoms and not path.is_tentative and path.covers(*probe.pair)
        for path in paths
    )


def _explain_services_and_dns(
    statuses: Mapping[Probe, Status], paths: Sequence[Explanation]
) -> Iterator[Explanation]:
    """Yield the explanations of the other probes, as far as the broken paths leave any."""
    sources = {probe.source for probe in statuses if probe.kind not in PATH_KINDS}
    failing = [
        probe
        for probe, status in statuses.items()
        if probe.kind not in PATH_KINDS and status is not Status.PASSED
    ]
    remaining = [probe for probe in failing if not _is_explained_by_path(probe, paths)]

    def explain(symptom: Symptom, probes: list[Probe]) -> Iterator[Explanation]:
        nodes = {probe.source for probe in probes}
        scope = Scope.EVERYWHERE if nodes == sources and len(nodes) > 1 else Scope.NODE
        if probes:
            yield Explanation(symptom, scope, tuple(sorted(nodes)), probes=tuple(probes))

    without_services = {probe.source for probe in remaining if probe.kind is Kind.SERVICE}
    through_services = [probe for probe in remaining if probe.kind is not Kind.DNS]
    yield from explain(
        Symptom.SERVICES, [probe for probe in through_services if probe.source in without_services]
    )
    through_services = [probe for probe in through_services if probe.source not in without_services]
    api = [probe for probe in through_services if probe.kind is Kind.API]
    yield from explain(Symptom.API, api)

    answering = {
        probe.pod
        for probe, status in statuses.items()
        if probe.kind is Kind.DNS and status is not Status.FAILED
    }
    queries = [probe for probe in remaining if probe.kind is Kind.DNS]
    if silent := tuple(probe for probe in queries if probe.pod not in answering):
        nodes = tuple(sorted({probe.target for probe in silent}))
        yield Explanation(Symptom.DNS_POD, Scope.NODE, nodes, probes=silent)
    queries = [probe for probe in queries if probe.pod in answering]
    # The DNS Service picks a pod at random, so it fails now and then if any of its pods does.
    if not any(probe.kind is Kind.DNS for probe in failing):
        without_api = {probe.source for probe in api}
        queries += [probe for probe in through_services if probe.source not in without_api]
    yield from explain(Symptom.DNS, queries)
