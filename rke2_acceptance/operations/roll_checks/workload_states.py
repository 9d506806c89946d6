"""Reads how many pods each workload has, and keeps the records with which a roll compares that.

`before` stores the records in the baseline. `next` and `watch` store those that have changed in
their events, so that a workload which becomes available during the roll must stay available too.
"""

import hashlib
from collections.abc import Container, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

import msgspec

from rke2_acceptance.cluster.queries.kube.lists import get_objects, get_pods, request_list
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.kube.workloads import (
    WORKLOAD_KINDS,
    Deployment,
    ReplicaSet,
    Workload,
)
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.procedures.rolls.events import EventType
lazy from rke2_acceptance.cluster.queries.kube.pods import PodSummary
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.operations.roll_checks.context import RollContext

_SYSTEM_NAMESPACES: Final = frozenset(
    {"kube-system", "tigera-operator", "calico-system", "calico-apiserver"}
)
_REVISION_ANNOTATIONS: Final = (
    "deployment.kubernetes.io/revision",
    "deprecated.daemonset.template.generation",
)
_RECORDS: Final = "workload_records"
_MAX_KEY_LENGTH: Final = 400
_REVISION_LENGTH: Final = 10


class WorkloadRecord(msgspec.Struct, frozen=True, omit_defaults=True):
    """What a roll remembers of a workload. Earlier releases stored only the first two fields.

    Attributes:
        generation: The generation of its spec, which scaling raises too.
        revision: A digest that changes with its pod template, if the workload reports one.
        programs: The names of its images, by which it is recognized under another name.
        is_pod_group: Whether it is the pods of an operator's resource, or a pod without an owner.
        nodes: For a group, the node of each Ready pod, unless that node had passed already.
    """

    desired: int
    available: int
    generation: int = 0
    revision: str = ""
    programs: tuple[str, ...] = ()
    is_pod_group: bool = False
    nodes: tuple[str, ...] = ()


@dataclass(slots=True)
class WorkloadState:
    """A Deployment, StatefulSet or DaemonSet, or else the pods that have some other owner.

    Attributes:
        replica_sets: Its ReplicaSets, if they have no Deployment, like those of an Argo Rollout.
        ready_nodes: The node of each Ready pod.
        unready_nodes: The node of each other pod, which is empty if it is not scheduled.
        unready_pod: The name of one of those pods.
        terminating: How many of those pods are being deleted.
    """

    controller: Workload | None = None
    replica_sets: list[ReplicaSet] = field(default_factory=list)
    ready_nodes: list[str] = field(default_factory=list)
    unready_nodes: list[str] = field(default_factory=list)
    unready_pod: str = ""
    terminating: int = 0

    def add(self, pod: PodSummary) -> None:
        """Count one of its pods."""
        if pod.ready and not pod.deletion_due:
            self.ready_nodes.append(pod.node)
            return
        self.unready_nodes.append(pod.node)
        self.unready_pod = str(pod)
        self.terminating += pod.deletion_due is not None

    @property
    def desired(self) -> int:
        """Return how many pods it should have. For an operator, that is as many as exist."""
        if self.controller:
            return self.controller.desired
        if self.replica_sets:
            return sum(replica_set.desired for replica_set in self.replica_sets)
        return len(self.ready_nodes) + len(self.unready_nodes) - self.terminating

    @property
    def available(self) -> int:
        """Return how many pods are available. A status can be stale, so the pods count too."""
        ready = len(self.ready_nodes)
        if self.controller is None:
            return ready
        if ready or self.unready_nodes or is_system_namespace(self.controller.namespace):
            return min(ready, self.controller.available)
        return self.controller.available

    @property
    def is_complete(self) -> bool:
        """Return whether all of its pods are available."""
        return self.available >= self.desired

    @property
    def is_rolling_out(self) -> bool:
        """Return whether its controller has yet to replace some of its pods."""
        return self.controller is not None and self.controller.is_rolling_out

    @property
    def remaining_work(self) -> dict[str, int]:
        """Return what is left to do, for `Finding.remaining`."""
        work = self.controller.remaining_work if self.controller else {}
        return work | {"unavailable pods": self.desired - self.available}

    @property
    def programs(self) -> tuple[str, ...]:
        """Return the names of its images, without their registries and tags."""
        containers = self.controller.spec.template.spec.containers if self.controller else ()
        return tuple(sorted({sanitize(item.program, _MAX_KEY_LENGTH) for item in containers}))

    @property
    def revision(self) -> str:
        """Return a digest that changes with the pod template, or "" if nothing describes that."""
        active = [replica_set for replica_set in self.replica_sets if replica_set.desired]
        newest = max(active, key=lambda item: item.metadata.exists_since, default=None)
        if (controller := self.controller or newest) is None:
            return ""
        annotations = controller.metadata.annotations
        parts = [annotations.get(name, "") for name in _REVISION_ANNOTATIONS]
        parts += [controller.status.update_revision, *controller.images]
        if not any(parts):
            return ""
        text = " ".join([controller.uid, *parts])
        return hashlib.sha256(text.encode(errors="replace")).hexdigest()[:_REVISION_LENGTH]

    def count_pods_lost_with(self, nodes: Container[str]) -> int:
        """Return how many pods it cannot have for as long as these nodes are away.

        An evicted pod counts only if it cannot be replaced, or its replacement fits on no node.
        """
        stranded = sum(node in nodes for node in self.unready_nodes)
        if self.controller and not isinstance(self.controller, Deployment):
            return stranded
        evicted = min(stranded, self.terminating)
        return stranded - evicted + min(evicted, self.unready_nodes.count(""))

    def was_changed_since(self, record: WorkloadRecord) -> bool:
        """Return whether its owner has changed its pod template since. Scaling is no change."""
        if (controller := self.controller) is None:
            return bool(record.revision) and self.revision != record.revision
        is_stuck = controller.status.find("Progressing", "False") is not None
        if isinstance(controller, Deployment) and controller.has_old_pods and not is_stuck:
            return True
        if not record.generation:
            return False
        if self.revision or record.revision:
            return self.revision != record.revision
        is_scaled = controller.desired != record.desired and not controller.has_old_pods
        return controller.metadata.generation != record.generation and not is_scaled

    def to_record(self, passed_nodes: Container[str]) -> WorkloadRecord:
        """Return what the roll remembers of this state."""
        available = min(self.available, self.desired)
        if self.controller is None:
            nodes = sorted(node for node in self.ready_nodes if node not in passed_nodes)
            return WorkloadRecord(
                self.desired,
                available,
                revision=self.revision,
                is_pod_group=True,
                nodes=tuple(nodes),
            )
        generation = self.controller.metadata.generation
        return WorkloadRecord(self.desired, available, generation, self.revision, self.programs)


