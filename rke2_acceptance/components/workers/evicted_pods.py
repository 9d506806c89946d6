"""Checks of which pods a drain evicts, which remain, and which are rescheduled (W-1)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.workers.agents import build_node_finding
from rke2_acceptance.inventory.text import format_first_names, sanitize
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, Fix, combine_findings

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.queries.kube.pod import Pod
    from rke2_acceptance.queries.kube.workloads import Workload

_MAX_LISTED_PODS: Final = 3
_MAX_TEXT_LENGTH: Final = 160


def list_evictable_pods(pods: Iterable[Pod]) -> tuple[Pod, ...]:
    """Return the pods that a drain evicts: all except DaemonSet, mirror and finished pods."""
    return tuple(pod for pod in pods if not (pod.mirror or pod.finished or _is_daemonset_pod(pod)))


def _is_daemonset_pod(pod: Pod) -> bool:
    """Return whether a DaemonSet controls the pod."""
    return pod.controller is not None and pod.controller.kind == "DaemonSet"


def describe_pods_with_emptydir(pods: Iterable[Pod]) -> list[str]:
    """Describe each pod that loses emptyDir data when it is evicted, with its volumes."""
    return [
        f"{pod} ({', '.join(pod.empty_dir_volumes)})"
        for pod in list_evictable_pods(pods)
        if pod.empty_dir_volumes
    ]


def format_pod_names(pods: Sequence[Pod]) -> str:
    """Return the names of the first few pods, followed by how many more there are."""
    return format_first_names(
        [sanitize(str(pod), _MAX_TEXT_LENGTH) for pod in pods], _MAX_LISTED_PODS
    )


def build_not_evicted_finding(pods: Sequence[Pod], node: Node) -> Finding:
    """Return a finding that the pods are still on the node that was drained."""
    terminating = f"{sum(pod.deleting for pod in pods)} of {len(pods)} terminating"
    hint = Diagnose(
        f"kubectl -n {sanitize(pods[0].namespace, _MAX_TEXT_LENGTH)} describe pod "
        f"{sanitize(pods[0].name, _MAX_TEXT_LENGTH)}"
    )
    observed = f"{format_pod_names(pods)} did not leave {node.name}"
    return Finding(observed, where=node.name, hint=hint, details=[terminating])


def check_pods_have_controllers(pods: Iterable[Pod], node: Node) -> Findings:
    """Return a finding if a pod that would be evicted has no controller to recreate it.

    Without `--force`, `kubectl drain` refuses such pods and leaves the node cordoned.
    """
    unmanaged = format_pod_names(
        [pod for pod in list_evictable_pods(pods) if pod.controller is None]
    )
    hint = Fix("find out who owns them and delete them: they would block the drain")
    return (
        (build_node_finding(node, f"runs pods without a controller: {unmanaged}", hint=hint),)
        if unmanaged
        else ()
    )


def check_node_emptied(
    current_pods: Sequence[Pod], evicted_pods: Iterable[Pod], node: Node
) -> Findings:
    """Return findings if evicted pods, matched by UID, or new evictable pods are on the node."""
    uids, findings = {pod.uid for pod in evicted_pods}, []
    if old := [pod for pod in current_pods if pod.uid in uids and not pod.finished]:
        findings.append(build_not_evicted_finding(old, node))
    if new := [pod for pod in list_evictable_pods(current_pods) if pod.uid not in uids]:
        findings.append(
            build_node_finding(node, f"received new pods during the drain: {format_pod_names(new)}")
        )
    return tuple(findings)


def check_replicas_rescheduled(
    evicted_pods: Iterable[Pod], controllers: Sequence[Workload], pods: Iterable[Pod], node: Node
) -> Findings:
    """Return a finding for each controller of an evicted pod that lacks ready replicas elsewhere.

    Both the controller's status and the pods are counted, because the status may be out of date.
    """
    healthy = [
        pod.controller.uid
        for pod in pods
        if pod.controller and pod.healthy and pod.node != node.name
    ]
    findings, (affected, unknown) = [], _find_pod_controllers(evicted_pods, controllers)
    for controller in affected:
        replica_set_uids = {
            child.uid
            for child in controllers
            if child.controller and child.controller.uid == controller.uid
        }
        ready = min(
            controller.status.ready_replicas,
            sum(uid == controller.uid or uid in replica_set_uids for uid in healthy),
        )
        if not controller.is_status_current:
            findings.append(
                Finding(
                    f"{controller.kind_and_name} has not updated its status since it was changed"
                )
            )
        elif ready < controller.desired:
            findings.append(
                _build_missing_replicas_finding(
                    controller, ready, f"on nodes other than {node.name}"
                )
            )
    return combine_findings(findings, unknown)


def require_all_replicas_ready(pods: Iterable[Pod], controllers: Sequence[Workload]) -> Findings:
    """Raise `InconclusiveError` if a controller of the pods lacks replicas before the drain.

    The drill could not then tell whether all replicas come back.
    """
    affected, unknown = _find_pod_controllers(list_evictable_pods(pods), controllers)
    incomplete = [
        _build_missing_replicas_finding(
            controller, controller.status.ready_replicas, "before the drain"
        )
        for controller in affected
        if controller.status.ready_replicas < controller.desired
    ]
    return combine_findings((), [*incomplete, *unknown])


def _build_missing_replicas_finding(controller: Workload, ready: int, qualifier: str) -> Finding:
    """Return the finding that a workload has fewer ready replicas than it wants."""
    observed = (
        f"{controller.kind_and_name} has {ready} of {controller.desired} replicas ready {qualifier}"
    )
    return Finding(
        observed,
        hint=Diagnose(
            f"kubectl -n {sanitize(controller.namespace, _MAX_TEXT_LENGTH)} get pods -o wide"
        ),
    )


def _find_pod_controllers(
    pods: Iterable[Pod], controllers: Sequence[Workload]
) -> tuple[list[Workload], list[Finding]]:
    """Return the distinct controllers of the pods, and a finding for each unknown one.

    A ReplicaSet is replaced by its Deployment.
    """
    by_uid, owners, unknown = {controller.uid: controller for controller in controllers}, {}, []
    for pod in pods:
        # A Job's pods run to completion, so their number means nothing here.
        if (owner := pod.controller) is None or owner.kind == "Job":
            continue
        if owner.uid in by_uid:
            owner = by_uid[owner.uid].controller or owner
        if owner.uid in by_uid:
            owners[owner.uid] = by_uid[owner.uid]
            continue
        owner_name = sanitize(f"{owner.kind} {owner.name}", _MAX_TEXT_LENGTH)
        hint = Diagnose(f"kubectl -n {sanitize(pod.namespace, _MAX_TEXT_LENGTH)} get {owner_name}")
        unknown.append(
            Finding(f"{owner_name} is gone, or its replicas cannot be counted", hint=hint)
        )
    return list(owners.values()), unknown
