"""Sets of nodes as bit masks, so that a filter can be applied to all nodes in one operation."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping

lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode

type NodeMask = int
"""A set of nodes, in which the cluster's first node is the lowest bit."""


class NodeMasks:
    """Converts between the names of a cluster's nodes and masks."""

    def __init__(self, nodes: Mapping[str, RegisteredNode]) -> None:
        self._nodes = nodes
        self._names = list(nodes)
        self._bits = {name: 1 << index for index, name in enumerate(nodes)}
        self._by_label: dict[tuple[str, str], NodeMask] = defaultdict(int)
        for name, node in nodes.items():
            for label in node.metadata.labels.items():
                self._by_label[label] |= self._bits[name]

    def from_names(self, names: Iterable[str]) -> NodeMask:
        """Return the mask of these nodes. A name that no node has is ignored."""
        mask = 0
        for name in names:
            mask |= self._bits.get(name, 0)
        return mask

    def iterate_names(self, mask: NodeMask) -> Iterator[str]:
        """Yield the names of the nodes in the mask, in the cluster's order."""
        while mask:
            lowest_bit = mask & -mask
            yield self._names[lowest_bit.bit_length() - 1]
            mask ^= lowest_bit

    def get_domain(self, name: str, topology_key: str | None) -> NodeMask:
        """Return the nodes that have the same value of that label as this node, if it has one.

        Without a key, the domain is the node itself.
        """
        if topology_key is None:
            return self._bits[name]
        value = self._nodes[name].metadata.labels.get(topology_key)
        return 0 if value is None else self._by_label[topology_key, value]
