"""Predicts whether pods would find another node, for health, drains and batches.

The model has the scheduler's filters for taints, node selectors, node affinity, the node affinity
of volumes, host ports, required anti-affinity and requests. It has no preemption, no affinity
between pods and no topology spread constraints.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from itertools import groupby
from operator import attrgetter
from typing import Final

import msgspec

from rke2_acceptance.cluster.queries.kube.conflicts import Conflicts, Neighbours, TermIndex
from rke2_acceptance.cluster.queries.kube.model import parse_quantity
from rke2_acceptance.cluster.queries.kube.node_masks import NodeMask, NodeMasks
from rke2_acceptance.common.messages.text import sanitize
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
lazy from rke2_acceptance.cluster.queries.kube.pod_model import NodeSelector, SchedulingRules
lazy from rke2_acceptance.cluster.queries.kube.pods import PodSummary
lazy from rke2_acceptance.cluster.queries.kube.storage import PersistentVolume

_MAX_TEXT_LENGTH: Final = 500
# Sums of fractional cores are not exact, and a pod that fills a node exactly still fits.
_ROUNDING_ERROR: Final = 1e-6
# This must name every field of a pod that decides where it fits.
_get_scheduling_fields: Final = attrgetter(
    "namespace",
    "labels",
    "requests",
    "rules",
    "anti_affinity",
    "host_ports",
    "claims",
    "ephemeral_claims",
)


class Obstacle(Enum):
    """What keeps a pod from every other node."""

    SELECTOR = "no other available node matches its selector, affinity and tolerations"
    VOLUME = "no other available node that could run it can attach its volume"
    OTHER_PODS = "anti-affinity or a host port keeps it from the other nodes that could run it"
    RESOURCES = "the other nodes that could run it have too few free resources"


class UnplacedPod(msgspec.Struct, frozen=True, gc=False):
    """A pod that would stay Pending, and the resources that the nodes lack for it, if any."""

    pod: PodSummary
    obstacle: Obstacle
    resources: tuple[str, ...] = ()

    def __str__(self) -> str:
        resources = f" ({', '.join(self.resources)})" if self.resources else ""
        return sanitize(f"{self.pod}: {self.obstacle.value}{resources}", _MAX_TEXT_LENGTH)


@dataclass(frozen=True, slots=True, eq=False)
class _Demand:
    """What a pod needs of a node. All pods that need the same share one instance.

    Attributes:
        allowed: The nodes that its selector, node affinity and tolerations allow.
        matching: Those of them that can attach its volumes.
        candidates: Those of them that have room for it before any other pod has moved.
    """

    requests: Mapping[str, float]
    conflicts: Conflicts
    allowed: NodeMask
    matching: NodeMask
    candidates: NodeMask


class Scheduler:
    """The nodes of a cluster with their pods, on which any number of outages can be tried."""

    def __init__(
        self,
        nodes: Mapping[str, RegisteredNode],
        pods: Iterable[PodSummary],
        volumes: Iterable[PersistentVolume],
    ) -> None:
        self._nodes = nodes
        self._masks = NodeMasks(nodes)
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
        self._available = self._masks.from_names(self._free)
        unfinished = [pod for pod in pods if not pod.finished]
        self._pods: dict[str, list[PodSummary]] = defaultdict(list)
        for pod in unfinished:
            self._pods[pod.node].append(pod)
            if pod.node in self._free:
                _subtract_requests(self._free[pod.node], pod.requests)
        self._replica_groups = _group_replicas(unfinished)
        self._terms = TermIndex(())
        self._neighbours = Neighbours(self._masks)
        self._index_conflicts(replicas[0] for replicas in self._replica_groups)
        self._allowed: dict[SchedulingRules | NodeSelector, NodeMask] = {}
        self._with_room: dict[tuple[str, float], NodeMask] = {}
        self._demands: dict[object, _Demand] = {}

    def list_movable_pods(self, node: str) -> list[PodSummary]:
        """Return the pods that would leave the node, or for "" those that wait for a node."""
        return [
            pod
            for pod in self._pods[node]
            if pod.owner not in {"DaemonSet", "Node"} and not pod.deletion_due
        ]

    def is_tied_to_node(self, pod: PodSummary) -> bool:
        """Return whether no other node could take the pod, even if all were available and large."""
        self._learn_terms([pod])
        demand = self._get_demand(pod)
        own_node = self._masks.from_names([pod.node])
        blocked = self._neighbours.find_blocked(demand.conflicts, emptied=own_node)
        return not demand.matching & ~own_node & ~blocked

    def place(self, pods: Iterable[PodSummary], without: Collection[str]) -> list[UnplacedPod]:
        """Return the pods that would stay Pending if the nodes in `without` were emptied.

        Each pod goes to the first node with room. Those with the fewest nodes to choose from go
        first, and among them the largest.
        """
        groups = _group_replicas(pods)
        self._learn_terms([replicas[0] for replicas in groups])
        choices = [(replicas[0], self._get_demand(replicas[0]), replicas) for replicas in groups]
        choices.sort(
            key=lambda choice: (choice[1].candidates.bit_count(), -choice[0].memory, -choice[0].cpu)
        )
        emptied = self._masks.from_names(without)
        outage = _Outage(self._masks, self._free, self._available, self._neighbours, emptied)
        unplaced = []
        for _, demand, replicas in choices:
            for index in range(len(replicas)):
                if not outage.place(demand):
                    obstacle, resources = outage.explain(demand)
                    unplaced += [UnplacedPod(pod, obstacle, resources) for pod in replicas[index:]]
                    break
        return unplaced

    def _learn_terms(self, pods: Sequence[PodSummary]) -> None:
        """Index the anti-affinity of pods that the cluster no longer has, such as evicted ones."""
        if not all(self._terms.terms.issuperset(pod.anti_affinity) for pod in pods):
            self._index_conflicts(pods)

    def _index_conflicts(self, pods: Iterable[PodSummary]) -> None:
        """Add these pods' anti-affinity terms, and record the conflicts of all pods on nodes."""
        terms = {term for pod in pods for term in pod.anti_affinity}
        self._terms = TermIndex(self._terms.terms | terms)
        self._neighbours = Neighbours(self._masks)
        for replicas in self._replica_groups:
            conflicts = self._terms.find_conflicts(replicas[0])
            if conflicts.marks:
                for name in {pod.node for pod in replicas if pod.node in self._nodes}:
                    self._neighbours.add(conflicts, name)

    def _get_demand(self, pod: PodSummary) -> _Demand:
        """Return what the pod needs of a node."""
        affinities = self._list_volume_affinities(pod)
        conflicts = self._terms.find_conflicts(pod)
        key = (pod.rules, affinities, conflicts, *pod.requests.items())
        if key not in self._demands:
            allowed = self._find_allowed_nodes(pod.rules, pod.rules.allow)
            matching = allowed
            for affinity in affinities:
                matching &= self._find_allowed_nodes(affinity, affinity.matches)
            candidates = matching & self._find_nodes_with_room(pod.requests)
            self._demands[key] = _Demand(pod.requests, conflicts, allowed, matching, candidates)
        return self._demands[key]

    def _list_volume_affinities(self, pod: PodSummary) -> tuple[NodeSelector, ...]:
        """Return where the pod's volumes can be attached. An ephemeral one is created again."""
        claims = (
            f"{pod.namespace}/{name}" for name in pod.claims if name not in pod.ephemeral_claims
        )
        return tuple(filter(None, map(self._volume_affinities.get, claims)))

    def _find_allowed_nodes(
        self, rules: SchedulingRules | NodeSelector, allow: Callable[[RegisteredNode], bool]
    ) -> NodeMask:
        """Return the nodes that the rules of a pod or a volume allow. Most share the result."""
        if rules not in self._allowed:
            names = (name for name, node in self._nodes.items() if allow(node))
            self._allowed[rules] = self._masks.from_names(names)
        return self._allowed[rules]

    def _find_nodes_with_room(self, requests: Mapping[str, float]) -> NodeMask:
        """Return the available nodes that have room for the requests before any pod has moved."""
        mask = self._available
        for request in requests.items():
            if request not in self._with_room:
                resource, amount = request
                names = (
                    name for name, free in self._free.items() if _has_room(free, resource, amount)
                )
                self._with_room[request] = self._masks.from_names(names)
            mask &= self._with_room[request]
        return mask


