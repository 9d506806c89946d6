"""The simulated kube-scheduler, with the messages of v1.36."""

from collections import Counter

from rke2_acceptance.lab.api.objects import KubeObject, has_labels, is_terminating
from rke2_acceptance.lab.api.selectors import (
    get_nested_field,
    matches_label_selector,
    matches_requirement,
)
from rke2_acceptance.lab.cluster import conditions, events
from rke2_acceptance.lab.cluster.pod_index import get_controller_reference, is_pod_finished
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.model.world import World

_SCHEDULER_NAME = "default-scheduler"


def schedule_pod(world: World, namespace: str, name: str) -> None:
    """Bind the pod to a suitable node, or mark it Unschedulable with the reasons."""
    store = world.objects
    pod = store.get("Pod", namespace, name)
    if pod is None or pod["spec"].get("nodeName"):
        return
    reasons = {
        node["metadata"]["name"]: get_unschedulable_reason(pod["spec"], node)
        or _get_anti_affinity_reason(world, pod, node)
        for node in store.iterate("Node")
    }
    if fitting := [node for node, reason in reasons.items() if not reason]:
        chosen = pod["spec"]["nodeName"] = _pick_least_loaded_node(world, pod, fitting)
        text = f"Successfully assigned {namespace}/{name} to {chosen}"
        events.record_event(world, store, pod, "Scheduled", text, source=_SCHEDULER_NAME)
        conditions.set_condition(pod, "PodScheduled", world.now(), value=True)
    else:
        text = _format_unschedulable_message(Counter(reasons.values()))
        if any(
            condition.get("message") == text for condition in pod["status"].get("conditions", [])
        ):
            return
        events.record_event(world, store, pod, "FailedScheduling", text, source=_SCHEDULER_NAME)
        pod["status"]["phase"] = "Pending"
        condition_fields = {"message": text, "reason": "Unschedulable"}
        conditions.set_condition(pod, "PodScheduled", world.now(), value=False, **condition_fields)
    store.put(pod)


def _get_anti_affinity_reason(world: World, pod: KubeObject, node: KubeObject) -> str:
    """Return the scheduler's reason if the pod avoids a pod on the node, or an empty string."""
    terms = get_nested_field(
        pod, "spec.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution"
    )
    has_conflict = any(
        matches_label_selector(term.get("labelSelector"), other)
        for term in terms or ()
        if term.get("topologyKey") == "kubernetes.io/hostname"
        for other in world.cluster.pod_index.list_pods(node["metadata"]["name"])
        if other["metadata"]["namespace"] == pod["metadata"]["namespace"]
        and not is_terminating(other)
        and not is_pod_finished(other)
    )
    return "didn't match pod anti-affinity rules" if has_conflict else ""


def _format_unschedulable_message(reasons: Counter[str]) -> str:
    """Return the scheduler's message that explains why no node can run a pod."""
    if not (count := reasons.total()):
        return "no nodes available to schedule pods"
    summary = ", ".join(sorted(f"{number} node(s) {reason}" for reason, number in reasons.items()))
    return (
        f"0/{count} nodes are available: {summary}. no new claims to deallocate, preemption: "
        f"0/{count} nodes are available: {count} Preemption is not helpful for scheduling."
    )


def _pick_least_loaded_node(world: World, pod: KubeObject, candidates: list[str]) -> str:
    """Return the node with the fewest pods of the same owner, then the fewest pods overall."""
    pod_index, owner = world.cluster.pod_index, get_controller_reference(pod)
    owned_pods = pod_index.list_pods(owner["uid"]) if owner else []
    siblings = Counter(
        sibling["spec"].get("nodeName") for sibling in owned_pods if not is_terminating(sibling)
    )
    offset = world.seed.derive_integer("turn", pod["metadata"]["name"]) % len(candidates)
    rotated = candidates[offset:] + candidates[:offset]
    return min(rotated, key=lambda node: (siblings[node], len(pod_index.list_pods(node))))


def get_unschedulable_reason(pod_spec: KubeObject, node: KubeObject) -> str:
    """Return the scheduler's first reason to reject the node, or an empty string."""
    cordon = {"key": taints.UNSCHEDULABLE, "effect": "NoSchedule"}
    if node["spec"].get("unschedulable") and not _tolerates(pod_spec, cordon):
        return "were unschedulable"
    if not all(_tolerates(pod_spec, taint) for taint in taints.get_taints(node)):
        return "had untolerated taint(s)"
    affinity = get_nested_field(
        pod_spec, "affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution"
    )
    fits = not affinity or any(
        _matches_node_selector_term(term, node)
        for term in get_nested_field(affinity, "nodeSelectorTerms")
    )
    if fits and has_labels(node, pod_spec.get("nodeSelector") or {}):
        return ""
    return "didn't match Pod's node affinity/selector"


def _tolerates(spec: KubeObject, taint: KubeObject) -> bool:
    """Return whether the pod spec allows scheduling on a node that has the taint."""
    return taint["effect"] == "PreferNoSchedule" or any(
        toleration.get("operator") == "Exists"
        or (toleration.get("key") and (toleration.get("value") or "") == (taint.get("value") or ""))
        for toleration in spec.get("tolerations") or []
        if all(toleration.get(field) in (None, "", taint[field]) for field in ("key", "effect"))
    )


def _matches_node_selector_term(term: KubeObject, node: KubeObject) -> bool:
    """Return whether the node meets every requirement of a node affinity term."""
    values = node["metadata"].get("labels", {}) | {"metadata.name": node["metadata"]["name"]}
    requirements = (term.get("matchExpressions") or []) + (term.get("matchFields") or [])
    # An empty term matches nothing, as in the real one.
    return bool(requirements) and all(
        matches_requirement(requirement, values) for requirement in requirements
    )
