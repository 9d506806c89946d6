"""The controllers that keep so many replicas of a pod."""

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
    """The controllers."""

    @query
    def all_controllers(self) -> Query[tuple[Controller, ...]]:
        """Those of all namespaces, asked through the VIP."""
        found = yield [
            self._query_kind(kind) for kind in ("Deployment", "ReplicaSet", "StatefulSet")
        ]
        return tuple(each for of_kind in found for each in of_kind)

    def _query_kind(self, kind: str) -> Query[tuple[Controller, ...]]:
        answer = yield objects.build_list_request(self.cluster, f"/apis/apps/v1/{kind.lower()}s")
        return objects.parse_response(answer, lambda text: parse_controllers(text, kind))


@dataclass(frozen=True, slots=True)
class Controller:
    """One Deployment, ReplicaSet or StatefulSet.

    Attributes:
        desired: replicas it shall have.
        ready: replicas that are, by its own count.
        is_status_current: that count is of the present specification.
        controller: of a Deployment's ReplicaSet, the Deployment.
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
    """A list of controllers of one kind, whose items may leave their kind out."""
    return tuple(_parse_controller(item, kind) for item in kube.parse_list_items(text))


def _parse_controller(item: JsonObject, kind: str) -> Controller:
    if item.get("kind", kind) != kind:
        raise ParseError(f"one of them is no {kind}")
    about, status = (
        kube.read_field(item, "metadata", _Metadata),
        kube.read_field(item, "status", _Status),
    )
    wanted, ready = (
        convert_json(kube.get_object_field(item, "spec").get("replicas", 1), int),
        status.ready_replicas,
    )
    counted, owner = (
        status.observed_generation >= about.generation,
        find_controller(item["metadata"]),
    )
    return Controller(kind, about.namespace, about.name, about.uid, wanted, ready, counted, owner)
