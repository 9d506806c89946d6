"""Predicts whether pods would find another node, for health, drains and batches.

The model has the scheduler's filters for taints, node selectors, node affinity, the node affinity
of volumes, host ports, required anti-affinity and requests. It has no preemption, no affinity
between pods and no topology spread constraints.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass
from enum import Enum
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.kube.model import parse_quantity

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Mapping

    from rke2_acceptance.queries.kube.nodes import RegisteredNode
    from rke2_acceptance.queries.kube.pod_model import AntiAffinity, NodeSelector, SchedulingRules
    from rke2_acceptance.queries.kube.pods import PodSummary
    from rke2_acceptance.queries.kube.storage import PersistentVolume

_MAX_TEXT_LENGTH: Final = 500
# Sums of fractional cores are not exact, and a pod that fills a node exactly still fits.
_ROUNDING_ERROR: Final = 1e-6


class Obstacle(Enum):
    """What keeps a pod from every other node."""

    SELECTOR = "no other available node matches its selector, affinity and tolerations"
    VOLUME = "no other available node that could run it can attach its volume"
    OTHER_PODS = "anti-affinity or a host port keeps it from the other nodes that could run it"
    RESOURCES = "the other nodes that could run it have too few free resources"


@dataclass(frozen=True, slots=True)
class UnplacedPod:
    """A pod that would stay Pending, and the resources that the nodes lack for it, if any."""

    pod: PodSummary
    obstacle: Obstacle
    resources: tuple[str, ...] = ()

    def __str__(self) -> str:
        resources = f" ({', '.join(self.resources)})" if self.resources else ""
        return sanitize(f"{self.pod}: {self.obstacle.value}{resources}", _MAX_TEXT_LENGTH)


class Scheduler:
    """The nodes of a cluster with their pods, on which any number of outages can be tried."""

    def __init__(
        self,
        nodes: Mapping[str, RegisteredNode],
        pods: Iterable[PodSummary],
        volumes: Iterable[PersistentVolume],
    ) -> None:
        self._nodes = nodes
        self._volume_affinities = {
            str(volume.spec.claim_ref): volume.spec.node_affinity.required
            for volume in volumes
            # A released volume still names its claim, which may have been created again.
            if volume.status.phase not in {"Released", "Failed"}
        }
        self._free = {
            name: {key: parse_quantity(amount) for key, amount in node.status.allocatable.items()}
            for name, node in nodes.items()
            if node.is_ready and not node.unschedulable
        }
        self._pods: dict[str, list[PodSummary]] = defaultdict(list)
        for pod in pods:
            if not pod.finished:
                self._pods[pod.node].append(pod)
                if pod.node in self._free:
                    self._free[pod.node] = _subtract_requests(self._free[pod.node], pod)
        self._neighbours = _Neighbours(nodes)
        for name in nodes:
            for pod in self._pods[name]:
                self._neighbours.add(pod, name)
        self._matching: dict[tuple[SchedulingRules, tuple[NodeSelector, ...]], list[str]] = {}
        self._candidates: dict[object, list[str]] = {}

    def list_movable_pods(self, node: str) -> list[PodSummary]:
        """Return the pods that would leave the node, or for "" those that wait for a node."""
        return [
            pod
            for pod in self._pods[node]
            if pod.owner not in {"DaemonSet", "Node"} and not pod.deletion_due
        ]

    def is_tied_to_node(self, pod: PodSummary) -> bool:
        """Return whether no other node could take the pod, even if all were available and large."""
        return not any(
            name != pod.node and not self._neighbours.repel(pod, name, {pod.node})
            for name in self._list_matching_nodes(pod.rules, self._list_volume_affinities(pod))
        )

    def place(self, pods: Iterable[PodSummary], without: Collection[str]) -> list[UnplacedPod]:
        """Return the pods that would stay Pending if the nodes in `without` were emptied.

        Each pod goes to the first node with room. Those with the fewest nodes to choose from go
        first, and among them the largest.
        """
        free = {name: room for name, room in self._free.items() if name not in without}
        placed = _Neighbours(self._nodes)
        choices = [(pod, self._list_candidates(pod)) for pod in pods]
        choices.sort(key=lambda choice: (len(choice[1]), -choice[0].memory, -choice[0].cpu))

        def is_repelled(pod: PodSummary, name: str) -> bool:
            return self._neighbours.repel(pod, name, without) or placed.repel(pod, name, ())

        unplaced = []
        for pod, candidates in choices:
            for name in candidates:
                if name not in free or _list_shortages(free[name], pod) or is_repelled(pod, name):
                    continue
                free[name] = _subtract_requests(free[name], pod)
                placed.add(pod, name)
                break
            else:
                unplaced.append(self._explain(pod, free, is_repelled))
        return unplaced

    def _explain(
        self,
        pod: PodSummary,
        free: Mapping[str, Mapping[str, float]],
        is_repelled: Callable[[PodSummary, str], bool],
    ) -> UnplacedPod:
        """Return a pod that fits nowhere with the filter that rejected its last nodes."""
        matching = self._list_matching_nodes(pod.rules, self._list_volume_affinities(pod))
        for name in matching:
            if name in free and not is_repelled(pod, name):
                return UnplacedPod(pod, Obstacle.RESOURCES, tuple(_list_shortages(free[name], pod)))
        if any(name in free for name in matching):
            return UnplacedPod(pod, Obstacle.OTHER_PODS)
        if any(name in free for name in self._list_matching_nodes(pod.rules, ())):
            return UnplacedPod(pod, Obstacle.VOLUME)
        return UnplacedPod(pod, Obstacle.SELECTOR)

    def _list_candidates(self, pod: PodSummary) -> list[str]:
        """Return the matching nodes that have room for the pod before any other pod has moved."""
        affinities = self._list_volume_affinities(pod)
        key = (pod.rules, affinities, *pod.requests.items())
        if key not in self._candidates:
            self._candidates[key] = [
                name
                for name in self._list_matching_nodes(pod.rules, affinities)
                if name in self._free and not _list_shortages(self._free[name], pod)
            ]
        return self._candidates[key]

    def _list_volume_affinities(self, pod: PodSummary) -> tuple[NodeSelector, ...]:
        """Return where the pod's volumes can be attached. An ephemeral one is created again."""
        claims = (
            f"{pod.namespace}/{name}" for name in pod.claims if name not in pod.ephemeral_claims
        )
        return tuple(filter(None, map(self._volume_affinities.get, claims)))

    def _list_matching_nodes(
        self, rules: SchedulingRules, affinities: tuple[NodeSelector, ...]
    ) -> list[str]:
        """Return the nodes that these rules and volumes allow. Most pods share the result."""
        key = (rules, affinities)
        if key not in self._matching:
            self._matching[key] = [
                name
                for name, node in self._nodes.items()
                if all(affinity.matches(node) for affinity in affinities) and rules.allow(node)
            ]
        return self._matching[key]


