"""Whether a node takes pods (drills of phase W)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.nodes.readiness import build_unregistered_finding
from rke2_acceptance.components.workers.agents import build_node_finding, check_node_untainted

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.kube.nodes import RegisteredNode

UNSCHEDULABLE_TAINT: Final = "node.kubernetes.io/unschedulable"


def check_node_cordoned(registered_node: RegisteredNode | None, node: Node) -> Findings:
    """It is unschedulable, and has the taint that says so to the scheduler."""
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
    """It is neither cordoned nor tainted so that ordinary pods stay away."""
    if registered_node and registered_node.unschedulable:
        look = f"find out who cordoned it; then, on a control plane: kubectl uncordon {node.name}"
        return (build_node_finding(node, "is cordoned", hint=look),)
    return check_node_untainted(
        registered_node, node, lambda taint: taint.effect in {"NoSchedule", "NoExecute"}
    )
