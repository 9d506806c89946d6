"""Finds the nodes from which other pods keep a pod, by anti-affinity or by a host port.

Pods are never compared with each other, because that takes quadratic time. Instead, each pod
leaves marks on the topology domains of its node, and avoids the domains that have certain marks.
"""

from collections import defaultdict
from collections.abc import Iterable
from typing import NamedTuple

lazy from rke2_acceptance.cluster.queries.kube.node_masks import NodeMask, NodeMasks
lazy from rke2_acceptance.cluster.queries.kube.pod_model import AntiAffinity
lazy from rke2_acceptance.cluster.queries.kube.pods import PodSummary


class _Mark(NamedTuple):
    """Says that a pod uses a host port, has an anti-affinity term, or is selected by one.

    Attributes:
        topology_key: The node label that defines the marked domain, or None for the node itself.
    """

    topology_key: str | None
    source: AntiAffinity | str
    is_selected: bool = False


class Conflicts(NamedTuple):
    """The marks that a pod leaves where it runs, and those that keep it away."""

    marks: frozenset[_Mark] = frozenset()
    avoided: frozenset[_Mark] = frozenset()


_NO_CONFLICTS = Conflicts()


class TermIndex:
    """Anti-affinity terms, indexed so that a pod is only tested against those that may select it.

    Attributes:
        terms: All terms in the index.
    """

    def __init__(self, terms: Iterable[AntiAffinity]) -> None:
        self.terms = frozenset(terms)
        # The keys are a namespace and a label. None stands for any namespace, or for any labels.
        self._index: dict[str | None, dict[tuple[str, str] | None, list[AntiAffinity]]] = {}
        for term in self.terms:
            for namespace in term.namespaces or (None,):
                by_label = self._index.setdefault(namespace, {})
                for label in _list_required_labels(term):
                    by_label.setdefault(label, []).append(term)

    def find_conflicts(self, pod: PodSummary) -> Conflicts:
        """Return the pod's conflicts. Anti-affinity works both ways."""
        selecting = [
            term
            for namespace in (pod.namespace, None)
            if (by_label := self._index.get(namespace))
            for label in (*pod.labels.items(), None)
            for term in by_label.get(label, ())
            if term.selects(pod.namespace, pod.labels)
        ]
        if not (selecting or pod.anti_affinity or pod.host_ports):
            return _NO_CONFLICTS
        marks = {_Mark(None, port) for port in pod.host_ports}
        avoided = set(marks)
        for terms, is_selected in ((pod.anti_affinity, False), (selecting, True)):
            for term in terms:
                marks.add(_Mark(term.topology_key, term, is_selected))
                avoided.add(_Mark(term.topology_key, term, not is_selected))
        return Conflicts(frozenset(marks), frozenset(avoided))


def _list_required_labels(term: AntiAffinity) -> Iterable[tuple[str, str] | None]:
    """Return labels of which each selected pod has one, or only None if there are no such."""
    for expression in term.expressions:
        if expression.operator == "In":
            return [(expression.key, value) for value in expression.values]
    return [None]


class Neighbours:
    """The marks that pods have left on the topology domains of a cluster."""

    def __init__(self, masks: NodeMasks) -> None:
        self._masks = masks
        # For each mark, these are the nodes whose pods leave it, and all nodes of their domains.
        self._origins: dict[_Mark, NodeMask] = defaultdict(int)
        self._marked: dict[_Mark, NodeMask] = defaultdict(int)

    def add(self, conflicts: Conflicts, node: str) -> None:
        """Record that a pod with these conflicts runs on the node."""
        for mark in conflicts.marks:
            self._origins[mark] |= self._masks.from_names([node])
            self._marked[mark] |= self._masks.get_domain(node, mark.topology_key)

    def find_blocked(self, conflicts: Conflicts, emptied: NodeMask = 0) -> NodeMask:
        """Return the nodes on which a pod cannot run, even once the pods of `emptied` are gone."""
        blocked = 0
        for mark in conflicts.avoided:
            marked = self._marked.get(mark, 0)
            origins = self._origins.get(mark, 0)
            for name in self._masks.iterate_names(origins & emptied):
                domain = self._masks.get_domain(name, mark.topology_key)
                if not domain & origins & ~emptied:
                    marked &= ~domain
            blocked |= marked
        return blocked
