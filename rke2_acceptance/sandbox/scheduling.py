"""Why a test pod does not run, and where the scheduler put it (gate D2.sched)."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.findings import Finding, Findings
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
    """Whether waiting for it to become Ready is over: it is, or it never will be."""
    return pod is None or pod.healthy or pod.finished or pod.deleting


def is_scheduled_or_ended(pod: Pod | None) -> bool:
    """Whether waiting for it to land is over: a kubelet has taken it, or it never will be."""
    return pod is None or pod.accepted_by_kubelet or pod.finished or pod.deleting


def check_pods_on_platform_workers(pods: Mapping[str, Pod | None], cluster: Cluster) -> Findings:
    """Each pod, as the API had it when waiting was over, was taken by a platform worker."""
    found, workers = [], {node.name for node in cluster.workers}
    label = f"{cluster.worker_label.key}={cluster.worker_label.value}"
    for name, state in pods.items():
        pod = f"pod {excerpt(name)}"
        if state is None or not state.node:
            found.append(build_pod_finding(f"{pod} landed on no node", state))
        elif state.node not in workers:
            astray = f"{pod} landed on {excerpt(state.node)}, which is no platform worker"
            look = f"compare that node's taints (D.3) and the workers' label {label} (D.2)"
            found.append(Finding(astray, hint=look))
        elif not state.accepted_by_kubelet or state.status_reason:
            refused = f"{pod} was not taken by {state.node}, where it is bound"
            found.append(Finding(build_pod_finding(refused, state), where=state.node))
    return tuple(found)


def describe_pod_placements(pods: Mapping[str, Pod | None]) -> dict[str, Any]:
    """Where each pod landed and what it does there: recorded."""
    return {
        name: None if state is None else f"{state.node or 'no node'}, {state.phase}"
        for name, state in pods.items()
    }


def build_pod_finding(
    observed: str, pod: Pod | None, image: str = "", details: Iterable[str] = ()
) -> Finding:
    """What is seen of a pod made with that image, with what keeps it from running."""
    why = Finding(_explain_pod_state(pod, image))
    return Finding(observed, details=[why.observed, *details], hint=why.hint)


def _explain_pod_state(pod: Pod | None, image: str) -> str:
    if pod is None or pod.deleting:
        return "somebody has removed it" if pod is None else "somebody is deleting it"
    if pod.finished:
        return f"it has ended, {_describe_termination(pod)}"
    if pod.node:
        why = Finding(_explain_scheduled_pod(pod, image))
        return Finding(f"on {excerpt(pod.node)}, {why.observed}", hint=why.hint)
    if (said := pod.get_condition("PodScheduled")) and (said.reason or said.message):
        return f"{excerpt(said.reason)}: {excerpt(said.message)}"
    look = "kubectl -n kube-system get pods -l component=kube-scheduler"
    return Finding("no scheduler has said anything of it", hint=look)


def _describe_termination(pod: Pod) -> str:
    said = [excerpt(each) for each in (pod.status_reason, pod.message) if each]
    codes = [
        f"its container with exit status {each.exit_code} ({excerpt(each.reason)})"
        for each in pod.containers
        if each.exit_code is not None
    ]
    return ", ".join([pod.phase, *said, *codes])


def _explain_scheduled_pod(pod: Pod, image: str) -> str:
    look = f"kubectl describe node {shlex.quote(sanitize(str(pod.node), 253))}"
    if not pod.accepted_by_kubelet or not pod.containers:
        return Finding(
            f"the kubelet says nothing of {'its container' if pod.accepted_by_kubelet else 'it'}",
            hint=look,
        )
    if pod.unready_containers:
        first = pod.unready_containers[0]
        said = ": ".join(excerpt(each) for each in (first.reason, first.message) if each)
        if first.reason in _IMAGE_PULL_ERRORS:
            look = "let the node reach the registry, or name a mirror in the inventory's `images:`"
            return Finding(
                f"image {excerpt(image or first.image)} cannot be had, {said}", hint=look
            )
        return f"its container {f'waits, {said}' if first.reason else 'runs and is not ready'}"
    if (ready := pod.get_condition("Ready")) is None:
        return "its container is ready, and nobody says that the pod is"
    why = f" ({excerpt(ready.reason)})" if ready.reason else ""
    maybe = "its node has fallen silent, or a readiness gate does not hold"
    return Finding(f"its Ready condition is {ready.status}{why}: {maybe}", hint=look)
