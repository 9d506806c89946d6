"""Queries and parses Deployments, ReplicaSets and StatefulSets."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.queries.json_models import JsonModel, convert_json
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.pod import OwnerReference, find_controller
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import ParseError

if TYPE_CHECKING:
    from rke2_acceptance.queries.fields import JsonObject


class Controllers(Observer):
    """Queries of the controllers that maintain a number of pod replicas."""

    @query
    def all_controllers(self) -> Query[tuple[Controller, ...]]:
        """Return all Deployments, ReplicaSets and StatefulSets, queried through the VIP."""
        by_kind = yield [
            self._query_kind(kind) for kind in ("Deployment", "ReplicaSet", "StatefulSet")
        ]
        return tuple(controller for controllers in by_kind for controller in controllers)

    def _query_kind(self, kind: str) -> Query[tuple[Controller, ...]]:
        """List the workloads of one kind, such as Deployment, in all namespaces."""
        result = yield objects.build_list_request(self.cluster, f"/apis/apps/v1/{kind.lower()}s")
        return objects.parse_response(result, lambda text: parse_controllers(text, kind))


@dataclass(frozen=True, slots=True)
class Controller:
    """One Deployment, ReplicaSet or StatefulSet.

    Attributes:
        desired: The number of replicas in its spec.
        ready: The number of ready replicas in its status.
        is_status_current: Whether the status reflects the current generation of the spec.
        controller: Its owner, such as the Deployment of a ReplicaSet.
    """

    kind: str
    namespace: str
    name: str
    uid: str
    desired: int
    ready: int
    is_status_current: bool
    controller: OwnerReference | None

    def __str__(self) -> str:
        return f"{self.kind} {self.namespace}/{self.name}"


class _Metadata(kube.NamespacedObjectMeta, frozen=True):
    uid: str
    generation: int = 0


class _Status(JsonModel, frozen=True):
    observed_generation: int = 0
    ready_replicas: int = 0


def parse_controllers(text: str, kind: str) -> tuple[Controller, ...]:
    """Parse a list of controllers of one kind, whose items may omit the `kind` field."""
    return tuple(_parse_controller(item, kind) for item in kube.parse_list_items(text))


def _parse_controller(item: JsonObject, kind: str) -> Controller:
    """Parse the name, owner and replica counts of a workload such as a Deployment."""
    if item.get("kind", kind) != kind:
        raise ParseError(f"an item is not a {kind}")
    metadata, status = (
        kube.read_field(item, "metadata", _Metadata),
        kube.read_field(item, "status", _Status),
    )
    desired, ready = (
        convert_json(kube.get_object_field(item, "spec").get("replicas", 1), int),
        status.ready_replicas,
    )
    is_current, owner = (
        status.observed_generation >= metadata.generation,
        find_controller(item["metadata"]),
    )
    return Controller(
        kind, metadata.namespace, metadata.name, metadata.uid, desired, ready, is_current, owner
    )
