"""The helpers and attributes with which releases 0.1 and 0.2 read Kubernetes objects."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any, TypeVar

from rke2_acceptance.cluster.inventory.cluster import Label
from rke2_acceptance.cluster.queries.json_models import JsonObject, as_json, convert_json
from rke2_acceptance.cluster.queries.kube import kubectl
from rke2_acceptance.cluster.queries.kube.kubectl import get_object_field
from rke2_acceptance.cluster.queries.kube.pods import PodList, Pods, parse_pods
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.results import ParseError, parse_stdout, require_success

if TYPE_CHECKING:
    from rke2_acceptance.cluster.queries.kube.model import Expression
    from rke2_acceptance.cluster.queries.kube.workloads import Budget

T = TypeVar("T")


def read_field(item: JsonObject, path: str, model: type[T]) -> T:
    """Return the object at a dotted path such as `status.nodeInfo`, converted to `model`."""
    try:
        for key in path.split("."):
            item = get_object_field(item, key)
        return convert_json(item, model)
    except ParseError as error:
        raise ParseError(f"{path}: {error}") from None


def read_labels(item: JsonObject, path: str = "metadata.labels") -> tuple[Label, ...]:
    """Return an object's labels, or the annotations or the selector at another `path`."""
    return tuple(Label(*pair) for pair in read_field(item, path, dict[str, str]).items())


def is_being_deleted(item: JsonObject) -> bool:
    """Return whether the object has a deletion timestamp."""
    return "deletionTimestamp" in get_object_field(item, "metadata")


def parse_object(text: str, kind: str) -> JsonObject:
    """Parse a Kubernetes object in JSON, and raise `ParseError` if it is of another kind."""
    item = as_json(JsonObject)(text)
    if item.get("kind") != kind:
        raise ParseError(f"expected an object of kind {kind}")
    return item


class _CompletePods(Observer):
    @query
    def everywhere(self) -> Query[PodList]:
        """Return the pods of all namespaces, listed with kubectl on the first server."""
        # A complete pod includes its environment, which must not reach the evidence.
        answer = yield replace(kubectl.build_kubectl_get(self.cluster, "pods -A"), secret=True)
        return parse_stdout(require_success(answer), parse_pods, quote=False)


def everywhere(pods: Pods, query: Any, for_0_1: bool) -> Any:
    """Return the query that lists all pods, with complete pod objects if `for_0_1` is true.

    Since release 0.2, the query fetches only a few fields of each pod.
    """
    return pods.observer_for(_CompletePods).everywhere if for_0_1 else query


def budget_expressions(budget: Budget) -> tuple[Expression, ...] | None:
    """Return the expressions of a PodDisruptionBudget's selector, or None if it has none."""
    return budget.spec.selector.expressions if budget.spec.selector else None
