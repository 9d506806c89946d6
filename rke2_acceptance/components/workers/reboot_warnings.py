"""What the reboot drill warns about, although the runbook does not stop for it (W-2)."""

from __future__ import annotations

import shlex
from collections import Counter
from typing import TYPE_CHECKING

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Fix, Level
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.messages.text import format_count
from rke2_acceptance.components.workers.drain import format_pod_names, is_task

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.cluster.queries.kube.pods import Pod
    from rke2_acceptance.components.control_plane.outage import NodeMounts


def list_ceph_volume_warnings(node_mounts: NodeMounts) -> list[Finding]:
    """Return a warning if a Ceph volume is mounted on the node.

    The kernel may still be flushing it when the network goes down, and then waits for Ceph.
    """
    # A volume is mounted once for the node and once for each pod.
    volumes = {mount.source for mount in node_mounts.mounts if mount.is_ceph}
    if not volumes:
        return []
    name = node_mounts.node
    drain = shlex.join(["kubectl", "drain", name, "--ignore-daemonsets"])
    uncordon = shlex.join(["kubectl", "uncordon", name])
    warning = Finding(
        f"{name} has {format_count(len(volumes), 'Ceph volume')} mounted, which can hang its "
        "shutdown",
        # The drill refuses a cordoned node.
        hint=Fix(f"drain it before a reboot: {drain}; {uncordon}", Effect.STOPS),
        level=Level.WARN,
    )
    return [warning]


def list_lost_pod_warnings(
    before: Sequence[Pod], after: Sequence[Pod], node: Node
) -> list[Finding]:
    """Return a warning about the node's pods that were Ready, and neither are nor were replaced.

    Both lists cover the whole cluster, because a replacement may run on another node.
    """
    ready_before = Counter(_get_owner_id(pod) for pod in before if pod.healthy)
    ready_after = Counter(_get_owner_id(pod) for pod in after if pod.healthy)
    ready_names = {str(pod) for pod in after if pod.healthy}
    # An owner that has fewer pods, all of them Ready, was scaled down in the meantime.
    with_unready_pods = {_get_owner_id(pod) for pod in after if not pod.healthy}
    lost = []
    for pod in before:
        if pod.node != node.name or not pod.healthy or is_task(pod) or str(pod) in ready_names:
            continue
        owner = _get_owner_id(pod)
        is_missed = pod.controller is None or owner in with_unready_pods
        if is_missed and ready_after[owner] < ready_before[owner]:
            lost.append(pod)
    if not lost:
        return []
    warning = Finding(
        f"Ready on {node.name} before the reboot, but not afterwards: {format_pod_names(lost)}",
        hint=Diagnose("kubectl get pods -A -o wide"),
        level=Level.WARN,
    )
    return [warning]


def _get_owner_id(pod: Pod) -> str:
    """Return what the pod has in common with its replacements."""
    return pod.controller.uid if pod.controller else str(pod)
