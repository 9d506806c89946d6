"""The pods that a kubelet has evicted, which its counter of evictions does not name."""

from collections.abc import Iterator, Sequence
from datetime import timedelta
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.cluster.queries.kube.lists import get_pods
from rke2_acceptance.common.messages.text import format_count
from rke2_acceptance.operations.diagnosis import causes
lazy from rke2_acceptance.cluster.queries.kube.pods import PodSummary
lazy from rke2_acceptance.operations.health.context import HealthContext

_WINDOW: Final = timedelta(hours=24)
_MAX_NAMED_PODS: Final = 3


def group_evicted_pods(ctx: HealthContext) -> dict[str, list[PodSummary]]:
    """Return the pods that were evicted in the last day and still exist, by node."""
    by_node: dict[str, list[PodSummary]] = {}
    for pod in get_pods(ctx):
        if pod.reason and pod.is_evicted and ctx.now - pod.since < _WINDOW:
            by_node.setdefault(pod.node, []).append(pod)
    return by_node


def check_evictions(node: str, counted: int, pods: Sequence[PodSummary]) -> Iterator[Finding]:
    """Warn if the node has evicted pods, and name the latest ones with the kubelet's reason.

    Args:
        node: The name of the node.
        counted: The growth of the kubelet's counter, which is zero on a first run.
        pods: The evicted pods that still exist. A controller may have deleted others.
    """
    count = max(counted, len(pods))
    if not count:
        return
    latest = sorted(pods, key=lambda pod: pod.since, reverse=True)[:_MAX_NAMED_PODS]
    yield Finding(
        f"{format_count(count, 'pod eviction')} in 24 hours",
        code="H34.evictions",
        where=node,
        level=Level.WARN,
        details=tuple(f"{pod}: {pod.reason}" for pod in latest),
        diagnose=(
            *(pod.kubectl("describe", "pod") for pod in latest[:1]),
            "kubectl get events -A --field-selector reason=Evicted",
        ),
        symptom_of=(causes.full_disk_cause(node), causes.memory_cause(node)),
    )
