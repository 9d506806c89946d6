"""The registered nodes, as the API has them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal

from msgspec import field

from rke2_acceptance.inventory.cluster import Cluster, Label, Node, Taint
from rke2_acceptance.queries import fields
from rke2_acceptance.queries.json_models import JsonModel, convert_json
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import HostCommand, KubeGet
from rke2_acceptance.queries.results import require_unique

if TYPE_CHECKING:
    from collections.abc import Sequence
    from datetime import datetime

    from rke2_acceptance.queries.fields import JsonObject


class Nodes(Observer):
    """The registered nodes."""

    @query
    def via_api(self) -> Query[NodeList]:
        """All Node objects, asked through the VIP: from phase E on."""
        return objects.parse_response((yield build_node_list_request(self.cluster)), parse_nodes)

    @query
    def node_object(self, node: Node) -> Query[RegisteredNode | None]:
        """That node's object, asked through the VIP; None if it is not registered."""
        return objects.parse_response_or_none(
            (yield build_node_request(self.cluster, node)), parse_node
        )

    @query
    def via_kubectl(self) -> Query[NodeList]:
        """All Node objects, asked with kubectl on the first control plane."""
        return kube.parse_kubectl_result(
            (yield build_kubectl_nodes_requests(self.cluster)[0]), parse_nodes
        )


def build_kubectl_nodes_requests(cluster: Cluster) -> Sequence[HostCommand]:
    """What `Nodes.registered` reads."""
    return [kube.build_kubectl_get(cluster, "nodes")]


def build_node_list_request(cluster: Cluster) -> KubeGet:
    """Ask for all Node objects; read it with `parse_nodes`."""
    return objects.build_list_request(cluster, "/api/v1/nodes")


def build_node_request(cluster: Cluster, node: Node) -> KubeGet:
    """Ask for one Node object; read it with `parse_node`."""
    return KubeGet(f"/api/v1/nodes/{node.name}", cluster.limits.kubectl)


@dataclass(frozen=True, slots=True)
class Condition:
    """One condition; `status` is `True`, `False` or `Unknown`, a word and not a boolean.

    Attributes:
        since: its last change, by the clock of whoever wrote it; None if that is not told.
    """

    type: str
    status: str
    reason: str
    message: str
    since: datetime | None = None


@dataclass(frozen=True, slots=True)
class RegisteredNode:
    """One Node object.

    Attributes:
        addresses: its `InternalIP`s.
        pod_cidrs: `spec.podCIDRs` (Kubernetes' own allocation, not Cilium's).
        uid: of the object; another one if the node was registered anew.
        boot_id: of the machine's present boot, as its kubelet reported it last.
    """

    name: str
    labels: tuple[Label, ...]
    taints: tuple[Taint, ...]
    unschedulable: bool
    conditions: tuple[Condition, ...]
    addresses: tuple[str, ...]
    pod_cidrs: tuple[str, ...]
    uid: str = ""
    annotations: tuple[Label, ...] = ()
    boot_id: str = ""
    kubelet: str = ""

    def get_label(self, key: str) -> str | None:
        """The value of exactly that label."""
        return next((each.value for each in self.labels if each.key == key), None)

    def get_annotation(self, key: str) -> str | None:
        """The value of exactly that annotation."""
        return next((each.value for each in self.annotations if each.key == key), None)

    def get_condition(self, condition_type: str) -> Condition | None:
        """The condition of exactly that type."""
        return next((each for each in self.conditions if each.type == condition_type), None)

    @property
    def ready_status(self) -> str:
        """The Ready condition's status; `absent` until the kubelet has reported once."""
        return next((each.status for each in self.conditions if each.type == "Ready"), "absent")


@dataclass(frozen=True, slots=True)
class NodeList:
    """All Node objects, in the API's order."""

    nodes: tuple[RegisteredNode, ...]

    @property
    def names(self) -> frozenset[str]:
        """The names of all of them."""
        return frozenset(node.name for node in self.nodes)

    def find_node(self, name: str) -> RegisteredNode | None:
        """The node of exactly that name."""
        return next((node for node in self.nodes if node.name == name), None)


class _Condition(JsonModel, frozen=True):
    type: str
    status: Literal["True", "False", "Unknown"]
    reason: str = ""
    message: str = ""
    since: Any = field(name="lastTransitionTime", default=None)


class _Taint(JsonModel, frozen=True):
    key: str
    effect: str
    value: str = ""


class _Spec(JsonModel, frozen=True):
    taints: tuple[_Taint, ...] = ()
    unschedulable: bool = False
    pod_cidrs: tuple[str, ...] = field(name="podCIDRs", default=())


class _NodeInfo(JsonModel, frozen=True):
    boot_id: str = field(name="bootID", default="")
    kubelet_version: str = ""


def parse_nodes(text: str) -> NodeList:
    """`kubectl get nodes -o json`."""
    nodes = [_convert_node(item) for item in kube.parse_list_items(text)]
    return NodeList(require_unique(nodes, "a node", lambda each: each.name))


def parse_node(text: str) -> RegisteredNode:
    """One Node as JSON."""
    return _convert_node(kube.parse_object(text, "Node"))


def _convert_node(item: JsonObject) -> RegisteredNode:
    spec, info = (
        kube.read_field(item, "spec", _Spec),
        kube.read_field(item, "status.nodeInfo", _NodeInfo),
    )
    status = kube.get_object_field(item, "status")
    internal = [
        row for row in kube.get_object_list(status, "addresses") if row.get("type") == "InternalIP"
    ]
    return RegisteredNode(
        name=kube.get_object_name(item),
        labels=kube.read_labels(item),
        taints=tuple(Taint(each.key, each.value, each.effect) for each in spec.taints),
        unschedulable=spec.unschedulable,
        conditions=read_conditions(status),
        addresses=tuple(fields.require_address(row.get("address"), "address") for row in internal),
        pod_cidrs=spec.pod_cidrs,
        uid=convert_json(item["metadata"].get("uid", ""), str),
        annotations=kube.read_labels(item, "metadata.annotations"),
        boot_id=info.boot_id,
        kubelet=info.kubelet_version,
    )


def read_conditions(status: JsonObject) -> tuple[Condition, ...]:
    """The conditions of a node or a pod, each type once."""
    found = [
        Condition(
            row.type, row.status, row.reason, row.message, fields.parse_optional_time(row.since)
        )
        for row in convert_json(status.get("conditions", []), list[_Condition])
    ]
    return require_unique(found, "a condition", lambda each: each.type)
