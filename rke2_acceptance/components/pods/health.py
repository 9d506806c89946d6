"""What a pod is, in a sentence's part: how every gate about a workload tells of it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.text import format_count, sanitize

if TYPE_CHECKING:
    from rke2_acceptance.queries.kube.pod import Pod

_MAX_TEXT_LENGTH: Final = 80


def format_pod_state(pod: Pod) -> str:
    """What it is, why, and since when: `Running, Ready since 2026-…`."""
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
    """The containers that keep it from being Ready; of a silent node's pod, none does."""
    if not pod.containers:
        return ", no container yet"
    waiting = ", ".join(sanitize(each.name, _MAX_TEXT_LENGTH) for each in pod.unready_containers)
    if waiting:
        return f", container {waiting}"
    ready = pod.get_condition("Ready")
    return f", all containers ready but condition Ready {ready.status if ready else 'absent'}"
