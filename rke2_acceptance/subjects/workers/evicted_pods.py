"""What a drain takes from a node, what it left there, and what came back elsewhere (drill W-1)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.asking.findings import Finding, Findings, decide
from rke2_acceptance.inventory.text import first_of, shown
from rke2_acceptance.subjects.workers.agents import about

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rke2_acceptance.asking.kube.pod import Pod
    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.subjects.pods.controllers import Controller

_NAMED: Final = 3
_WORDS: Final = 160


def evictable(pods: Iterable[Pod]) -> tuple[Pod, ...]:
    """Those that a drain evicts: neither of a DaemonSet, nor a mirror, nor finished."""
    return tuple(pod for pod in pods if not (pod.mirror or pod.finished or _of_a_daemon_set(pod)))


def _of_a_daemon_set(pod: Pod) -> bool:
    return pod.controller is not None and pod.controller.kind == "DaemonSet"


def with_scratch(pods: Iterable[Pod]) -> list[str]:
    """Pods that lose the data of an emptyDir when they are evicted, each with its volumes."""
    return [f"{pod} ({', '.join(pod.scratch)})" for pod in evictable(pods) if pod.scratch]


def named(pods: Sequence[Pod]) -> str:
    """The first pods by name, and how many there are more."""
    return first_of([shown(str(pod), _WORDS) for pod in pods], _NAMED)


def staying(pods: Sequence[Pod], node: Node) -> Finding:
    """These were to leave it."""
    ending = f"{sum(pod.deleting for pod in pods)} of {len(pods)} terminating"
    look = (
        f"kubectl -n {shown(pods[0].namespace, _WORDS)} describe pod {shown(pods[0].name, _WORDS)}"
    )
    seen = f"{named(pods)} did not leave {node.name}"
    return Finding(seen, where=node.name, look=look, rows=[ending])


def managed(pods: Iterable[Pod], node: Node) -> Findings:
    """Each pod that would be evicted has a controller that makes it again.

    kubectl drain refuses the others without --force, and leaves the node cordoned.
    """
    bare = named([pod for pod in evictable(pods) if pod.controller is None])
    look = "find out whose they are and delete them: a drain would stop at them"
    return (about(node, f"runs pods without a controller: {bare}", look=look),) if bare else ()


def emptied(now: Sequence[Pod], before: Iterable[Pod], node: Node) -> Findings:
    """No evicted pod is left by its UID, and nothing else that a drain would evict."""
    uids, found = {pod.uid for pod in before}, []
    if old := [pod for pod in now if pod.uid in uids and not pod.finished]:
        found.append(staying(old, node))
    if new := [pod for pod in evictable(now) if pod.uid not in uids]:
        found.append(about(node, f"took pods while it was drained: {named(new)}"))
    return tuple(found)


def replicas(
    evicted: Iterable[Pod], controllers: Sequence[Controller], pods: Iterable[Pod], node: Node
) -> Findings:
    """Every controller that lost a pod has all the replicas it wants, ready, away from the node.

    Both its own count and the pods themselves must say so: a count may be of a moment before.
    """
    healthy = [p.controller.uid for p in pods if p.controller and p.healthy and p.node != node.name]
    found, (losers, unknown) = [], _controllers_of(evicted, controllers)
    for loser in losers:
        sets = {e.uid for e in controllers if e.controller and e.controller.uid == loser.uid}
        ready = min(loser.ready, sum(uid == loser.uid or uid in sets for uid in healthy))
        if not loser.counted:
            found.append(Finding(f"{loser} has not counted its replicas since it was changed"))
        elif ready < loser.wanted:
            found.append(_short(loser, ready, f"away from {node.name}"))
    return decide(found, unknown)


def complete(pods: Iterable[Pod], controllers: Sequence[Controller]) -> Findings:
    """Undecided if replicas lack before the drain: nobody could tell whether all come back."""
    losers, unknown = _controllers_of(evictable(pods), controllers)
    short = [_short(e, e.ready, "before the drain") for e in losers if e.ready < e.wanted]
    return decide((), [*short, *unknown])


def _short(controller: Controller, ready: int, how: str) -> Finding:
    seen = f"{controller} has {ready} of {controller.wanted} replicas ready {how}"
    return Finding(seen, look=f"kubectl -n {shown(controller.namespace, _WORDS)} get pods -o wide")


def _controllers_of(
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
        which = shown(f"{owner.kind} {owner.name}", _WORDS)
        look = f"kubectl -n {shown(pod.namespace, _WORDS)} get {which}"
        unknown.append(Finding(f"{which} is gone, or its replicas cannot be counted", look=look))
    return list(found.values()), unknown
