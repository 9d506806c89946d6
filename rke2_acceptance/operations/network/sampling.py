"""Chooses which pairs of nodes to test, so that the cost grows linearly with the cluster."""

from collections.abc import Iterable, Sequence
from itertools import pairwise, permutations
from typing import Final

from rke2_acceptance.operations.network.probes import PATH_KINDS, Pair, Results, Status

# The nodes form a ring. Neighbours are often in one rack, so some peers are far away on it.
_FIRST_DISTANCES: Final = (0.0, 0.38)
_FURTHER_DISTANCES: Final = (0.1, 0.23, 0.47)
_LARGEST_GROUPS: Final = 3


def choose_pairs(nodes: Sequence[str], max_full_mesh: int) -> set[Pair]:
    """Return all pairs of a small cluster, or else four peers of each node in both directions."""
    if len(nodes) <= max_full_mesh:
        return set(permutations(nodes, 2))
    return _pair_on_ring(nodes, nodes, _FIRST_DISTANCES)


def choose_further_pairs(nodes: Sequence[str], results: Results) -> set[Pair]:
    """Return the untested pairs that show whether a suspect or only some of its paths are broken.

    Each node with a failed probe gets six more peers. If the nodes fall into groups without a
    working path between them, the groups are tested against each other, because the sample may
    just have missed such a path. If no path works at all, there is no suspect.
    """
    paths = [probe for probe in results if probe.kind in PATH_KINDS]
    failed = [probe for probe, result in results.items() if result.status is not Status.PASSED]
    tested = {probe.pair for probe in paths}
    broken = {probe.pair for probe in failed if probe.kind in PATH_KINDS}
    suspects = {node for pair in broken for node in pair}
    pairs = _pair_on_ring(nodes, suspects, _FURTHER_DISTANCES)
    # A Service or a DNS pod may only seem to fail, because the path to its node does.
    pairs |= _in_both_directions(probe.pair for probe in failed if probe.target in nodes)
    working = tested - _in_both_directions(broken)
    if not working:
        return set()
    leaders = [group[0] for group in find_connected_groups(nodes, working)]
    pairs |= _in_both_directions(pairwise(leaders))
    pairs |= _in_both_directions(
        (leader, other) for leader in leaders for other in leaders[:_LARGEST_GROUPS]
    )
    known = set(nodes)
    return {pair for pair in pairs - tested if known.issuperset(pair)}


def find_connected_groups(nodes: Iterable[str], pairs: Iterable[Pair]) -> list[list[str]]:
    """Return the groups of nodes that the pairs connect, each sorted, and the largest first."""
    neighbours: dict[str, set[str]] = {node: set() for node in nodes}
    for source, target in pairs:
        if source in neighbours and target in neighbours:
            neighbours[source].add(target)
            neighbours[target].add(source)
    groups = []
    while neighbours:
        waiting = [next(iter(neighbours))]
        group = []
        while waiting:
            node = waiting.pop()
            if node in neighbours:
                group.append(node)
                waiting += neighbours.pop(node)
        groups.append(sorted(group))
    return sorted(groups, key=lambda group: (-len(group), group))


def _pair_on_ring(
    nodes: Sequence[str], chosen: Iterable[str], distances: Iterable[float]
) -> set[Pair]:
    """Pair each chosen node with those that are these fractions of the ring away on either side."""
    count = len(nodes)
    positions = {node: position for position, node in enumerate(nodes)}
    steps = [1 + int(distance * count) for distance in distances]
    return _in_both_directions(
        (node, nodes[(positions[node] + sign * step) % count])
        for node in chosen
        if node in positions
        for step in steps
        for sign in (1, -1)
    )


def _in_both_directions(pairs: Iterable[Pair]) -> set[Pair]:
    """Return the pairs and their reverses, without those of a node with itself."""
    return {
        pair
        for source, target in pairs
        if source != target
        for pair in ((source, target), (target, source))
    }
