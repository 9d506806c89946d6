"""What a drain takes from a node, what it left there, and what came back elsewhere (drill W-1)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.workers.agents import build_node_finding
from rke2_acceptance.inventory.text import format_first_names, sanitize
from rke2_acceptance.queries.findings import Finding, Findings, combine_findings

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rke2_acceptance.components.pods.controllers import Controller
    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.queries.kube.pod import Pod

_MAX_LISTED_PODS: Final = 3
_MAX_TEXT_LENGTH: Final = 160


def list_evictable_pods(pods: Iterable[Pod]) -> tuple[Pod, ...]:
    """Those that a drain evicts: neither of a DaemonSet, nor a mirror, nor finished."""
    return tuple(pod for pod in pods if not (pod.mirror or pod.finished or _is_daemonset_pod(pod)))


def _is_daemonset_pod(pod: Pod) -> bool:
    return pod.controller is not None and pod.controller.kind == "DaemonSet"


def describe_pods_with_emptydir(pods: Iterable[Pod]) -> list[str]:
    """Pods that lose the data of an emptyDir when they are evicted, each with its volumes."""
    return [
        f"{pod} ({', '.join(pod.empty_dir_volumes)})"
        for pod in list_evictable_pods(pods)
        if pod.empty_dir_volumes
    ]


def format_pod_names(pods: Sequence[Pod]) -> str:
    """The first pods by name, and how many there are more."""
    return format_first_names(
        [sanitize(str(pod), _MAX_TEXT_LENGTH) for pod in pods], _MAX_LISTED_PODS
    )


def build_not_evicted_finding(pods: Sequence[Pod], node: Node) -> Finding:
    """These were to leave it."""
    ending = f"{sum(pod.deleting for pod in pods)} of {len(pods)} terminating"
    look = (
        f"kubectl -n {sanitize(pods[0].namespace, _MAX_TEXT_LENGTH)} describe pod "
        f"{sanitize(pods[0].name, _MAX_TEXT_LENGTH)}"
    )
    seen = f"{format_pod_names(pods)} did not leave {node.name}"
    return Finding(seen, where=node.name, hint=look, details=[ending])


def check_pods_have_controllers(pods: Iterable[Pod], node: Node) -> Findings:
    """Each pod that would be evicted has a controller that makes it again.

    kubectl drain refuses the others without --force, and leaves the node cordoned.
    """
    bare = format_pod_names([pod for pod in list_evictable_pods(pods) if pod.controller is None])
    look = "find out whose they are and delete them: a drain would stop at them"
    return (
        (build_node_finding(node, f"runs pods without a controller: {bare}", hint=look),)
        if bare
        else ()
    )


def check_node_emptied(
    current_pods: Sequence[Pod], evicted_pods: Iterable[Pod], node: Node
) -> Findings:
    """No evicted pod is left by its UID, and nothing else that a drain would evict."""
    uids, found = {pod.uid for pod in evicted_pods}, []
    if old := [pod for pod in current_pods if pod.uid in uids and not pod.finished]:
        found.append(build_not_evicted_finding(old, node))
    if new := [pod for pod in list_evictable_pods(current_pods) if pod.uid not in uids]:
        found.append(
            build_node_finding(node, f"took pods while it was drained: {format_pod_names(new)}")
        )
    return tuple(found)


def check_replicas_rescheduled(
    evicted_pods: Iterable[Pod], controllers: Sequence[Controller], pods: Iterable[Pod], node: Node
) -> Findings:
    """Every controller that lost a pod has all the replicas it wants, ready, away from the node.

    Both its own count and the pods themselves must say so: a count may be of a moment before.
    """
    healthy = [p.controller.uid for p in pods if p.controller and p.healthy and p.node != node.name]
    found, (losers, unknown) = [], _find_pod_controllers(evicted_pods, controllers)
    for loser in losers:
        sets = {e.uid for e in controllers if e.controller and e.controller.uid == loser.uid}
        ready = min(loser.ready, sum(uid == loser.uid or uid in sets for uid in healthy))
        if not loser.is_status_current:
            found.append(Finding(f"{loser} has not counted its replicas since it was changed"))
        elif ready < loser.desired:
            found.append(_build_missing_replicas_finding(loser, ready, f"away from {node.name}"))
    return combine_findings(found, unknown)


def require_all_replicas_ready(pods: Iterable[Pod], controllers: Sequence[Controller]) -> Findings:
    """Undecided if replicas lack before the drain: nobody could tell whether all come back."""
    losers, unknown = _find_pod_controllers(list_evictable_pods(pods), controllers)
    short = [
        _build_missing_replicas_finding(e, e.ready, "before the drain")
        for e in losers
        if e.ready < e.desired
    ]
    return combine_findings((), [*short, *unknown])


def _build_missing_replicas_finding(controller: Controller, ready: int, qualifier: str) -> Finding:
    seen = f"{controller} has {ready} of {controller.desired} replicas ready {qualifier}"
    return Finding(
        seen, hint=f"kubectl -n {sanitize(controller.namespace, _MAX_TEXT_LENGTH)} get pods -o wide"
    )


def _find_pod_controllers(
    pods: Iterable[Pod], controllers: Sequence[Controller]
) -> tuple[list[Controller], list[Finding]]:
    """Theirs, of a ReplicaSet the Deployment, once each; and of which nothing is known."""
    by_uid, found, unknown = {each.uid: each for each in controllers}, {}, []
    for pod in pods:
        # A Job's pods run to an end; how many of them there are says nothing.
        if (owner := pod.controller) is None or owner.kind == "Job":
            continue
        if owner.uid in by_uid:
            owner = by_uid[owner.uid].controller or owner
        if owner.uid in by_uid:
            found[owner.uid] = by_uid[owner.uid]
            continue
        which = sanitize(f"{owner.kind} {owner.name}", _MAX_TEXT_LENGTH)
        look = f"kubectl -n {sanitize(pod.namespace, _MAX_TEXT_LENGTH)} get {which}"
        unknown.append(Finding(f"{which} is gone, or its replicas cannot be counted", hint=look))
    return list(found.values()), unknown
