"""Queries of namespaces, including which run created them and what blocks their deletion."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from rke2_acceptance.inventory.ownership import MANAGED_BY_LABEL, RUN_LABEL_KEY
from rke2_acceptance.queries import fields
from rke2_acceptance.queries.json_models import convert_json
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import KubeGet

if TYPE_CHECKING:
    from datetime import datetime

    from rke2_acceptance.inventory.cluster import Label
    from rke2_acceptance.queries.fields import JsonObject

_NAMESPACES_PATH = "/api/v1/namespaces"


class Namespaces(Observer):
    """Queries of namespaces, sent through the VIP."""

    @query
    def all_namespaces(self) -> Query[tuple[Namespace, ...]]:
        """Return all namespaces."""
        return objects.parse_response(
            (yield objects.build_list_request(self.cluster, _NAMESPACES_PATH)), parse_namespaces
        )

    @query
    def by_name(self, name: str) -> Query[Namespace | None]:
        """Return the named namespace, or None if the API reports that it does not exist."""
        result = yield KubeGet(build_namespace_path(name), self.cluster.limits.kubectl)
        return objects.parse_response_or_none(result, parse_namespace)


def build_namespace_path(name: str) -> str:
    """Return the API path of a namespace."""
    return f"{_NAMESPACES_PATH}/{name}"


@dataclass(frozen=True, slots=True)
class Namespace:
    """A Kubernetes namespace.

    Attributes:
        created: The creation time on the API server's clock, or None if it is not reported.
        terminating: Whether the namespace is being deleted.
        remaining: The API's messages about what blocks the deletion.
    """

    name: str
    uid: str
    labels: tuple[Label, ...]
    created: datetime | None = None
    terminating: bool = False
    remaining: tuple[str, ...] = ()

    @property
    def run_id(self) -> str | None:
        """Return the ID of the run that created the namespace, or None if this suite did not."""
        if MANAGED_BY_LABEL not in self.labels:
            return None
        return next((label.value for label in self.labels if label.key == RUN_LABEL_KEY), "")


class _Metadata(kube.ObjectMeta, frozen=True):
    uid: kube.NonEmptyStr
    creation_timestamp: Any = None


def parse_namespace(text: str) -> Namespace:
    """Parse a Namespace object in JSON."""
    return _convert_namespace(kube.parse_object(text, "Namespace"))


def parse_namespaces(text: str) -> tuple[Namespace, ...]:
    """Parse a list of namespaces in JSON, keeping the API's order."""
    return tuple(_convert_namespace(item) for item in kube.parse_list_items(text))


def _convert_namespace(item: JsonObject) -> Namespace:
    """Convert a Namespace's JSON from the Kubernetes API to a Namespace object."""
    metadata, terminating = (
        kube.read_field(item, "metadata", _Metadata),
        kube.is_being_deleted(item),
    )
    created = fields.parse_optional_time(metadata.creation_timestamp)
    remaining = tuple(
        convert_json(condition.get("message", ""), str)
        for condition in kube.get_object_list(kube.get_object_field(item, "status"), "conditions")
        if terminating and condition.get("status") == "True"
    )
    return Namespace(
        metadata.name, metadata.uid, kube.read_labels(item), created, terminating, remaining
    )
