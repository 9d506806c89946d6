"""Gives an agent that is joining the cluster, or is being scaled down, the usual grace period.

A server never gets it, because its absence puts etcd and the API at risk.
"""

import re
from collections.abc import Callable, Collection, Iterable
from datetime import UTC, datetime, timedelta
from typing import Final

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.findings import Finding, Level, Urgency, declare_steps
from rke2_acceptance.cluster.queries.json_models import parse_optional_time
from rke2_acceptance.cluster.queries.kube.lists import get_nodes
from rke2_acceptance.cluster.queries.kube.nodes import STARTUP_TAINT
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_age
from rke2_acceptance.operations.health.rolls import is_caused_by_restart, list_suspects
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
lazy from rke2_acceptance.cluster.queries.kube.workloads import Workload

REMOVAL_TAINTS: Final = frozenset(
    {"ToBeDeletedByClusterAutoscaler", "karpenter.sh/disrupted", "karpenter.sh/disruption"}
)
_AUTOSCALER_TAINTS: Final = REMOVAL_TAINTS | {"DeletionCandidateOfClusterAutoscaler"}
_SCALE_DOWN_DISABLED: Final = "cluster-autoscaler.kubernetes.io/scale-down-disabled"
_UNIX_TIME: Final = re.compile(r"[0-9]{1,10}")


def list_autoscaled_nodes(
    nodes: Iterable[RegisteredNode], workloads: Iterable[Workload]
) -> frozenset[str]:
    """Return the agents that a controller may remove at any time.

    cluster-autoscaler does not mark the nodes of its groups, so any agent may be one of them.
    """
    has_autoscaler = any(
        "cluster-autoscaler" in name
        for workload in workloads
        if workload.desired and not _scales_dns(workload)
        for name in (workload.name, *workload.programs)
    )
    return frozenset(
        node.name
        for node in nodes
        if node.role is Role.WORKER and node.get_annotation(_SCALE_DOWN_DISABLED) != "true"
        if has_autoscaler
        or node.get_label("karpenter.sh/nodepool")
        or node.get_annotation("cluster.x-k8s.io/owner-kind") in {"MachineSet", "MachinePool"}
        or any(taint.key in _AUTOSCALER_TAINTS for taint in node.taints)
    )


def _scales_dns(workload: Workload) -> bool:
    """Return whether it is RKE2's autoscaler of CoreDNS, whose image has a misleading name."""
    return "dns" in workload.name or "hardened-cluster-autoscaler" in workload.programs


def excuse_scaling(
    finding: Finding,
    ctx: Context,
    measure_duration: Callable[[str], timedelta],
    changed_by_roll: Collection[str],
) -> Finding:
    """Return the finding as a warning if only agents that are joining or leaving are behind it."""
    if finding.level is Level.WARN or finding.urgency is Urgency.CLUSTER_DOWN:
        return finding
    suspects = sorted(list_suspects(finding, ctx.cluster))
    # A node that a roll has replaced is new too, but must be usable before the next one goes.
    excluded = {*changed_by_roll, *(node.name for node in ctx.cluster.control_planes)}
    if not suspects or excluded.intersection(suspects) or not ctx.limits.transition:
        return finding
    if finding.level is Level.FAIL and not is_caused_by_restart(finding, suspects[0]):
        return finding
    try:
        nodes = get_nodes(ctx)
    except InconclusiveError:
        return finding
    changes = [_describe_change(ctx, nodes.get(name), measure_duration) for name in suspects]
    if not all(changes):
        return finding
    unchecked = ("it was not checked",) if finding.level is Level.UNKNOWN else ()
    return finding.copy_with(
        level=Level.WARN,
        notify=False,
        details=(*changes, *unchecked, *finding.details),
        cause="scaling",
        subjects=(),
        symptom_of=(),
        fix=declare_steps(
            Effect.HARMLESS,
            f"Wait. This fails if it takes longer than {format_age(ctx.limits.transition)}.",
        ),
    )


def _describe_change(
    ctx: Context, node: RegisteredNode | None, measure_duration: Callable[[str], timedelta]
) -> str:
    """Return that the agent is joining or leaving, or "" if it is not or has used up its time."""
    if node is None or node.role is not Role.WORKER:
        return ""
    if node.deleting or any(taint.key in REMOVAL_TAINTS for taint in node.taints):
        # Karpenter's taint has no time, so the runs also remember since when they have seen it.
        first_seen = ctx.now - measure_duration(f"{node.name} is being removed")
        since = min([first_seen, *_list_removal_times(node)])
        change = "is being removed from the cluster"
    elif _is_starting(node):
        since = node.metadata.exists_since
        change = "has just joined the cluster"
    else:
        return ""
    is_recent = (ctx.now - since).total_seconds() < ctx.limits.transition
    return f"{node.name} {change}" if is_recent else ""


def _is_starting(node: RegisteredNode) -> bool:
    """Return whether the node is not usable yet. A kubelet that has gone silent is not starting."""
    if node.ready_status == "Unknown":
        return False
    return (
        not node.is_ready
        or node.status.find("NetworkUnavailable", "True") is not None
        or any(STARTUP_TAINT.fullmatch(taint.key) for taint in node.taints)
    )


def _list_removal_times(node: RegisteredNode) -> list[datetime]:
    """Return when the node was marked for removal, was deleted and stopped being Ready."""
    not_ready = node.status.find("Ready", "False", "Unknown")
    times = [node.metadata.deletion_due, not_ready.since if not_ready else None]
    for taint in node.spec.taints:
        if taint.key in REMOVAL_TAINTS:
            times.append(parse_optional_time(taint.time_added))
            if _UNIX_TIME.fullmatch(taint.value):
                times.append(datetime.fromtimestamp(int(taint.value), UTC))
    return [time for time in times if time]
