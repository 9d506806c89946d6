"""Queries of the Node objects in the Kubernetes API."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal

from msgspec import field

from rke2_acceptance.inventory.cluster import Cluster, Label, Node, Taint
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries import fields
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.json_models import JsonModel, convert_json
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import HostCommand, KubeGet
from rke2_acceptance.queries.results import ParseError, require_unique

if TYPE_CHECKING:
    from collections.abc import Sequence
    from datetime import datetime

    from rke2_acceptance.queries.fields import JsonObject


class Nodes(Observer):
    """Queries of the registered nodes."""

    @query
    def via_api(self) -> Query[NodeList]:
        """Return all Node objects, queried through the VIP. This works from phase E on."""
        return objects.parse_response((yield build_node_list_request(self.cluster)), parse_nodes)

    @query
    def node_object(self, node: Node) -> Query[RegisteredNode | None]:
        """Return a node's Node object through the VIP, or None if the node is not registered."""
        return objects.parse_response_or_none(
            (yield build_node_request(self.cluster, node)), parse_node
        )

    @query
    def via_kubectl(self) -> Query[NodeList]:
        """Return all Node objects, queried with kubectl on the first control-plane node."""
        return kube.parse_kubectl_result(
            (yield build_kubectl_nodes_requests(self.cluster)[0]), parse_nodes
        )


def build_kubectl_nodes_requests(cluster: Cluster) -> Sequence[HostCommand]:
    """Return the requests that `Nodes.via_kubectl` sends."""
    return [kube.build_kubectl_get(cluster, "nodes")]


def build_node_list_request(cluster: Cluster) -> KubeGet:
    """Return the request for all Node objects, for `parse_nodes`."""
    return objects.build_list_request(cluster, "/api/v1/nodes")


def build_node_request(cluster: Cluster, node: Node) -> KubeGet:
    """Return the request for one Node object, for `parse_node`."""
    return KubeGet(f"/api/v1/nodes/{node.name}", cluster.limits.kubectl)


@dataclass(frozen=True, slots=True)
class Condition:
    """A status condition of a node or a pod.

    Attributes:
        status: The string `True`, `False` or `Unknown`. It is not a boolean.
        since: The last transition time on the reporter's clock, or None if it is not reported.
    """

    type: str
    status: str
    reason: str
    message: str
    since: datetime | None = None


@dataclass(frozen=True, slots=True)
class RegisteredNode:
    """A Node object.

    Attributes:
        valid_addresses: The valid addresses of type `InternalIP`. Checks use `addresses`.
        address_error: Why another reported address is not valid, or an empty string.
        pod_cidrs: The value of `spec.podCIDRs`, which Kubernetes allocates, not Cilium.
        uid: The UID of the object. It changes if the node registers again after deletion.
        boot_id: The boot ID that the kubelet last reported.
    """

    name: str
    labels: tuple[Label, ...]
    taints: tuple[Taint, ...]
    unschedulable: bool
    conditions: tuple[Condition, ...]
    valid_addresses: tuple[str, ...]
    pod_cidrs: tuple[str, ...]
    uid: str = ""
    annotations: tuple[Label, ...] = ()
    boot_id: str = ""
    kubelet: str = ""
    address_error: str = ""

    @property
    def addresses(self) -> tuple[str, ...]:
        """Return the addresses, or raise `InconclusiveError` if the node reports an invalid one."""
        if self.address_error:
            observed = f"its InternalIP is not valid: {self.address_error}"
            raise InconclusiveError(Finding(observed, where=self.name))
        return self.valid_addresses

    def get_label(self, key: str) -> str | None:
        """Return the value of a label, or None if the node does not have it."""
        return next((label.value for label in self.labels if label.key == key), None)

    def get_annotation(self, key: str) -> str | None:
        """Return the value of an annotation, or None if the node does not have it."""
        return next(
            (annotation.value for annotation in self.annotations if annotation.key == key), None
        )

    def get_condition(self, condition_type: str) -> Condition | None:
        """Return the condition of the given type, or None if the node does not have it."""
        return next(
            (condition for condition in self.conditions if condition.type == condition_type), None
        )

    @property
    def ready_status(self) -> str:
        """Return the status of the Ready condition, or `absent` before the kubelet reports it."""
        return next(
            (condition.status for condition in self.conditions if condition.type == "Ready"),
            "absent",
        )


@dataclass(frozen=True, slots=True)
class NodeList:
    """All Node objects, in the API's order."""

    nodes: tuple[RegisteredNode, ...]

    @property
    def names(self) -> frozenset[str]:
        """Return the names of all nodes."""
        return frozenset(node.name for node in self.nodes)

    def find_node(self, name: str) -> RegisteredNode | None:
        """Return the node with the given name, or None if there is none."""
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
    """Parse the output of `kubectl get nodes -o json`."""
    nodes = [_convert_node(item) for item in kube.parse_list_items(text)]
    return NodeList(require_unique(nodes, "a node", lambda node: node.name))


def parse_node(text: str) -> RegisteredNode:
    """Parse a Node object in JSON."""
    return _convert_node(kube.parse_object(text, "Node"))


def _convert_node(item: JsonObject) -> RegisteredNode:
    """Convert a Node's JSON from the Kubernetes API to a RegisteredNode."""
    spec, info = (
        kube.read_field(item, "spec", _Spec),
        kube.read_field(item, "status.nodeInfo", _NodeInfo),
    )
    status = kube.get_object_field(item, "status")
    addresses, address_error = [], ""
    for entry in kube.get_object_list(status, "addresses"):
        # A kubelet can report any text, and one node's must not hide all the other nodes.
        try:
            if entry.get("type") == "InternalIP":
                addresses.append(fields.require_address(entry.get("address"), "address"))
        except ParseError as error:
            address_error = str(error)
    return RegisteredNode(
        name=kube.get_object_name(item),
        labels=kube.read_labels(item),
        taints=tuple(Taint(taint.key, taint.value, taint.effect) for taint in spec.taints),
        unschedulable=spec.unschedulable,
        conditions=read_conditions(status),
        valid_addresses=tuple(addresses),
        pod_cidrs=spec.pod_cidrs,
        uid=convert_json(item["metadata"].get("uid", ""), str),
        annotations=kube.read_labels(item, "metadata.annotations"),
        boot_id=info.boot_id,
        kubelet=info.kubelet_version,
        address_error=address_error,
    )


def read_conditions(status: JsonObject) -> tuple[Condition, ...]:
    """Return the conditions in a node's or pod's status, and reject duplicate types."""
    conditions = [
        Condition(
            entry.type,
            entry.status,
            entry.reason,
            entry.message,
            fields.parse_optional_time(entry.since),
        )
        for entry in convert_json(status.get("conditions", []), list[_Condition])
    ]
    return require_unique(conditions, "a condition", lambda condition: condition.type)