def is_system_namespace(namespace: str) -> bool:
    """Return whether RKE2's charts or their operators run their workloads there."""
    return namespace in _SYSTEM_NAMESPACES


def get_namespace(key: str) -> str:
    """Return the namespace in a key such as `Deployment namespace/name`."""
    return key.partition(" ")[2].partition("/")[0]


def query_workload_states(roll: RollContext) -> Query[dict[str, WorkloadState]]:
    """Return the workloads of all namespaces by their keys, from the lists that health reads too.

    Static pods have gates of their own, and pods that are meant to end are left out.
    """
    yield [request_list(roll.cluster, kind.path) for kind in (*WORKLOAD_KINDS, PodObject)]
    states: dict[str, WorkloadState] = {}
    by_owner: dict[tuple[str, str], WorkloadState] = {}
    for kind in WORKLOAD_KINDS:
        for controller in get_objects(roll, kind):
            state = WorkloadState(controller)
            by_owner[controller.pod_owner, str(controller)] = state
            if not controller.deleting:
                states[sanitize(controller.kind_and_name, _MAX_KEY_LENGTH)] = state
    for pod in get_pods(roll):
        if owner := by_owner.get((pod.owner, pod.workload)):
            if not pod.finished:
                owner.add(pod)
        elif pod.owner not in {"Job", "Node"} and not pod.runs_to_completion:
            key = sanitize(f"{pod.owner or 'Pod'} {pod.workload}", _MAX_KEY_LENGTH)
            states.setdefault(key, WorkloadState()).add(pod)
    # The list of ReplicaSets is long, and most clusters have only those of their Deployments.
    if any(key.startswith("ReplicaSet ") for key in (*states, *roll.baseline.get("workloads", ()))):
        yield request_list(roll.cluster, ReplicaSet.path)
        for replica_set in get_objects(roll, ReplicaSet):
            # Its pods are grouped by its name without the hash of their template.
            stem = replica_set.name.rpartition("-")[0] or replica_set.name
            name = f"{replica_set.namespace}/{stem}"
            if ("ReplicaSet", name) not in by_owner and not replica_set.deleting:
                key = sanitize(f"ReplicaSet {name}", _MAX_KEY_LENGTH)
                states.setdefault(key, WorkloadState()).replica_sets.append(replica_set)
    return states


def store_in_baseline(roll: RollContext, states: Mapping[str, WorkloadState]) -> None:
    """Put the records into the baseline, beside the counts that every stored roll has."""
    records = {key: state.to_record(()) for key, state in states.items()}
    roll.baseline["workloads"] = {
        key: [record.desired, record.available] for key, record in records.items()
    }
    roll.baseline[_RECORDS] = msgspec.to_builtins(records)


def has_pod_records(roll: RollContext) -> bool:
    """Return whether the baseline has the pods of operators, which an earlier release left out."""
    return _RECORDS in roll.baseline


def save_records(roll: RollContext, records: Mapping[str, WorkloadRecord]) -> None:
    """Keep new records with the step's event, which is stored only if the step passes."""
    roll.saved.pop(_RECORDS, None)
    if records:
        roll.saved[_RECORDS] = msgspec.to_builtins(records)


def load_records(roll: RollContext) -> dict[str, WorkloadRecord]:
    """Return the latest record of each workload."""
    stored: dict[str, Any] = {
        key: {"desired": desired, "available": available}
        for key, (desired, available) in roll.baseline["workloads"].items()
    }
    stored |= roll.baseline.get(_RECORDS, {})
    for event in roll.state.events:
        if event.type in {EventType.RESERVED, EventType.NODE_PASSED}:
            stored |= event.data.get("facts", {}).get(_RECORDS, {})
    return msgspec.convert(stored, dict[str, WorkloadRecord])
