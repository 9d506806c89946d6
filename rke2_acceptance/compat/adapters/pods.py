"""`pods.everywhere()` as in release 0.1, and the selector of a budget as in release 0.2."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from rke2_acceptance.queries.kube import kubectl
from rke2_acceptance.queries.kube.pods import PodList, Pods, parse_pods
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import parse_stdout, require_success

if TYPE_CHECKING:
    from rke2_acceptance.queries.kube.model import Expression
    from rke2_acceptance.queries.kube.workloads import Budget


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
