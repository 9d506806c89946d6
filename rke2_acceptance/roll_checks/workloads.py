"""Queries of the cluster's workloads and volume claims, reduced to what a roll compares."""

from __future__ import annotations

import shlex
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar, cast

from rke2_acceptance.health.queries.objects import Object, Status, Struct, decode
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.kube import objects

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.queries.requests import Result

ObjectT = TypeVar("ObjectT", bound=Object)

CNI_AGENT: Final = r"[^/]+/((rke2-)?canal|calico-node|cilium|kube-flannel(-ds)?)"
"""Matches `namespace/name` of the DaemonSet of every CNI that RKE2 bundles."""
_KINDS: Final = ("Deployment", "StatefulSet", "DaemonSet")


@dataclass(frozen=True, slots=True)
class Workload:
    """A Deployment, StatefulSet or DaemonSet.

    Attributes:
        name: Its namespace and name, as `namespace/name`.
        is_rolling_out: Whether its controller has yet to replace some of its pods.
    """

    kind: str
    name: str
    desired: int
    available: int
    is_rolling_out: bool


class _List(Struct, Generic[ObjectT], frozen=True):
    items: list[ObjectT]


class _Strategy(Struct, frozen=True):
    type: str = ""


class _WorkloadSpec(Struct, frozen=True):
    replicas: int = 1
    paused: bool = False
    update_strategy: _Strategy = _Strategy()


class _WorkloadStatus(Struct, frozen=True):
    observed_generation: int | None = None
    available_replicas: int = 0
    ready_replicas: int = 0
    unavailable_replicas: int = 0
    updated_replicas: int | None = None
    desired_number_scheduled: int = 0
    updated_number_scheduled: int = 0
    number_available: int = 0


class _WorkloadObject(Object, frozen=True):
    spec: _WorkloadSpec = _WorkloadSpec()
    status: _WorkloadStatus = _WorkloadStatus()


class _ClaimSpec(Struct, frozen=True):
    volume_name: str = ""


class Claim(Object, frozen=True):
    """A PersistentVolumeClaim."""

    spec: _ClaimSpec = _ClaimSpec()
    status: Status = Status()


def read_list(result: Result, kind: type[ObjectT]) -> dict[str, ObjectT]:
    """Return the objects of a list by `namespace/name`, except those that are being deleted."""
    listing = objects.parse_response(result, lambda text: decode(text, cast("Any", _List)[kind]))
    return {
        sanitize(str(item.metadata), 320): item
        for item in listing.items
        if not item.metadata.deletion_timestamp
    }


def query_list(cluster: Cluster, path: str, kind: type[ObjectT]) -> Query[dict[str, ObjectT]]:
    """Request the list at `path`, and return it as `read_list` does."""
    return read_list((yield objects.build_list_request(cluster, path)), kind)


def query_claims(cluster: Cluster) -> Query[dict[str, Claim]]:
    """Return the PersistentVolumeClaims, except the ephemeral ones that belong to a pod."""
    claims: dict[str, Claim] = yield query_list(cluster, "/api/v1/persistentvolumeclaims", Claim)
    return {
        name: claim
        for name, claim in claims.items()
        if not any(owner.kind == "Pod" for owner in claim.metadata.owner_references)
    }


def query_workloads(cluster: Cluster) -> Query[dict[str, Workload]]:
    """Return the workloads of all namespaces, by keys such as `Deployment namespace/name`."""
    lists = yield {
        kind: query_list(cluster, f"/apis/apps/v1/{kind.lower()}s", _WorkloadObject)
        for kind in _KINDS
    }
    return {
        f"{kind} {name}": _convert_workload(kind, name, item)
        for kind, items in lists.items()
        for name, item in items.items()
    }


def _convert_workload(kind: str, name: str, item: _WorkloadObject) -> Workload:
    """Reduce an object to its counts, which each kind keeps in fields of its own."""
    spec, status = item.spec, item.status
    desired, available, updated = spec.replicas, status.available_replicas, status.updated_replicas
    if kind == "StatefulSet":
        available = status.ready_replicas
    elif kind == "DaemonSet":
        desired, available = status.desired_number_scheduled, status.number_available
        updated = status.updated_number_scheduled
    is_behind = (
        (updated is not None and updated < desired)
        # The old pods can all be available while a new one is crash-looping.
        or status.unavailable_replicas > max(0, desired - available)
        or (status.observed_generation or item.metadata.generation) < item.metadata.generation
    )
    is_manual = spec.paused or spec.update_strategy.type == "OnDelete"
    return Workload(kind, name, desired, available, is_behind and not is_manual)


def format_kubectl(verb: str, kind: str, name: str) -> str:
    """Return the kubectl command for an object that is named as `namespace/name`."""
    namespace, _, name = sanitize(name, 320).partition("/")
    return shlex.join(["kubectl", "-n", namespace, verb, kind.lower(), name])
