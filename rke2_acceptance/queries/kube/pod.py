"""The Pod model, with the fields that the scheduling and health checks need."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Literal

from msgspec import field

from rke2_acceptance.inventory.cluster import Label
from rke2_acceptance.queries import fields
from rke2_acceptance.queries.fields import JsonObject
from rke2_acceptance.queries.json_models import JsonModel, convert_json
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.kube.nodes import Condition, read_conditions

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

_MIRROR_ANNOTATION = "kubernetes.io/config.mirror"
# Kubernetes allows more than a day, but that is never intended and could overflow a date.
_MAX_GRACE_PERIOD_SECONDS = 86400


class OwnerReference(JsonModel, frozen=True):
    """A reference to the controller of an object, which recreates the object if it is deleted."""

    kind: str
    name: str
    uid: str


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
    """A Pod object.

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
        return self.phase in {"Succeeded", "Failed"}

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


class _Metadata(kube.NamespacedObjectMeta, frozen=True):
    uid: kube.NonEmptyStr
    annotations: dict[str, str] = field(default_factory=dict)
    owner_references: tuple[JsonObject, ...] = ()


class _Spec(JsonModel, frozen=True):
    node_name: str = ""
    containers: tuple[JsonObject, ...] = ()
    volumes: tuple[JsonObject, ...] = ()


class _ReasonAndMessage(JsonModel, frozen=True):
    reason: str = ""
    message: str = ""


class _Status(_ReasonAndMessage, frozen=True, kw_only=True):
    phase: Literal["Pending", "Running", "Succeeded", "Failed", "Unknown"]
    init_container_statuses: tuple[JsonObject, ...] = ()
    container_statuses: tuple[JsonObject, ...] = ()
    ephemeral_container_statuses: tuple[JsonObject, ...] = ()


class _RestartCount(JsonModel, frozen=True):
    name: str
    restart_count: int = 0


class _ContainerStatus(JsonModel, frozen=True):
    name: str
    ready: bool
    image: str = ""


def parse_pod(text: str) -> Pod:
    """Parse a Pod object in JSON."""
    return convert_pod(kube.parse_object(text, "Pod"))


def convert_pod(item: JsonObject) -> Pod:
    """Convert parsed JSON to a `Pod`, and raise `ParseError` if it is not a valid pod."""
    metadata, spec = (
        kube.read_field(item, "metadata", _Metadata),
        kube.read_field(item, "spec", _Spec),
    )
    status, conditions = kube.read_field(item, "status", _Status), read_conditions(item["status"])
    container_statuses = status.init_container_statuses + status.container_statuses
    restart_counts = convert_json(
        container_statuses + status.ephemeral_container_statuses, list[_RestartCount]
    )
    # The most specific reason comes first: a container's, then the pod's, then a condition's.
    reasons = [
        reason
        for entry in container_statuses
        if entry.get("ready") is not True
        for reason in _list_state_reasons(entry)
    ]
    reasons += [
        status.reason,
        *(condition.reason for condition in conditions if condition.status != "True"),
    ]
    return Pod(
        namespace=metadata.namespace,
        name=metadata.name,
        uid=metadata.uid,
        node=spec.node_name,
        phase=status.phase,
        mirror=_MIRROR_ANNOTATION in metadata.annotations,
        owners=tuple(convert_json(entry.get("kind"), str) for entry in metadata.owner_references),
        labels=kube.read_labels(item),
        requested_node_labels=(
            *kube.read_labels(item, "spec.nodeSelector"),
            *_iterate_affinity_labels(item),
        ),
        containers=tuple(map(_convert_container, status.container_statuses)),
        conditions=conditions,
        deleting=kube.is_being_deleted(item),
        accepted_by_kubelet="startTime" in item["status"],
        kubelet_uid=metadata.annotations.get(_MIRROR_ANNOTATION, metadata.uid),
        since=_find_last_change_time(item["metadata"], conditions),
        reason=next(filter(None, reasons), ""),
        status_reason=status.reason,
        message=status.message,
        restart_counts=tuple((count.name, count.restart_count) for count in restart_counts),
        controller=find_controller(item["metadata"]),
        images=tuple(
            str(entry.get("image")) for entry in spec.containers + status.container_statuses
        ),
        empty_dir_volumes=tuple(
            convert_json(entry.get("name"), str) for entry in spec.volumes if "emptyDir" in entry
        ),
    )


def find_controller(metadata: JsonObject) -> OwnerReference | None:
    """Return the owner reference that is marked as the controller, or None if there is none."""
    owners = kube.get_object_list(metadata, "ownerReferences")
    return next(
        (
            convert_json(owner, OwnerReference)
            for owner in owners
            if owner.get("controller") is True
        ),
        None,
    )


def _get_container_states(container: JsonObject) -> list[JsonObject]:
    """Return the `waiting` and `terminated` states of a container status, empty if unset."""
    return [
        kube.get_object_field(kube.get_object_field(container, "state"), key)
        for key in ("waiting", "terminated")
    ]


def _list_state_reasons(container: JsonObject) -> list[str]:
    """Return the reasons of a container's `waiting` and `terminated` states, empty if unset."""
    return [
        convert_json(state.get("reason", ""), str) for state in _get_container_states(container)
    ]


def _convert_container(status: JsonObject) -> Container:
    """Convert one entry of a pod's container statuses to a Container."""
    waiting, terminated = _get_container_states(status)
    container, state = (
        convert_json(status, _ContainerStatus),
        convert_json(waiting or terminated, _ReasonAndMessage),
    )
    code = convert_json(terminated["exitCode"], int) if "exitCode" in terminated else None
    return Container(
        container.name, container.ready, container.image, state.reason, state.message, code
    )


def _find_last_change_time(
    metadata: JsonObject, conditions: Sequence[Condition]
) -> datetime | None:
    """Return when the pod entered its current state.

    This is the time of its deletion request, or else the last transition of its Ready or
    PodScheduled condition, or else its creation time.
    """
    if due := fields.parse_optional_time(metadata.get("deletionTimestamp")):
        grace = convert_json(metadata.get("deletionGracePeriodSeconds", 0), int)
        return due - timedelta(seconds=max(0, min(grace, _MAX_GRACE_PERIOD_SECONDS)))
    since = {condition.type: condition.since for condition in conditions}
    changed = since.get("Ready") or since.get("PodScheduled")
    return changed or fields.parse_optional_time(metadata.get("creationTimestamp"))


def _iterate_affinity_labels(item: JsonObject) -> Iterator[Label]:
    """Yield the labels in the `In` expressions of a pod's required and preferred node affinity."""
    affinity = kube.read_field(item, "spec.affinity.nodeAffinity", JsonObject)
    required = kube.get_object_field(affinity, "requiredDuringSchedulingIgnoredDuringExecution")
    preferred = kube.get_object_list(affinity, "preferredDuringSchedulingIgnoredDuringExecution")
    terms = kube.get_object_list(required, "nodeSelectorTerms")
    for term in terms + [kube.get_object_field(row, "preference") for row in preferred]:
        for row in kube.get_object_list(term, "matchExpressions"):
            if convert_json(row.get("operator"), str) == "In":
                key = convert_json(row.get("key"), str)
                yield from (
                    Label(key, value) for value in convert_json(row.get("values"), list[str])
                )
