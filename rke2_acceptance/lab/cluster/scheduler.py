"""kube-scheduler: which node a pod may run on, and why no other (texts of v1.36)."""

from collections import Counter

from rke2_acceptance.lab.api.objects import Object, has_labels, is_going
from rke2_acceptance.lab.api.selectors import dig, meets
from rke2_acceptance.lab.cluster import conditions, events
from rke2_acceptance.lab.cluster.census import owner_of
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.subjects.nodes import taints

_NAME = "default-scheduler"


def place(world: World, namespace: str, name: str) -> None:
    """Bind the pod to a node that fits, or say why there is none."""
    store = world.objects
    pod = store.get("Pod", namespace, name)
    if pod is None or pod["spec"].get("nodeName"):
        return
    reasons = {node["metadata"]["name"]: why_not(pod["spec"], node) for node in store.each("Node")}
    if fitting := [node for node, reason in reasons.items() if not reason]:
        chosen = pod["spec"]["nodeName"] = _spread(world, pod, fitting)
        text = f"Successfully assigned {namespace}/{name} to {chosen}"
        events.record(world, store, pod, "Scheduled", text, source=_NAME)
        conditions.state(pod, "PodScheduled", world.now(), holds=True)
    else:
        text = _explain(Counter(reasons.values()))
        if any(each.get("message") == text for each in pod["status"].get("conditions", [])):
            return
        events.record(world, store, pod, "FailedScheduling", text, source=_NAME)
        pod["status"]["phase"] = "Pending"
        why = {"message": text, "reason": "Unschedulable"}
        conditions.state(pod, "PodScheduled", world.now(), holds=False, **why)
    store.put(pod)


def _explain(reasons: Counter[str]) -> str:
    if not (count := reasons.total()):
        return "no nodes available to schedule pods"
    told = ", ".join(sorted(f"{number} node(s) {reason}" for reason, number in reasons.items()))
    return (
        f"0/{count} nodes are available: {told}. no new claims to deallocate, preemption: "
        f"0/{count} nodes are available: {count} Preemption is not helpful for scheduling."
    )


def _spread(world: World, pod: Object, fitting: list[str]) -> str:
    """The node with the fewest siblings, then the fewest pods; ties go round."""
    census, owner = world.cluster.census, owner_of(pod)
    family = census.pods(owner["uid"]) if owner else []
    siblings = Counter(each["spec"].get("nodeName") for each in family if not is_going(each))
    turn = world.seed.integer("turn", pod["metadata"]["name"]) % len(fitting)
    rotated = fitting[turn:] + fitting[:turn]
    return min(rotated, key=lambda node: (siblings[node], len(census.pods(node))))


def why_not(spec: Object, node: Object) -> str:
    """What keeps a pod of that spec from the node, in the scheduler's words and order."""
    cordon = {"key": taints.UNSCHEDULABLE, "effect": "NoSchedule"}
    if node["spec"].get("unschedulable") and not _tolerates(spec, cordon):
        return "were unschedulable"
    if not all(_tolerates(spec, taint) for taint in taints.of(node)):
        return "had untolerated taint(s)"
    affinity = dig(spec, "affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution")
    fits = not affinity or any(_term(each, node) for each in dig(affinity, "nodeSelectorTerms"))
    if fits and has_labels(node, spec.get("nodeSelector") or {}):
        return ""
    return "didn't match Pod's node affinity/selector"


def _tolerates(spec: Object, taint: Object) -> bool:
    return taint["effect"] == "PreferNoSchedule" or any(
        each.get("operator") == "Exists"
        or (each.get("key") and (each.get("value") or "") == (taint.get("value") or ""))
        for each in spec.get("tolerations") or []
        if all(each.get(field) in (None, "", taint[field]) for field in ("key", "effect"))
    )


def _term(term: Object, node: Object) -> bool:
    values = node["metadata"].get("labels", {}) | {"metadata.name": node["metadata"]["name"]}
    wanted = (term.get("matchExpressions") or []) + (term.get("matchFields") or [])
    # An empty term matches nothing, as in the real one.
    return bool(wanted) and all(meets(each, values) for each in wanted)
