"""PodDisruptionBudgets: what forbids an eviction."""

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
    """The PodDisruptionBudgets."""

    @query
    def all_budgets(self) -> Query[tuple[Budget, ...]]:
        """Those of all namespaces, asked through the VIP."""
        answer = yield objects.build_list_request(
            self.cluster, "/apis/policy/v1/poddisruptionbudgets"
        )
        return objects.parse_response(answer, parse_budgets)


class Expression(JsonModel, frozen=True):
    """One of a selector's `matchExpressions`."""

    key: str
    operator: Literal["In", "NotIn", "Exists", "DoesNotExist"]
    values: tuple[str, ...] = ()

    def matches(self, labels: Mapping[str, str]) -> bool:
        """Whether it holds for an object with these labels."""
        if self.operator in {"Exists", "DoesNotExist"}:
            return (self.key in labels) is (self.operator == "Exists")
        return (labels.get(self.key) in self.values) is (self.operator == "In")


@dataclass(frozen=True, slots=True)
class Budget:
    """One PodDisruptionBudget.

    Attributes:
        selector: what a pod's labels must fulfil, all of it; nothing is every pod of the namespace;
            None is no pod.
        allowed: evictions it allows just now.
        healthy: of its pods, just now; `desired` is how many must stay so, `expected` is all.
    """

    namespace: str
    name: str
    selector: tuple[Expression, ...] | None
    allowed: int
    healthy: int
    desired: int
    expected: int

    def covers(self, pod: Pod) -> bool:
        """Whether it speaks of that pod."""
        if self.selector is None or pod.namespace != self.namespace:
            return False
        labels = {label.key: label.value for label in pod.labels}
        return all(each.matches(labels) for each in self.selector)

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


class _Status(JsonModel, frozen=True):
    disruptions_allowed: int = 0
    current_healthy: int = 0
    desired_healthy: int = 0
    expected_pods: int = 0


def parse_budgets(text: str) -> tuple[Budget, ...]:
    """A list of PodDisruptionBudgets; none is an answer."""
    return tuple(_parse_budget(item) for item in kube.parse_list_items(text))


def _parse_budget(item: JsonObject) -> Budget:
    about, now = (
        kube.read_field(item, "metadata", kube.NamespacedObjectMeta),
        kube.read_field(item, "status", _Status),
    )
    counts = now.disruptions_allowed, now.current_healthy, now.desired_healthy, now.expected_pods
    return Budget(
        about.namespace, about.name, _parse_selector(kube.get_object_field(item, "spec")), *counts
    )


def _parse_selector(spec: JsonObject) -> tuple[Expression, ...] | None:
    if spec.get("selector") is None:
        return None
    exact = kube.read_labels(spec, "selector.matchLabels")
    others = convert_json(spec["selector"].get("matchExpressions", []), list[Expression])
    return *(Expression(label.key, "In", (label.value,)) for label in exact), *others
