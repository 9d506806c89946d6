"""The views of a Pod: `Pod` for gates and fixtures, and the small `PodSummary` for health."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from rke2_acceptance.inventory.cluster import Label
from rke2_acceptance.queries.kube.model import parse_object
from rke2_acceptance.queries.kube.pod_model import FINISHED_PHASES, PodObject, StateDetails

if TYPE_CHECKING:
    from rke2_acceptance.queries.kube.model import Condition, OwnerReference
    from rke2_acceptance.queries.kube.pod_model import ContainerStatus

_MIRROR_ANNOTATION = "kubernetes.io/config.mirror"
# Kubernetes allows more than a day, but that is never intended and could overflow a date.
_MAX_GRACE_PERIOD_SECONDS = 86400


@dataclass(frozen=True, slots=True)
class Container:
    """The status of a regular container (not an init container), as the kubelet reports it.

    Attributes:
        reason: Why the container is waiting or terminated, such as `ImagePullBackOff` or
            `Completed`. It is empty while the container runs.
        message: The detailed message for `reason`.
        exit_code: The exit code, or None until the container has terminated.
    """

    name: str
    ready: bool
    image: str = ""
    reason: str = ""
    message: str = ""
    exit_code: int | None = None


@dataclass(frozen=True, slots=True)
class Pod:
    """The view of a Pod that gates and fixtures use.

    Attributes:
        node: The node that the pod is bound to, or empty if it is not scheduled.
        mirror: Whether this is the mirror pod of a static pod.
        owners: The kinds of its owners, such as `DaemonSet` or `ReplicaSet`.
        requested_node_labels: The node labels in its nodeSelector and in the `In` expressions of
            its node affinity.
        deleting: Whether it has a deletionTimestamp.
        accepted_by_kubelet: Whether the kubelet of its node has accepted it.
        kubelet_uid: The UID that the kubelet uses. A static pod's UID differs from its mirror's.
        since: When it entered its current state, or None if the API does not report that.
        reason: The Kubernetes reason why it is not Ready, such as `CrashLoopBackOff`, `Evicted` or
            `Unschedulable`, or empty if there is none.
        status_reason: Why the whole pod was terminated or rejected, such as `Evicted` or
            `NodeAffinity`.
        message: The detailed message for `status_reason`.
        restart_counts: The name and restart count of every container that may have a log, including
            init and ephemeral containers.
        controller: Its controller, or None for a bare pod.
        empty_dir_volumes: The names of its emptyDir volumes, whose data is deleted with the pod.
    """

    namespace: str
    name: str
    uid: str
    node: str
    phase: str
    mirror: bool
    owners: tuple[str, ...]
    labels: tuple[Label, ...]
    requested_node_labels: tuple[Label, ...]
    containers: tuple[Container, ...]
    conditions: tuple[Condition, ...]
    deleting: bool
    accepted_by_kubelet: bool = True
    kubelet_uid: str = ""
    since: datetime | None = None
    reason: str = ""
    status_reason: str = ""
    message: str = ""
    restart_counts: tuple[tuple[str, int], ...] = ()
    controller: OwnerReference | None = None
    empty_dir_volumes: tuple[str, ...] = ()
    images: tuple[str, ...] = ()

    @property
    def finished(self) -> bool:
        """Return whether the pod is in a terminal phase, Succeeded or Failed."""
        return self.phase in FINISHED_PHASES

    @property
    def healthy(self) -> bool:
        """Return whether the pod is Running and Ready, and is not being deleted.

        It must also have at least one container, and all its containers must be ready. The
        containers on a dead node stay ready in the API, so only the Ready condition reveals that
        case.
        """
        ready = self.get_condition("Ready")
        return (
            self.phase == "Running"
            and not self.deleting
            and bool(self.containers)
            and all(container.ready for container in self.containers)
            and ready is not None
            and ready.status == "True"
        )

    @property
    def restarts(self) -> int:
        """Return the total restart count of all containers."""
        return sum(restarts for _, restarts in self.restart_counts)

    @property
    def unready_containers(self) -> tuple[Container, ...]:
        """Return the containers that are not ready."""
        return tuple(container for container in self.containers if not container.ready)

    def get_condition(self, condition_type: str) -> Condition | None:
        """Return the condition of the given type, or None if the pod does not have it."""
        return next(
            (condition for condition in self.conditions if condition.type == condition_type), None
        )

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


def parse_pod(text: str) -> Pod:
    """Parse a Pod object in JSON."""
    return convert_pod(parse_object(text, PodObject))


def convert_pod(pod: PodObject) -> Pod:
    """Return the view of a pod that gates and fixtures use."""
    metadata = pod.metadata
    spec = pod.spec
    status = pod.status
    started_containers = status.init_container_statuses + status.container_statuses
    # The most specific reason comes first: a container's, then the pod's, then a condition's.
    reasons = [
        *(_get_state(container).reason for container in started_containers if not container.ready),
        status.reason,
        *(condition.reason for condition in status.conditions if condition.status != "True"),
    ]
    affinity_labels = (
        Label(expression.key, value)
        for expression in spec.node_expressions
        if expression.operator == "In"
        for value in expression.values
    )
    return Pod(
        namespace=pod.namespace,
        name=pod.name,
        uid=pod.uid,
        node=spec.node_name,
        phase=status.phase,
        mirror=_MIRROR_ANNOTATION in metadata.annotations,
        owners=tuple(owner.kind for owner in metadata.owner_references),
        labels=tuple(Label(*pair) for pair in metadata.labels.items()),
        requested_node_labels=(
            *(Label(*pair) for pair in spec.node_selector.items()),
            *affinity_labels,
        ),
        containers=tuple(map(_convert_container, status.container_statuses)),
        conditions=status.conditions,
        deleting=pod.deleting,
        accepted_by_kubelet=status.start_time is not None,
        kubelet_uid=metadata.annotations.get(_MIRROR_ANNOTATION, pod.uid),
        since=_find_last_change_time(pod),
        reason=next(filter(None, reasons), ""),
        status_reason=status.reason,
        message=status.message,
        restart_counts=tuple(
            (container.name, container.restart_count)
            for container in started_containers + status.ephemeral_container_statuses
        ),
        controller=pod.controller,
        images=(
            *(container.image for container in spec.containers),
            *(container.image for container in status.container_statuses),
        ),
        empty_dir_volumes=tuple(
            volume.name for volume in spec.volumes if volume.empty_dir is not None
        ),
    )


def _get_state(container: ContainerStatus) -> StateDetails:
    """Return why a container is waiting or terminated. The details are empty while it runs."""
    return container.state.waiting or container.state.terminated or StateDetails()


def _convert_container(status: ContainerStatus) -> Container:
    """Return the view of one entry of a pod's container statuses."""
    state = _get_state(status)
    return Container(
        status.name, bool(status.ready), status.image, state.reason, state.message, state.exit_code
    )


def _find_last_change_time(pod: PodObject) -> datetime | None:
    """Return when the pod entered its current state.

    This is the time of its deletion request, or else the last transition of its Ready or
    PodScheduled condition, or else its creation time.
    """
    due = pod.metadata.deletion_due
    if due and due.year >= 1970:
        grace = min(pod.metadata.deletion_grace_period_seconds, _MAX_GRACE_PERIOD_SECONDS)
        return due - timedelta(seconds=max(0, grace))
    since = {condition.type: condition.since for condition in pod.status.conditions}
    return since.get("Ready") or since.get("PodScheduled") or pod.metadata.created
