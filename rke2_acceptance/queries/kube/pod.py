"""One pod, as the API has it, with what placing and health need."""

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
# A day: Kubernetes allows more, nobody means it, and far more would not be a date.
_MAX_GRACE_PERIOD_SECONDS = 86400


class OwnerReference(JsonModel, frozen=True):
    """The one object that controls another, which it makes again when it is gone."""

    kind: str
    name: str
    uid: str


@dataclass(frozen=True, slots=True)
class Container:
    """One container as the kubelet tells of it; those that prepare a pod (init) are none.

    Attributes:
        reason: why it waits or ended (`ImagePullBackOff`, `Completed`); empty while it runs.
        message: the same in more words.
        exit_code: None until it has ended.
    """

    name: str
    ready: bool
    image: str = ""
    reason: str = ""
    message: str = ""
    exit_code: int | None = None


@dataclass(frozen=True, slots=True)
class Pod:
    """One Pod object.

    Attributes:
        node: where it is bound; empty while it is not.
        mirror: it mirrors a static pod.
        owners: kinds of its owners (`DaemonSet`, `ReplicaSet`, …).
        requested_node_labels: node labels its nodeSelector and node affinity name with a value (`In`).
        deleting: it has a deletionTimestamp.
        accepted_by_kubelet: the kubelet of its node has taken it.
        kubelet_uid: the UID the kubelet knows it by; a static pod's is not that of its mirror.
        since: when it became what it is; None if the API does not tell.
        reason: why it is not Ready, in Kubernetes' word (`CrashLoopBackOff`, `Evicted`,
            `Unschedulable`); empty if there is none.
        status_reason: why it ended or was refused as a whole, if it was (`Evicted`, `NodeAffinity`).
        message: the same in more words.
        restart_counts: every container that may have logged, those that prepare the pod (init) and that
            look into it (ephemeral) included, and how often each was started again.
        controller: None for a bare pod.
        empty_dir_volumes: names of its emptyDir volumes, whose data end with it.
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
        """It runs no more, and never will again: Succeeded or Failed."""
        return self.phase in {"Succeeded", "Failed"}

    @property
    def healthy(self) -> bool:
        """Running and Ready, at least one container, all of them ready, not being deleted.

        A dead node's containers stay ready in the API; only the Ready condition tells of it.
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
        """Of all its containers together."""
        return sum(restarts for _, restarts in self.restart_counts)

    @property
    def unready_containers(self) -> tuple[Container, ...]:
        """Its containers that are not ready."""
        return tuple(container for container in self.containers if not container.ready)

    def get_condition(self, condition_type: str) -> Condition | None:
        """The condition of exactly that type."""
        return next((each for each in self.conditions if each.type == condition_type), None)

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
    """One Pod as JSON."""
    return convert_pod(kube.parse_object(text, "Pod"))


def convert_pod(item: JsonObject) -> Pod:
    """A Pod object; `ParseError` if it is none."""
    about, spec = kube.read_field(item, "metadata", _Metadata), kube.read_field(item, "spec", _Spec)
    status, conditions = kube.read_field(item, "status", _Status), read_conditions(item["status"])
    every = status.init_container_statuses + status.container_statuses
    logging = convert_json(every + status.ephemeral_container_statuses, list[_RestartCount])
    # The most telling one first: a container's, the pod's, that of a condition.
    reasons = [
        why for row in every if row.get("ready") is not True for why in _list_state_reasons(row)
    ]
    reasons += [status.reason, *(each.reason for each in conditions if each.status != "True")]
    return Pod(
        namespace=about.namespace,
        name=about.name,
        uid=about.uid,
        node=spec.node_name,
        phase=status.phase,
        mirror=_MIRROR_ANNOTATION in about.annotations,
        owners=tuple(convert_json(row.get("kind"), str) for row in about.owner_references),
        labels=kube.read_labels(item),
        requested_node_labels=(
            *kube.read_labels(item, "spec.nodeSelector"),
            *_iterate_affinity_labels(item),
        ),
        containers=tuple(map(_convert_container, status.container_statuses)),
        conditions=conditions,
        deleting=kube.is_being_deleted(item),
        accepted_by_kubelet="startTime" in item["status"],
        kubelet_uid=about.annotations.get(_MIRROR_ANNOTATION, about.uid),
        since=_find_last_change_time(item["metadata"], conditions),
        reason=next(filter(None, reasons), ""),
        status_reason=status.reason,
        message=status.message,
        restart_counts=tuple((each.name, each.restart_count) for each in logging),
        controller=find_controller(item["metadata"]),
        images=tuple(str(row.get("image")) for row in spec.containers + status.container_statuses),
        empty_dir_volumes=tuple(
            convert_json(row.get("name"), str) for row in spec.volumes if "emptyDir" in row
        ),
    )


def find_controller(metadata: JsonObject) -> OwnerReference | None:
    """Which of an object's owners controls it."""
    owners = kube.get_object_list(metadata, "ownerReferences")
    return next(
        (convert_json(row, OwnerReference) for row in owners if row.get("controller") is True), None
    )


def _get_container_states(container: JsonObject) -> list[JsonObject]:
    return [
        kube.get_object_field(kube.get_object_field(container, "state"), key)
        for key in ("waiting", "terminated")
    ]


def _list_state_reasons(container: JsonObject) -> list[str]:
    return [
        convert_json(state.get("reason", ""), str) for state in _get_container_states(container)
    ]


def _convert_container(status: JsonObject) -> Container:
    waiting, ended = _get_container_states(status)
    told, why = (
        convert_json(status, _ContainerStatus),
        convert_json(waiting or ended, _ReasonAndMessage),
    )
    code = convert_json(ended["exitCode"], int) if "exitCode" in ended else None
    return Container(told.name, told.ready, told.image, why.reason, why.message, code)


def _find_last_change_time(
    metadata: JsonObject, conditions: Sequence[Condition]
) -> datetime | None:
    """When its deletion was asked for; else the last change of its readiness; else its birth."""
    if due := fields.parse_optional_time(metadata.get("deletionTimestamp")):
        grace = convert_json(metadata.get("deletionGracePeriodSeconds", 0), int)
        return due - timedelta(seconds=max(0, min(grace, _MAX_GRACE_PERIOD_SECONDS)))
    since = {each.type: each.since for each in conditions}
    changed = since.get("Ready") or since.get("PodScheduled")
    return changed or fields.parse_optional_time(metadata.get("creationTimestamp"))


def _iterate_affinity_labels(item: JsonObject) -> Iterator[Label]:
    """Labels named by required and preferred node affinity alike: both say where it belongs."""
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
