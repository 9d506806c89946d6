"""Queries and parses DaemonSets, which include the pod network's agents."""

from __future__ import annotations

from dataclasses import dataclass

from msgspec import field

from rke2_acceptance.queries.fields import JsonObject
from rke2_acceptance.queries.json_models import JsonModel, convert_json
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import require_unique


class DaemonSets(Observer):
    """Queries of DaemonSets."""

    @query
    def all_daemonsets(self) -> Query[tuple[DaemonSet, ...]]:
        """Return the DaemonSets of all namespaces, queried through the VIP."""
        result = yield objects.build_list_request(self.cluster, "/apis/apps/v1/daemonsets")
        return objects.parse_response(result, parse_daemonsets)


@dataclass(frozen=True, slots=True)
class DaemonSet:
    """One DaemonSet, with the images of its containers, init containers first."""

    namespace: str
    name: str
    images: tuple[str, ...]
    desired: int = 0
    updated: int = 0
    is_status_current: bool = True

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


class _Status(JsonModel, frozen=True):
    desired: int = field(name="desiredNumberScheduled", default=0)
    updated: int = field(name="updatedNumberScheduled", default=0)
    observed_generation: int = 0


def parse_daemonsets(text: str) -> tuple[DaemonSet, ...]:
    """Parse a list of DaemonSets, which may be empty."""
    return require_unique(
        [_parse_daemonset(item) for item in kube.parse_list_items(text)], "a DaemonSet", str
    )


def _parse_daemonset(item: JsonObject) -> DaemonSet:
    """Parse the name, images and rollout status of a DaemonSet."""
    metadata, status = (
        kube.read_field(item, "metadata", kube.NamespacedObjectMeta),
        kube.read_field(item, "status", _Status),
    )
    pod = kube.read_field(item, "spec.template.spec", JsonObject)
    containers = kube.get_object_list(pod, "initContainers") + kube.get_object_list(
        pod, "containers"
    )
    images = tuple(convert_json(container.get("image", ""), str) for container in containers)
    is_current = status.observed_generation >= convert_json(
        item["metadata"].get("generation", 0), int
    )
    return DaemonSet(
        metadata.namespace, metadata.name, images, status.desired, status.updated, is_current
    )
