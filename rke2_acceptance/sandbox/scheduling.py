"""Checks of where test pods are scheduled (gate D2.sched), and explanations of pod failures."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.inventory.drills.targets import list_workload_nodes
from rke2_acceptance.inventory.parts import Part
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, Fix
from rke2_acceptance.queries.results import excerpt

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.kube.pod import Pod

_IMAGE_PULL_ERRORS: Final = frozenset(
    {
        "ErrImagePull",
        "ImagePullBackOff",
        "ErrImageNeverPull",
        "InvalidImageName",
        "ImageInspectError",
        "RegistryUnavailable",
        "SignatureValidationFailed",
    }
)


def is_ready_or_ended(pod: Pod | None) -> bool:
    """Return whether the pod is Ready, or never will be because it has ended or is deleted."""
    return pod is None or pod.healthy or pod.finished or pod.deleting


def is_scheduled_or_ended(pod: Pod | None) -> bool:
    """Return whether a kubelet has accepted the pod, or the pod has ended or is deleted."""
    return pod is None or pod.accepted_by_kubelet or pod.finished or pod.deleting


def check_pods_on_platform_workers(pods: Mapping[str, Pod | None], cluster: Cluster) -> Findings:
    """Return a finding for each pod that no node for workloads has accepted.

    These nodes are the agents if the servers are tainted, and otherwise all nodes.
    """
    findings, workers = [], {node.name for node in list_workload_nodes(cluster)}
    hint = Diagnose("compare the nodes with the inventory: kubectl describe nodes")
    if cluster.has(Part.RUNBOOK_SITE) and (label := cluster.worker_label):
        hint = Diagnose(
            f"check that node's taints (D.3) and the workers' label {label.key}={label.value} (D.2)"
        )
    for name, state in pods.items():
        pod = f"pod {excerpt(name)}"
        if state is None or not state.node:
            findings.append(build_pod_finding(f"{pod} was not scheduled", state))
        elif state.node not in workers:
            observed = (
                f"{pod} was scheduled on {excerpt(state.node)}, which is not a platform worker"
            )
            findings.append(Finding(observed, hint=hint))
        elif not state.accepted_by_kubelet or state.status_reason:
            rejection = f"{pod} is bound to {state.node}, whose kubelet did not accept it"
            findings.append(Finding(build_pod_finding(rejection, state), where=state.node))
    return tuple(findings)


def describe_pod_placements(pods: Mapping[str, Pod | None]) -> dict[str, Any]:
    """Return the node and the phase of each pod, to be recorded as facts."""
    return {
        name: None if state is None else f"{state.node or 'no node'}, {state.phase}"
        for name, state in pods.items()
    }


def build_pod_finding(
    observed: str, pod: Pod | None, image: str = "", details: Iterable[str] = ()
) -> Finding:
    """Build a finding about a pod, with the reason why it is not running as its first detail.

    Args:
        observed: The summary of the finding.
        pod: The pod, or None if it no longer exists.
        image: The image that the pod was created with, for image pull errors.
        details: Further lines of detail.
    """
    explanation = Finding(_explain_pod_state(pod, image))
    return Finding(observed, details=[explanation.observed, *details], hint=explanation.hint)


def _explain_pod_state(pod: Pod | None, image: str) -> str:
    """Explain why a pod is not running and Ready."""
    if pod is None or pod.deleting:
        return "it was deleted externally" if pod is None else "it is being deleted externally"
    if pod.finished:
        return f"it has terminated: {_describe_termination(pod)}"
    if pod.node:
        explanation = Finding(_explain_scheduled_pod(pod, image))
        return Finding(f"on {excerpt(pod.node)}, {explanation.observed}", hint=explanation.hint)
    if (condition := pod.get_condition("PodScheduled")) and (condition.reason or condition.message):
        return f"{excerpt(condition.reason)}: {excerpt(condition.message)}"
    hint = Diagnose("kubectl -n kube-system get pods -l component=kube-scheduler")
    return Finding("no scheduler has reported on it", hint=hint)


def _describe_termination(pod: Pod) -> str:
    """Describe why a pod ended, with its phase, reason and container exit codes."""
    reasons = [excerpt(text) for text in (pod.status_reason, pod.message) if text]
    codes = [
        f"its container exited with status {container.exit_code} ({excerpt(container.reason)})"
        for container in pod.containers
        if container.exit_code is not None
    ]
    return ", ".join([pod.phase, *reasons, *codes])


def _explain_scheduled_pod(pod: Pod, image: str) -> str:
    """Explain why a pod that is bound to a node is not Ready."""
    hint: str = Diagnose(f"kubectl describe node {shlex.quote(sanitize(str(pod.node), 253))}")
    if not pod.accepted_by_kubelet or not pod.containers:
        return Finding(
            f"the kubelet reports no status for "
            f"{'its container' if pod.accepted_by_kubelet else 'it'}",
            hint=hint,
        )
    if pod.unready_containers:
        first = pod.unready_containers[0]
        state = ": ".join(excerpt(text) for text in (first.reason, first.message) if text)
        if first.reason in _IMAGE_PULL_ERRORS:
            hint = Fix(
                "give the node access to the registry, or set a mirror in the inventory's `images:`"
            )
            return Finding(
                f"image {excerpt(image or first.image)} cannot be pulled, {state}", hint=hint
            )
        return (
            f"its container "
            f"{f'is waiting, {state}' if first.reason else 'is running but not ready'}"
        )
    if (ready := pod.get_condition("Ready")) is None:
        return "its container is ready, but the pod has no Ready condition"
    reason = f" ({excerpt(ready.reason)})" if ready.reason else ""
    likely_cause = "its node is unreachable, or a readiness gate is not satisfied"
    return Finding(f"its Ready condition is {ready.status}{reason}: {likely_cause}", hint=hint)