class _Neighbours:
    """The pods that may keep another pod from a node, by their labels, rules or host ports."""

    def __init__(self, nodes: Mapping[str, RegisteredNode]) -> None:
        self._nodes = nodes
        self._pods: dict[str, list[PodSummary]] = defaultdict(list)
        # A topology domain is a label of nodes, as a pair of its key and its value.
        self._nodes_by_domain: dict[tuple[str, str], list[str]] = defaultdict(list)
        self._terms_by_domain: dict[tuple[str, str], dict[AntiAffinity, set[str]]] = {}

    def add(self, pod: PodSummary, node: str) -> None:
        """Record that the pod runs on the node."""
        labels = self._nodes[node].metadata.labels
        if node not in self._pods:
            for domain in labels.items():
                self._nodes_by_domain[domain].append(node)
        self._pods[node].append(pod)
        for term in pod.anti_affinity:
            if term.topology_key in labels:
                domain = (term.topology_key, labels[term.topology_key])
                self._terms_by_domain.setdefault(domain, {}).setdefault(term, set()).add(node)

    def repel(self, pod: PodSummary, node: str, emptied: Collection[str]) -> bool:
        """Return whether the pod cannot join them on the node. Anti-affinity works both ways."""
        if pod.host_ports and any(
            pod.host_ports & other.host_ports for other in self._pods.get(node, ())
        ):
            return True
        labels = self._nodes[node].metadata.labels
        # This comes first, because it is cheap and decides for replicas that avoid each other.
        is_avoided = any(
            term.selects(pod.namespace, pod.labels) and not names.issubset(emptied)
            for domain in labels.items()
            if domain in self._terms_by_domain
            for term, names in self._terms_by_domain[domain].items()
        )
        return is_avoided or any(
            term.selects(other.namespace, other.labels)
            for term in pod.anti_affinity
            if term.topology_key in labels
            for name in self._nodes_by_domain[term.topology_key, labels[term.topology_key]]
            if name not in emptied
            for other in self._pods[name]
        )


def _list_shortages(free: Mapping[str, float], pod: PodSummary) -> list[str]:
    """Return the resources of which the pod requests more than a node has free."""
    return [
        resource
        for resource, amount in pod.requests.items()
        if amount > free.get(resource, 0) + _ROUNDING_ERROR
    ]


def _subtract_requests(free: Mapping[str, float], pod: PodSummary) -> dict[str, float]:
    """Return what a node has free once it runs the pod."""
    return {resource: amount - pod.requests.get(resource, 0) for resource, amount in free.items()}
