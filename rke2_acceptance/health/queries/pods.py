"""Reads all pods, and keeps only what the checks need of each, because there can be very many."""

from __future__ import annotations

import re
from datetime import datetime
from functools import lru_cache
from sys import intern
from typing import TYPE_CHECKING, Final

from msgspec import field

from rke2_acceptance.health.queries.objects import (
    LONG_AGO,
    Owner,
    Reference,
    Status,
    Struct,
    read_once,
)
from rke2_acceptance.queries.results import ParseError

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.health.context import HealthContext

PODS: Final = "/api/v1/pods"
_QUANTITY: Final = re.compile(r"([+-]?[\d.]+(?:[eE][+-]?\d+)?)([A-Za-z]{0,2})")
_FACTORS: Final = (
    {"n": 1e-9, "u": 1e-6, "m": 1e-3, "": 1.0}
    | {unit: 1000.0**power for power, unit in enumerate("kMGTPE", 1)}
    | {f"{unit}i": 1024.0**power for power, unit in enumerate("KMGTPE", 1)}
)
# A CronJob appends the scheduled time, in minutes since 1970, to the name of each Job.
_SCHEDULED_TIME: Final = re.compile(r"-\d{8}$")


class StateDetails(Struct, frozen=True):
    """Why and since when a container is waiting, running or terminated."""

    reason: str = ""
    message: str = ""
    exit_code: int = 0
    started_at: datetime | None = None
    finished_at: datetime | None = None


class _State(Struct, frozen=True):
    waiting: StateDetails | None = None
    running: StateDetails | None = None
    terminated: StateDetails | None = None


class Container(Struct, frozen=True):
    """The status of a container, an init container or a sidecar."""

    name: str
    ready: bool = False
    restart_count: int = 0
    state: _State = _State()
    last_state: _State = _State()


class Pod(Reference, frozen=True, kw_only=True):
    """What the checks need to know about a pod.

    Attributes:
        workload: `namespace/name` of its Deployment, CronJob or other controller. A static pod
            and a pod without a controller stand for themselves.
        owner: The kind of its direct owner, which is `Node` for a static pod.
        working: Whether it is meant to end, as a Job's pod is, and has a running container.
        since: When its readiness last changed, or else when it was created.
        deletion_due: The end of its grace period, if it is terminating.
        reason: Why it is not scheduled or not running, in Kubernetes' words.
        containers: Only those that are not ready, have restarted or have terminated.
        programs: The names of its containers' images, without registry and tag.
        cpu: The cores that it requests.
        memory: The bytes that it requests.
    """

    uid: str
    workload: str
    owner: str
    node: str
    phase: str
    ready: bool
    working: bool
    started: datetime | None
    since: datetime
    deletion_due: datetime | None
    reason: str
    containers: tuple[Container, ...]
    claims: tuple[str, ...]
    programs: frozenset[str]
    cpu: float
    memory: float

    @property
    def finished(self) -> bool:
        """Return whether it has succeeded or failed, and so will never run again."""
        return self.phase in {"Succeeded", "Failed"}


class _Metadata(Reference, frozen=True):
    uid: str = ""
    creation_timestamp: datetime | None = None
    deletion_timestamp: datetime | None = None
    owner_references: tuple[Owner, ...] = ()


class _Requests(Struct, frozen=True):
    cpu: str | float = 0
    memory: str | float = 0


class _Resources(Struct, frozen=True):
    requests: _Requests = _Requests()


class _ContainerSpec(Struct, frozen=True):
    image: str = ""
    resources: _Resources = _Resources()


class _Claim(Struct, frozen=True):
    claim_name: str = ""


class _Volume(Struct, frozen=True):
    name: str = ""
    claim: _Claim | None = field(name="persistentVolumeClaim", default=None)
    ephemeral: Struct | None = None


class _Spec(Struct, frozen=True):
    node_name: str = ""
    restart_policy: str = "Always"
    scheduling_gates: tuple[Struct, ...] = ()
    containers: tuple[_ContainerSpec, ...] = ()
    volumes: tuple[_Volume, ...] = ()


