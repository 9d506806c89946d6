"""Builds the identities of findings, by which an acceptance recognizes a fault in a later run.

A finding needs one if its message summarizes several faults, or has an age or a counter. Run ids,
timestamps, pods' addresses and the suffix in `pod NAME` are masked when the finding is logged.
"""

from collections.abc import Iterable
from typing import Final

lazy from rke2_acceptance.cluster.queries.findings import Finding
lazy from rke2_acceptance.cluster.queries.kube.pods import Pod

# A container alternates between each of these reasons and its back-off.
_BACK_OFF_REASONS: Final = {
    "ErrImagePull": "ImagePullBackOff",
    "Error": "CrashLoopBackOff",
    "Completed": "CrashLoopBackOff",
    "RunContainerError": "CrashLoopBackOff",
}


def identify(finding: Finding, faults: Iterable[str] = (), *, summary: str = "") -> Finding:
    """Return the finding with an identity for itself, and one for each fault that it stands for.

    Args:
        finding: Its place, observation and expectation count, but its details do not.
        faults: All the faults, of which the message may show only some.
        summary: Replaces the observation, if that has a count, an age or an abbreviated list.
    """
    subject = finding.copy_with(observed=summary or finding.observed).headline
    own = finding.identity or (subject,)
    return finding.copy_with(identity=(*own, *(f"{subject}: {fault}" for fault in faults)))


def identify_pod(pod: Pod) -> str:
    """Return the pod's name, with its node unless its replacement may run on any other."""
    if "ReplicaSet" in pod.owners:
        return f"pod {pod}"
    return f"pod {pod} on {pod.node or 'no node'}"


def identify_pod_state(pod: Pod) -> str:
    """Return the state of a pod and of each unready container, without times or restart counts."""
    states = ["Terminating" if pod.deleting else pod.phase, "Ready" if pod.healthy else "not Ready"]
    restarts = dict(pod.restart_counts)
    if all(pod.reason != container.reason for container in pod.containers):
        states.append(_BACK_OFF_REASONS.get(pod.reason, pod.reason))
    for container in pod.unready_containers:
        # A crash-looping container has no reason while it runs.
        reason = container.reason or ("Error" if restarts.get(container.name) else "not ready")
        states.append(f"container {container.name} {_BACK_OFF_REASONS.get(reason, reason)}")
    return ", ".join(filter(None, states))
