"""Formats a pod's state for the findings of all gates that check workloads."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.text import format_count, sanitize

if TYPE_CHECKING:
    from rke2_acceptance.queries.kube.pod import Pod

_MAX_TEXT_LENGTH: Final = 80


def format_pod_state(pod: Pod) -> str:
    """Describe the pod's state, its reason and its start, as in `Running, Ready since 2026-…`."""
    since = f" since {pod.since:%Y-%m-%dT%H:%M:%SZ}" if pod.since else ""
    reason = f" ({sanitize(pod.reason, _MAX_TEXT_LENGTH)})" if pod.reason else ""
    restarts = f", {format_count(pod.restarts, 'restart')}" if pod.restarts else ""
    if pod.deleting:
        return f"Terminating{since}{restarts}"
    if pod.phase != "Running":
        return f"{pod.phase}{reason}{since}{restarts}"
    if pod.healthy:
        return f"Running, Ready{since}{restarts}"
    return f"Running, not Ready{since}{_format_unready_containers(pod)}{reason}{restarts}"


def _format_unready_containers(pod: Pod) -> str:
    """Describe the containers that keep the pod from being Ready.

    A pod on an unreachable node is not Ready even though all its containers report ready.
    """
    if not pod.containers:
        return ", no container yet"
    waiting = ", ".join(
        sanitize(container.name, _MAX_TEXT_LENGTH) for container in pod.unready_containers
    )
    if waiting:
        return f", container {waiting}"
    ready = pod.get_condition("Ready")
    return f", all containers ready but condition Ready {ready.status if ready else 'absent'}"
