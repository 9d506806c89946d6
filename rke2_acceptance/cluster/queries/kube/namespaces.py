"""The models of namespaces and their quotas, and the queries of namespaces."""

from dataclasses import dataclass
from datetime import datetime
from typing import ClassVar, Final

from msgspec import field

from rke2_acceptance.cluster.inventory.cluster import Label
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.model import (
    Object,
    Quantities,
    Status,
    Struct,
    parse_list,
    parse_object,
    require_fields,
)
from rke2_acceptance.cluster.queries.ownership import MANAGED_BY_LABEL, RUN_LABEL_KEY
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import KubeGet

PLATFORM_NAMESPACES: Final = frozenset(
    {
        *("kube-system", "calico-system", "calico-apiserver", "tigera-operator", "kube-flannel"),
        *("cattle-system", "cattle-fleet-system", "system-upgrade", "longhorn-system"),
        *("ceph-csi", "ceph-csi-rbd", "ceph-csi-cephfs", "vmware-system-csi", "kube-vip"),
        "local-path-storage",
    }
)
"""The namespaces of the system, and of the add-ons that provide its network and storage."""


class Namespaces(Observer):
    """Queries of namespaces, sent through the VIP."""

    @query
    def all_namespaces(self) -> Query[tuple[Namespace, ...]]:
        """Return all namespaces."""
        return objects.parse_response(
            (yield objects.build_list_request(self.cluster, NamespaceObject.path)), parse_namespaces
        )

    @query
    def by_name(self, name: str) -> Query[Namespace | None]:
        """Return the named namespace, or None if the API reports that it does not exist."""
        result = yield KubeGet(build_namespace_path(name), self.cluster.limits.kubectl)
        return objects.parse_response_or_none(result, parse_namespace)


def build_namespace_path(name: str) -> str:
    """Return the API path of a namespace."""
    return NamespaceObject.path_of(name)


@dataclass(frozen=True, slots=True)
class Namespace:
    """The view of a Namespace that the sandbox and the cleanup use.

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


class NamespaceObject(Object, frozen=True):
    """A Namespace. Its phase is `Active` or `Terminating`."""

    kind_name: ClassVar[str] = "Namespace"
    path: ClassVar[str] = "/api/v1/namespaces"
    status: Status = Status()


class _QuotaStatus(Struct, frozen=True):
    hard: Quantities = field(default_factory=dict)
    used: Quantities = field(default_factory=dict)


class ResourceQuota(Object, frozen=True):
    """A ResourceQuota of a namespace."""

    kind_name: ClassVar[str] = "ResourceQuota"
    path: ClassVar[str] = "/api/v1/resourcequotas"
    status: _QuotaStatus = _QuotaStatus()


def parse_namespace(text: str) -> Namespace:
    """Parse a Namespace object in JSON."""
    return _convert_namespace(parse_object(text, NamespaceObject))


def parse_namespaces(text: str) -> tuple[Namespace, ...]:
    """Parse a list of namespaces in JSON, keeping the API's order."""
    return tuple(_convert_namespace(item) for item in parse_list(text, NamespaceObject))


def _convert_namespace(item: NamespaceObject) -> Namespace:
    """Return the view of a namespace, or raise `ParseError` if it has no UID."""
    require_fields(item, "uid")
    labels = tuple(Label(*pair) for pair in item.metadata.labels.items())
    remaining = tuple(
        condition.message
        for condition in item.status.conditions
        if item.deleting and condition.status == "True"
    )
    return Namespace(item.name, item.uid, labels, item.metadata.created, item.deleting, remaining)
