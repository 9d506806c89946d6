"""Checks of whether a node is cordoned or schedulable, for the drills of phase W."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.nodes.readiness import build_unregistered_finding
from rke2_acceptance.components.workers.agents import build_node_finding, check_node_untainted
from rke2_acceptance.queries.findings import Fix

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.kube.nodes import RegisteredNode

UNSCHEDULABLE_TAINT: Final = "node.kubernetes.io/unschedulable"


def check_node_cordoned(registered_node: RegisteredNode | None, node: Node) -> Findings:
    """Return a finding unless the node is unschedulable and has the matching taint."""
    if registered_node is None:
        return (build_unregistered_finding(node),)
    if not registered_node.unschedulable:
        return (build_node_finding(node, "is not cordoned"),)
    if not any(taint.key == UNSCHEDULABLE_TAINT for taint in registered_node.taints):
        return (
            build_node_finding(node, f"is unschedulable, but has no taint {UNSCHEDULABLE_TAINT}"),
        )
    return ()


def check_node_schedulable(registered_node: RegisteredNode | None, node: Node) -> Findings:
    """Return a finding if the node is cordoned or has a NoSchedule or NoExecute taint."""
    if registered_node and registered_node.unschedulable:
        hint = Fix(
            f"find out who cordoned it; then, on a control plane: kubectl uncordon {node.name}"
        )
        return (build_node_finding(node, "is cordoned", hint=hint),)
    return check_node_untainted(
        registered_node, node, lambda taint: taint.effect in {"NoSchedule", "NoExecute"}
    )
