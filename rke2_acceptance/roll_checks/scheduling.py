"""Reads the fields of nodes and pods that decide where a pod can run."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypeVar, cast
from urllib.parse import quote

from msgspec import field

from rke2_acceptance.components.pods.budgets import Expression
from rke2_acceptance.health.queries.nodes import KubeNode
from rke2_acceptance.health.queries.objects import (
    Metadata,
    Status,
    Struct,
    read_pages,
    request_list,
)
from rke2_acceptance.health.queries.pods import PODS, parse_quantity
from rke2_acceptance.queries.requests import KubeGet

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.health.queries.nodes import NodeTaint
    from rke2_acceptance.health.queries.objects import Pager
    from rke2_acceptance.inventory.cluster import Taint
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.roll_checks.context import RollContext

StructT = TypeVar("StructT", bound=Struct)


class Toleration(Struct, frozen=True):
    """A toleration of a pod or of an upgrade Plan."""

    key: str = ""
    operator: str = "Equal"
    value: str = ""
    effect: str = ""

    def tolerates(self, taint: NodeTaint | Taint) -> bool:
        """Return whether a pod with this toleration may run on a node with that taint."""
        if self.effect not in {"", taint.effect}:
            return False
        if self.operator == "Exists":
            return self.key in {"", taint.key}
        return (self.key, self.value) == (taint.key, taint.value)


class _Requirement(Struct, frozen=True):
    key: str
    operator: str
    values: tuple[str, ...] = ()

    def matches(self, labels: Mapping[str, str]) -> bool:
        """Return whether the labels satisfy it. For `Gt` and `Lt`, the label only has to exist."""
        operator: Any = "Exists" if self.operator in {"Gt", "Lt"} else self.operator
        return Expression(self.key, operator, self.values).matches(labels)


class _Term(Struct, frozen=True):
    match_expressions: tuple[_Requirement, ...] = ()
    match_fields: tuple[_Requirement, ...] = ()


class _NodeSelector(Struct, frozen=True):
    node_selector_terms: tuple[_Term, ...] = (_Term(),)


class _NodeAffinity(Struct, frozen=True):
    required_during_scheduling_ignored_during_execution: _NodeSelector = _NodeSelector()


class _Affinity(Struct, frozen=True):
    node_affinity: _NodeAffinity = _NodeAffinity()


class _Resources(Struct, frozen=True):
    requests: dict[str, str | float] = field(default_factory=dict)


class _Container(Struct, frozen=True):
    resources: _Resources = _Resources()


class _PodSpec(Struct, frozen=True):
    node_name: str = ""
    node_selector: dict[str, str] = field(default_factory=dict)
    affinity: _Affinity = _Affinity()
    tolerations: tuple[Toleration, ...] = ()
    containers: tuple[_Container, ...] = ()


class PodObject(Struct, frozen=True):
    """A Pod."""

    metadata: Metadata
    spec: _PodSpec = _PodSpec()
    status: Status = Status()

    @property
    def is_evicted_by_drain(self) -> bool:
        """Return whether a drain has to evict it. Static pods and those of DaemonSets stay."""
        owners = {owner.kind for owner in self.metadata.owner_references}
        return not self.metadata.deletion_timestamp and owners.isdisjoint({"DaemonSet", "Node"})

    def get_request(self, resource: str) -> float:
        """Return how much of an allocatable resource it takes."""
        if resource == "pods":
            return 1
        requests = (container.resources.requests for container in self.spec.containers)
        return sum(parse_quantity(request.get(resource, 0)) for request in requests)

    def can_run_on(self, node: KubeNode) -> bool:
        """Return whether the node's taints and labels let the scheduler put it there."""
        spec, labels = self.spec, node.metadata.labels
        required = spec.affinity.node_affinity.required_during_scheduling_ignored_during_execution
        fields = {"metadata.name": node.metadata.name}
        return (
            spec.node_selector.items() <= labels.items()
            and all(
                taint.effect == "PreferNoSchedule"
                or any(toleration.tolerates(taint) for toleration in spec.tolerations)
                for taint in node.spec.taints
            )
            and any(
                all(requirement.matches(labels) for requirement in term.match_expressions)
                and all(requirement.matches(fields) for requirement in term.match_fields)
                for term in required.node_selector_terms
            )
        )


def read_nodes(roll: RollContext) -> Query[dict[str, KubeNode]]:
    """Return the Node objects by name."""
    nodes = yield from _read_list(roll, request_list(roll.cluster, KubeNode.path), KubeNode)
    return {node.metadata.name: node for node in nodes}


def read_pods(roll: RollContext, node: str | None = None) -> Query[list[PodObject]]:
    """Return the pods that have not finished, on all nodes or on one."""
    request = request_list(roll.cluster, PODS)
    if node:
        selector = quote(f"spec.nodeName={node}", safe="")
        request = KubeGet(f"{request.path}&fieldSelector={selector}", request.limit)
    pods = yield from _read_list(roll, request, PodObject)
    return [pod for pod in pods if pod.status.phase not in {"Succeeded", "Failed"}]


def _read_list(roll: RollContext, request: KubeGet, kind: type[StructT]) -> Query[list[StructT]]:
    """Return the objects of all pages of a list."""
    first_page = yield request
    return list(read_pages(cast("Pager", roll.client), first_page, kind))
