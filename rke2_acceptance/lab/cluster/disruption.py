"""PodDisruptionBudgets, and the evictions that they forbid."""

import math

from rke2_acceptance.lab.api import writes
from rke2_acceptance.lab.api.kinds import stamp
from rke2_acceptance.lab.api.objects import Object, Store, is_going, key_of
from rke2_acceptance.lab.api.selectors import selects
from rke2_acceptance.lab.api.statuses import StatusError, existing
from rke2_acceptance.lab.cluster import conditions
from rke2_acceptance.lab.cluster.census import controller_of, is_over, is_ready
from rke2_acceptance.lab.cluster.work import server
from rke2_acceptance.lab.model.world import World

_VIOLATES = "Cannot evict pod as it would violate the pod's disruption budget."
_SEVERAL = (
    "This pod has more than one PodDisruptionBudget, which the eviction subresource does not "
    "support."
)


def observe(world: World, store: Store, namespace: str, name: str) -> None:
    """Write into the budget's status what its pods allow now."""
    if not (budget := store.get("PodDisruptionBudget", namespace, name)):
        return
    spec, before = budget["spec"], budget.get("status", {})
    pods = {
        pod["metadata"]["name"]: pod
        for pod in store.each("Pod", namespace)
        if selects(spec.get("selector"), pod) and not is_over(pod)
    }
    # Pods that may go and have not yet begun to.
    known = before.get("disruptedPods") or {}
    disrupted = {each: known[each] for each in known if each in pods and not is_going(pods[each])}
    healthy = sum(is_ready(pod) for each, pod in pods.items() if each not in disrupted)
    # What the pods' controllers want; pods without one count themselves.
    owners = [controller_of(store, pod) for pod in pods.values()]
    wanted = {key_of(each): int(each["spec"].get("replicas", 0)) for each in owners if each}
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
    conditions.state(budget, "DisruptionAllowed", world.now(), holds=healthy > desired, **why)
    if budget["status"] != before:
        store.put(budget)


def budgets_of(store: Store, pod: Object) -> list[Object]:
    """The budgets that select the pod."""
    budgets = store.each("PodDisruptionBudget", pod["metadata"]["namespace"])
    return [each for each in budgets if selects(each["spec"].get("selector"), pod)]


def evict(world: World, store: Store, pod: Object, options: Object) -> None:
    """Delete the pod unless a budget forbids it."""
    exempt = is_over(pod) or is_going(pod) or pod["status"].get("phase") == "Pending"
    budgets = [] if exempt else budgets_of(store, pod)
    if len(budgets) > 1:
        raise StatusError(500, "InternalError", _SEVERAL)
    if budgets:
        _charge(world, store, pod, *key_of(budgets[0])[1:])
    if server(world) is None:
        raise StatusError(504, "Timeout", "etcdserver: request timed out")
    writes.remove(world, store, pod, options)


def _charge(world: World, store: Store, pod: Object, namespace: str, name: str) -> None:
    observe(world, store, namespace, name)
    budget = existing(store, "PodDisruptionBudget", namespace, name)
    status = budget["status"]
    healthy, desired = status["currentHealthy"], status["desiredHealthy"]
    if not is_ready(pod) and healthy >= desired > 0:
        return  # IfHealthyBudget: what is not healthy anyway may go.
    if status["disruptionsAllowed"] <= 0:
        why = f"The disruption budget {name} needs {desired} healthy pods and has {healthy}"
        causes = [{"message": f"{why} currently", "reason": "DisruptionBudget"}]
        raise StatusError(429, "TooManyRequests", _VIOLATES, {"causes": causes})
    status["disruptionsAllowed"] -= 1
    status.setdefault("disruptedPods", {})[pod["metadata"]["name"]] = stamp(world.now())
    store.put(budget)
