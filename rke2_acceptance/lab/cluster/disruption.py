"""PodDisruptionBudgets, and the evictions that they forbid."""

import math

from rke2_acceptance.lab.api import writes
from rke2_acceptance.lab.api.builders import format_timestamp
from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore, get_object_key, is_terminating
from rke2_acceptance.lab.api.responses import StatusError, require_existing_object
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
    """Write into the budget's status what its pods allow now."""
    if not (budget := store.get("PodDisruptionBudget", namespace, name)):
        return
    spec, before = budget["spec"], budget.get("status", {})
    pods = {
        pod["metadata"]["name"]: pod
        for pod in store.iterate("Pod", namespace)
        if matches_label_selector(spec.get("selector"), pod) and not is_pod_finished(pod)
    }
    # Pods that may go and have not yet begun to.
    known = before.get("disruptedPods") or {}
    disrupted = {
        each: known[each] for each in known if each in pods and not is_terminating(pods[each])
    }
    healthy = sum(is_pod_ready(pod) for each, pod in pods.items() if each not in disrupted)
    # What the pods' controllers want; pods without one count themselves.
    owners = [get_owning_controller(store, pod) for pod in pods.values()]
    wanted = {get_object_key(each): int(each["spec"].get("replicas", 0)) for each in owners if each}
    expected = owners.count(None) + sum(wanted.values())
    given = str(spec.get("maxUnavailable", spec.get("minAvailable", 1)))
    amount = math.ceil(expected * int(given[:-1]) / 100) if given.endswith("%") else int(given)
    desired = max(0, expected - amount) if "maxUnavailable" in spec else amount
    budget["status"] = {
        "currentHealthy": healthy,
        "desiredHealthy": desired,
        "disruptionsAllowed": max(0, healthy - desired),
        "expectedPods": expected,
        "observedGeneration": budget["metadata"].get("generation", 1),
        "conditions": before.get("conditions", []),
    } | ({"disruptedPods": disrupted} if disrupted else {})
    why = {"message": "", "reason": "SufficientPods" if healthy > desired else "InsufficientPods"}
    conditions.set_condition(
        budget, "DisruptionAllowed", world.now(), value=healthy > desired, **why
    )
    if budget["status"] != before:
        store.put(budget)


def list_budgets_for_pod(store: ObjectStore, pod: KubeObject) -> list[KubeObject]:
    """The budgets that select the pod."""
    budgets = store.iterate("PodDisruptionBudget", pod["metadata"]["namespace"])
    return [each for each in budgets if matches_label_selector(each["spec"].get("selector"), pod)]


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
    update_budget_status(world, store, namespace, name)
    budget = require_existing_object(store, "PodDisruptionBudget", namespace, name)
    status = budget["status"]
    healthy, desired = status["currentHealthy"], status["desiredHealthy"]
    if not is_pod_ready(pod) and healthy >= desired > 0:
        return  # IfHealthyBudget: what is not healthy anyway may go.
    if status["disruptionsAllowed"] <= 0:
        why = f"The disruption budget {name} needs {desired} healthy pods and has {healthy}"
        causes = [{"message": f"{why} currently", "reason": "DisruptionBudget"}]
        raise StatusError(429, "TooManyRequests", _BUDGET_VIOLATION_MESSAGE, {"causes": causes})
    status["disruptionsAllowed"] -= 1
    status.setdefault("disruptedPods", {})[pod["metadata"]["name"]] = format_timestamp(world.now())
    store.put(budget)
