"""Namespaces, with what tells whose they are and why one does not go."""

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
    """The namespaces, asked through the VIP."""

    @query
    def all_namespaces(self) -> Query[tuple[Namespace, ...]]:
        """All of them."""
        return objects.parse_response(
            (yield objects.build_list_request(self.cluster, _NAMESPACES_PATH)), parse_namespaces
        )

    @query
    def by_name(self, name: str) -> Query[Namespace | None]:
        """One of them; None if the API says that it is not there."""
        answer = yield KubeGet(build_namespace_path(name), self.cluster.limits.kubectl)
        return objects.parse_response_or_none(answer, parse_namespace)


def build_namespace_path(name: str) -> str:
    """Where the API has that namespace."""
    return f"{_NAMESPACES_PATH}/{name}"


@dataclass(frozen=True, slots=True)
class Namespace:
    """One namespace.

    Attributes:
        created: when, on the API's clock; None if it does not say.
        terminating: its deletion has begun.
        remaining: while it goes, what keeps it, in the API's words.
    """

    name: str
    uid: str
    labels: tuple[Label, ...]
    created: datetime | None = None
    terminating: bool = False
    remaining: tuple[str, ...] = ()

    @property
    def run_id(self) -> str | None:
        """The run of this suite that made it; None if it was none."""
        if MANAGED_BY_LABEL not in self.labels:
            return None
        return next((label.value for label in self.labels if label.key == RUN_LABEL_KEY), "")


class _Metadata(kube.ObjectMeta, frozen=True):
    uid: kube.NonEmptyStr
    creation_timestamp: Any = None


def parse_namespace(text: str) -> Namespace:
    """One namespace as JSON."""
    return _convert_namespace(kube.parse_object(text, "Namespace"))


def parse_namespaces(text: str) -> tuple[Namespace, ...]:
    """A list of namespaces, in the API's order."""
    return tuple(_convert_namespace(item) for item in kube.parse_list_items(text))


def _convert_namespace(item: JsonObject) -> Namespace:
    about, terminating = kube.read_field(item, "metadata", _Metadata), kube.is_being_deleted(item)
    created = fields.parse_optional_time(about.creation_timestamp)
    remaining = tuple(
        convert_json(row.get("message", ""), str)
        for row in kube.get_object_list(kube.get_object_field(item, "status"), "conditions")
        if terminating and row.get("status") == "True"
    )
    return Namespace(about.name, about.uid, kube.read_labels(item), created, terminating, remaining)