class _Status(Status, frozen=True):
    reason: str = ""
    start_time: datetime | None = None
    init_container_statuses: tuple[Container, ...] = ()
    container_statuses: tuple[Container, ...] = ()


class _Pod(Struct, frozen=True):
    metadata: _Metadata
    spec: _Spec = _Spec()
    status: _Status = _Status()


def get_pods(ctx: HealthContext) -> list[Pod]:
    """Return the pods of all namespaces. The list is shared and must not be changed."""
    return read_once(ctx, PODS, _Pod, _summarize_all)


def _summarize_all(objects: Iterable[_Pod]) -> list[Pod]:
    """Return the summary of each pod, and raise ParseError if there is none."""
    pods = list(map(_summarize, objects))
    if not pods:
        raise ParseError("the list has no pod, although kube-system always has some")
    return pods


def _summarize(pod: _Pod) -> Pod:
    """Return the parts of a pod's API object that the checks need."""
    metadata, spec, status = pod.metadata, pod.spec, pod.status
    owner = metadata.owner_references[0] if metadata.owner_references else Owner()
    condition = status.find("Ready") or status.find("PodScheduled")
    created = metadata.creation_timestamp or status.start_time or LONG_AGO
    is_ready = condition is not None and (condition.type, condition.status) == ("Ready", "True")
    reason = "SchedulingGated" if spec.scheduling_gates else status.reason
    if condition and not reason and condition.type == "PodScheduled":
        reason = ": ".join(filter(None, (condition.reason, condition.message)))
    containers = status.init_container_statuses + status.container_statuses
    requests = [container.resources.requests for container in spec.containers]
    return Pod(
        name=metadata.name,
        namespace=intern(metadata.namespace),
        uid=metadata.uid,
        workload=intern(f"{metadata.namespace}/{_name_workload(metadata.name, owner)}"),
        owner=intern(owner.kind),
        node=intern(spec.node_name),
        phase=intern(status.phase),
        ready=is_ready
        and status.phase == "Running"
        and all(container.ready for container in status.container_statuses),
        working=(owner.kind == "Job" or spec.restart_policy != "Always")
        and any(container.state.running for container in containers),
        started=status.start_time,
        since=(condition and condition.last_transition_time) or created,
        deletion_due=metadata.deletion_timestamp,
        reason=reason,
        containers=tuple(
            container
            for container in containers
            if container.restart_count
            or not container.ready
            or container.last_state.terminated
            or (container.state.terminated and container.state.terminated.reason != "Completed")
        ),
        claims=tuple(
            volume.claim.claim_name if volume.claim else f"{metadata.name}-{volume.name}"
            for volume in spec.volumes
            if volume.claim is not None or volume.ephemeral is not None
        ),
        programs=_name_programs(*(container.image for container in spec.containers)),
        cpu=sum(parse_quantity(request.cpu) for request in requests),
        memory=sum(parse_quantity(request.memory) for request in requests),
    )


@lru_cache(maxsize=1024)
def _name_programs(*images: str) -> frozenset[str]:
    """Return the images' bare names. The cache lets the pods of a workload share one set."""
    return frozenset(
        image.partition("@")[0].rpartition("/")[2].partition(":")[0] for image in images
    )


def _name_workload(pod: str, owner: Owner) -> str:
    """Return the name of the pod's Deployment, CronJob or other controller, or else its own."""
    if owner.kind == "ReplicaSet":
        return owner.name.rpartition("-")[0] or owner.name
    if owner.kind == "Job":
        return _SCHEDULED_TIME.sub("", owner.name)
    return pod if owner.kind in {"", "Node"} else owner.name


@lru_cache(maxsize=1024)
def parse_quantity(quantity: str | float) -> float:
    """Return the value of a Kubernetes quantity, such as `250m` or `2Gi`."""
    match = _QUANTITY.fullmatch(str(quantity))
    if not match or match[2] not in _FACTORS:
        raise ValueError(f"{quantity!r} is not a quantity")
    return float(match[1]) * _FACTORS[match[2]]
