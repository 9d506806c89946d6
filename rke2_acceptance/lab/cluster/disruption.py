"""PodDisruptionBudgets, and the evictions that they forbid."""

import math

from rke2_acceptance.lab.api import writes
from rke2_acceptance.lab.api.objects import (
    KubeObject,
    ObjectStore,
    format_timestamp,
    get_object_key,
    is_terminating,
)
from rke2_acceptance.lab.api.protocol import StatusError, require_existing_object
from rke2_acceptance.lab.api.selectors import matches_label_selector
from rke2_acceptance.lab.cluster import conditions
from rke2_acceptance.lab.cluster.pod_index import (
    get_owning_controller,
    is_pod_finished,
    is_pod_ready,
)
from rke2_acceptance.lab.cluster.work_queue import find_ready_api_server
from rke2_acceptance.lab.model.world import World

_BUDGET_VIOLATION_MESSAGE = "Cannot evict pod as it would violate the pod's disruption budget."
_MULTIPLE_BUDGETS_MESSAGE = (
    "This pod has more than one PodDisruptionBudget, which the eviction subresource does not "
    "support."
)


def update_budget_status(world: World, store: ObjectStore, namespace: str, name: str) -> None:
    """Recompute a PodDisruptionBudget's status from the current state of its pods."""
    if not (budget := store.get("PodDisruptionBudget", namespace, name)):
        return
    spec, before = budget["spec"], budget.get("status", {})
    pods = {
        pod["metadata"]["name"]: pod
        for pod in store.iterate("Pod", namespace)
        if matches_label_selector(spec.get("selector"), pod) and not is_pod_finished(pod)
    }
    # Pods whose eviction was allowed but that are not terminating yet.
    previously_disrupted = before.get("disruptedPods") or {}
    disrupted = {
        pod_name: previously_disrupted[pod_name]
        for pod_name in previously_disrupted
        if pod_name in pods and not is_terminating(pods[pod_name])
    }
    healthy = sum(is_pod_ready(pod) for pod_name, pod in pods.items() if pod_name not in disrupted)
    # Expect the controllers' replica counts, plus one for each pod without a controller.
    owners = [get_owning_controller(store, pod) for pod in pods.values()]
    replica_counts = {
        get_object_key(owner): int(owner["spec"].get("replicas", 0)) for owner in owners if owner
    }
    expected = owners.count(None) + sum(replica_counts.values())
    threshold = str(spec.get("maxUnavailable", spec.get("minAvailable", 1)))
    amount = (
        math.ceil(expected * int(threshold[:-1]) / 100)
        if threshold.endswith("%")
        else int(threshold)
    )
    desired = max(0, expected - amount) if "maxUnavailable" in spec else amount
    budget["status"] = {
        "currentHealthy": healthy,
        "desiredHealthy": desired,
        "disruptionsAllowed": max(0, healthy - desired),
        "expectedPods": expected,
        "observedGeneration": budget["metadata"].get("generation", 1),
        "conditions": before.get("conditions", []),
    } | ({"disruptedPods": disrupted} if disrupted else {})
    condition_fields = {
        "message": "",
        "reason": "SufficientPods" if healthy > desired else "InsufficientPods",
    }
    conditions.set_condition(
        budget, "DisruptionAllowed", world.now(), value=healthy > desired, **condition_fields
    )
    if budget["status"] != before:
        store.put(budget)


def list_budgets_for_pod(store: ObjectStore, pod: KubeObject) -> list[KubeObject]:
    """Return the budgets that select the pod."""
    budgets = store.iterate("PodDisruptionBudget", pod["metadata"]["namespace"])
    return [
        budget for budget in budgets if matches_label_selector(budget["spec"].get("selector"), pod)
    ]


def evict_pod(world: World, store: ObjectStore, pod: KubeObject, options: KubeObject) -> None:
    """Delete the pod unless a budget forbids it."""
    exempt = is_pod_finished(pod) or is_terminating(pod) or pod["status"].get("phase") == "Pending"
    budgets = [] if exempt else list_budgets_for_pod(store, pod)
    if len(budgets) > 1:
        raise StatusError(500, "InternalError", _MULTIPLE_BUDGETS_MESSAGE)
    if budgets:
        _consume_disruption_budget(world, store, pod, *get_object_key(budgets[0])[1:])
    if find_ready_api_server(world) is None:
        raise StatusError(504, "Timeout", "etcdserver: request timed out")
    writes.delete_object(world, store, pod, options)


def _consume_disruption_budget(
    world: World, store: ObjectStore, pod: KubeObject, namespace: str, name: str
) -> None:
    """Count an eviction against the budget, or raise 429 if the budget forbids it."""
    update_budget_status(world, store, namespace, name)
    budget = require_existing_object(store, "PodDisruptionBudget", namespace, name)
    status = budget["status"]
    healthy, desired = status["currentHealthy"], status["desiredHealthy"]
    if not is_pod_ready(pod) and healthy >= desired > 0:
        # The IfHealthyBudget policy allows evicting a pod that is already unhealthy.
        return
    if status["disruptionsAllowed"] <= 0:
        message = f"The disruption budget {name} needs {desired} healthy pods and has {healthy}"
        causes = [{"message": f"{message} currently", "reason": "DisruptionBudget"}]
        raise StatusError(429, "TooManyRequests", _BUDGET_VIOLATION_MESSAGE, {"causes": causes})
    status["disruptionsAllowed"] -= 1
    status.setdefault("disruptedPods", {})[pod["metadata"]["name"]] = format_timestamp(world.now())
    store.put(budget)
