"""Queries and parses PodDisruptionBudgets, which can block an eviction."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal

from rke2_acceptance.queries.json_models import JsonModel, convert_json
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.query import Observer, Query, query

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.queries.fields import JsonObject
    from rke2_acceptance.queries.kube.pod import Pod


class Budgets(Observer):
    """Queries of PodDisruptionBudgets."""

    @query
    def all_budgets(self) -> Query[tuple[Budget, ...]]:
        """Return the PodDisruptionBudgets of all namespaces, queried through the VIP."""
        result = yield objects.build_list_request(
            self.cluster, "/apis/policy/v1/poddisruptionbudgets"
        )
        return objects.parse_response(result, parse_budgets)


class Expression(JsonModel, frozen=True):
    """One of a selector's `matchExpressions`."""

    key: str
    operator: Literal["In", "NotIn", "Exists", "DoesNotExist"]
    values: tuple[str, ...] = ()

    def matches(self, labels: Mapping[str, str]) -> bool:
        """Return whether an object with these labels satisfies the expression."""
        if self.operator in {"Exists", "DoesNotExist"}:
            return (self.key in labels) is (self.operator == "Exists")
        return (labels.get(self.key) in self.values) is (self.operator == "In")


@dataclass(frozen=True, slots=True)
class Budget:
    """One PodDisruptionBudget.

    Attributes:
        selector: The expressions that a pod's labels must all satisfy. An empty tuple selects every
            pod in the namespace, and None selects no pod.
        allowed: The number of evictions that are currently allowed.
        healthy: The number of selected pods that are currently healthy.
        desired: The number of selected pods that must stay healthy.
        expected: The total number of pods that the budget expects.
    """

    namespace: str
    name: str
    selector: tuple[Expression, ...] | None
    allowed: int
    healthy: int
    desired: int
    expected: int

    def covers(self, pod: Pod) -> bool:
        """Return whether the budget applies to the pod."""
        if self.selector is None or pod.namespace != self.namespace:
            return False
        labels = {label.key: label.value for label in pod.labels}
        return all(expression.matches(labels) for expression in self.selector)

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


class _Status(JsonModel, frozen=True):
    disruptions_allowed: int = 0
    current_healthy: int = 0
    desired_healthy: int = 0
    expected_pods: int = 0


def parse_budgets(text: str) -> tuple[Budget, ...]:
    """Parse a list of PodDisruptionBudgets, which may be empty."""
    return tuple(_parse_budget(item) for item in kube.parse_list_items(text))


def _parse_budget(item: JsonObject) -> Budget:
    """Parse a PodDisruptionBudget from the Kubernetes API."""
    metadata, status = (
        kube.read_field(item, "metadata", kube.NamespacedObjectMeta),
        kube.read_field(item, "status", _Status),
    )
    counts = (
        status.disruptions_allowed,
        status.current_healthy,
        status.desired_healthy,
        status.expected_pods,
    )
    return Budget(
        metadata.namespace,
        metadata.name,
        _parse_selector(kube.get_object_field(item, "spec")),
        *counts,
    )


def _parse_selector(spec: JsonObject) -> tuple[Expression, ...] | None:
    """Return a spec's label selector as match expressions, or None if it has none."""
    if spec.get("selector") is None:
        return None
    exact = kube.read_labels(spec, "selector.matchLabels")
    others = convert_json(spec["selector"].get("matchExpressions", []), list[Expression])
    return *(Expression(label.key, "In", (label.value,)) for label in exact), *others
