"""kube-scheduler: which node a pod may run on, and why no other (texts of v1.36)."""

from collections import Counter

from rke2_acceptance.lab.api.objects import KubeObject, has_labels, is_terminating
from rke2_acceptance.lab.api.selectors import get_nested_field, matches_requirement
from rke2_acceptance.lab.cluster import conditions, events
from rke2_acceptance.lab.cluster.pod_index import get_controller_reference
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.model.world import World

_SCHEDULER_NAME = "default-scheduler"


def schedule_pod(world: World, namespace: str, name: str) -> None:
    """Bind the pod to a node that fits, or say why there is none."""
    store = world.objects
    pod = store.get("Pod", namespace, name)
    if pod is None or pod["spec"].get("nodeName"):
        return
    reasons = {
        node["metadata"]["name"]: get_unschedulable_reason(pod["spec"], node)
        for node in store.iterate("Node")
    }
    if fitting := [node for node, reason in reasons.items() if not reason]:
        chosen = pod["spec"]["nodeName"] = _pick_least_loaded_node(world, pod, fitting)
        text = f"Successfully assigned {namespace}/{name} to {chosen}"
        events.record_event(world, store, pod, "Scheduled", text, source=_SCHEDULER_NAME)
        conditions.set_condition(pod, "PodScheduled", world.now(), value=True)
    else:
        text = _format_unschedulable_message(Counter(reasons.values()))
        if any(each.get("message") == text for each in pod["status"].get("conditions", [])):
            return
        events.record_event(world, store, pod, "FailedScheduling", text, source=_SCHEDULER_NAME)
        pod["status"]["phase"] = "Pending"
        why = {"message": text, "reason": "Unschedulable"}
        conditions.set_condition(pod, "PodScheduled", world.now(), value=False, **why)
    store.put(pod)


def _format_unschedulable_message(reasons: Counter[str]) -> str:
    if not (count := reasons.total()):
        return "no nodes available to schedule pods"
    told = ", ".join(sorted(f"{number} node(s) {reason}" for reason, number in reasons.items()))
    return (
        f"0/{count} nodes are available: {told}. no new claims to deallocate, preemption: "
        f"0/{count} nodes are available: {count} Preemption is not helpful for scheduling."
    )


def _pick_least_loaded_node(world: World, pod: KubeObject, candidates: list[str]) -> str:
    """The node with the fewest siblings, then the fewest pods; ties go round."""
    census, owner = world.cluster.pod_index, get_controller_reference(pod)
    family = census.list_pods(owner["uid"]) if owner else []
    siblings = Counter(each["spec"].get("nodeName") for each in family if not is_terminating(each))
    turn = world.seed.derive_integer("turn", pod["metadata"]["name"]) % len(candidates)
    rotated = candidates[turn:] + candidates[:turn]
    return min(rotated, key=lambda node: (siblings[node], len(census.list_pods(node))))


def get_unschedulable_reason(pod_spec: KubeObject, node: KubeObject) -> str:
    """What keeps a pod of that spec from the node, in the scheduler's words and order."""
    cordon = {"key": taints.UNSCHEDULABLE, "effect": "NoSchedule"}
    if node["spec"].get("unschedulable") and not _tolerates(pod_spec, cordon):
        return "were unschedulable"
    if not all(_tolerates(pod_spec, taint) for taint in taints.get_taints(node)):
        return "had untolerated taint(s)"
    affinity = get_nested_field(
        pod_spec, "affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution"
    )
    fits = not affinity or any(
        _matches_node_selector_term(each, node)
        for each in get_nested_field(affinity, "nodeSelectorTerms")
    )
    if fits and has_labels(node, pod_spec.get("nodeSelector") or {}):
        return ""
    return "didn't match Pod's node affinity/selector"


def _tolerates(spec: KubeObject, taint: KubeObject) -> bool:
    return taint["effect"] == "PreferNoSchedule" or any(
        each.get("operator") == "Exists"
        or (each.get("key") and (each.get("value") or "") == (taint.get("value") or ""))
        for each in spec.get("tolerations") or []
        if all(each.get(field) in (None, "", taint[field]) for field in ("key", "effect"))
    )


def _matches_node_selector_term(term: KubeObject, node: KubeObject) -> bool:
    values = node["metadata"].get("labels", {}) | {"metadata.name": node["metadata"]["name"]}
    wanted = (term.get("matchExpressions") or []) + (term.get("matchFields") or [])
    # An empty term matches nothing, as in the real one.
    return bool(wanted) and all(matches_requirement(each, values) for each in wanted)