class _Outage:
    """The remaining nodes of a cluster, while pods are placed on them one after another."""

    def __init__(
        self,
        masks: NodeMasks,
        free: Mapping[str, Mapping[str, float]],
        available: NodeMask,
        neighbours: Neighbours,
        emptied: NodeMask,
    ) -> None:
        self._masks = masks
        self._free = dict(free)
        self._remaining = available & ~emptied
        self._neighbours = neighbours
        self._emptied = emptied
        self._placed = Neighbours(masks)
        # Nodes only fill up, so one that was too full for a demand need not be tried again.
        self._too_full: dict[_Demand, NodeMask] = defaultdict(int)

    def place(self, demand: _Demand) -> bool:
        """Put a pod on the first node that has room, and return whether there is one."""
        untried = demand.candidates & self._find_open_nodes(demand) & ~self._too_full[demand]
        for name in self._masks.iterate_names(untried):
            if _list_shortages(self._free[name], demand.requests):
                self._too_full[demand] |= self._masks.from_names([name])
                continue
            # The other outages share the original.
            room = dict(self._free[name])
            _subtract_requests(room, demand.requests)
            self._free[name] = room
            self._placed.add(demand.conflicts, name)
            return True
        return False

    def explain(self, demand: _Demand) -> tuple[Obstacle, tuple[str, ...]]:
        """Return the filter that rejected a pod's last nodes, and the resources that they lack."""
        if open_nodes := demand.matching & self._find_open_nodes(demand):
            name = next(self._masks.iterate_names(open_nodes))
            return Obstacle.RESOURCES, tuple(_list_shortages(self._free[name], demand.requests))
        if demand.matching & self._remaining:
            return Obstacle.OTHER_PODS, ()
        if demand.allowed & self._remaining:
            return Obstacle.VOLUME, ()
        return Obstacle.SELECTOR, ()

    def _find_open_nodes(self, demand: _Demand) -> NodeMask:
        """Return the remaining nodes from which no other pod keeps this one."""
        blocked = self._neighbours.find_blocked(demand.conflicts, self._emptied)
        blocked |= self._placed.find_blocked(demand.conflicts)
        return self._remaining & ~blocked


def _group_replicas(pods: Iterable[PodSummary]) -> list[list[PodSummary]]:
    """Split the pods into runs of consecutive pods that fit on the same nodes."""
    return [list(replicas) for _, replicas in groupby(pods, _get_scheduling_fields)]


def _list_shortages(free: Mapping[str, float], requests: Mapping[str, float]) -> list[str]:
    """Return the resources of which a pod requests more than a node has free."""
    return [
        resource for resource, amount in requests.items() if not _has_room(free, resource, amount)
    ]


def _has_room(free: Mapping[str, float], resource: str, amount: float) -> bool:
    """Return whether a node has that amount of the resource free."""
    return amount <= free.get(resource, 0) + _ROUNDING_ERROR


def _subtract_requests(free: dict[str, float], requests: Mapping[str, float]) -> None:
    """Reduce what a node has free by the requests of a pod."""
    for resource, amount in requests.items():
        if resource in free:
            free[resource] -= amount
