"""Checks that the Cilium agent of a rebooted node does not keep restarting (W-2).

The usual rule for a restart loop excuses the exits during a drill, so this counts them instead.
"""

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta

from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.cluster.queries.kube.pod_model import StateDetails
from rke2_acceptance.cluster.queries.kube.pods import PodList
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.messages.text import format_times
from rke2_acceptance.components.pods.restart_loops import (
    NodeClocks,
    compute_time_to_clear,
    count_restarts,
    describe_clearing,
    format_logs_hint,
)
from rke2_acceptance.components.pods.system_components import CILIUM_AGENT, select_pods
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.kube.pods import Pod
lazy from rke2_acceptance.cluster.queries.query import Observer


def check_agent_restarts(
    before: Sequence[Pod], after: Sequence[Pod], node: Node, observer: Observer
) -> tuple[Findings, timedelta]:
    """Return a finding if the node's Cilium agent has restarted too often between the two lists.

    It is a warning once the agent is cleared, and the time until then is returned too. The one
    restart that the reboot itself causes is allowed.
    """
    earlier_counts = {pod.uid: dict(pod.restart_counts) for pod in before}
    on_node = PodList(tuple(pod for pod in after if pod.node == node.name))
    for pod in select_pods(on_node, CILIUM_AGENT):
        for container in pod.containers:
            earlier = earlier_counts.get(pod.uid, {}).get(container.name, 0)
            restarts = count_restarts(pod, container) - earlier
            if restarts - 1 <= observer.cluster.limits.pod_restarts:
                continue
            ahead = observer.observer_for(NodeClocks).offsets([node.name])[node.name]
            last_exit, now = container.last_exit or StateDetails(), datetime.now(UTC) + ahead
            remaining = compute_time_to_clear(restarts, last_exit, container.started_at, now)
            message = (
                f"the Cilium agent on {node.name} has restarted {format_times(restarts - 1)} "
                "since the drill began, besides once for the reboot"
            )
            hint = format_logs_hint(pod, container)
            if not remaining:
                return (Finding(message, hint=hint, level=Level.WARN),), remaining
            failure = Finding(
                message,
                where=node.name,
                details=[describe_clearing(remaining)],
                hint=hint,
                identity=[f"the Cilium agent on {node.name} keeps restarting"],
                subjects=[Subject(Kind.POD, str(pod))],
            )
            return (failure,), remaining
    return (), timedelta()
