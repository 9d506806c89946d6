"""Whether a node takes pods (drills of phase W)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.subjects.nodes.readiness import not_registered
from rke2_acceptance.subjects.workers.agents import about, untainted

if TYPE_CHECKING:
    from rke2_acceptance.asking.findings import Findings
    from rke2_acceptance.asking.kube.nodes import RegisteredNode
    from rke2_acceptance.inventory.cluster import Node

UNSCHEDULABLE: Final = "node.kubernetes.io/unschedulable"


def cordoned(seen: RegisteredNode | None, node: Node) -> Findings:
    """It is unschedulable, and has the taint that says so to the scheduler."""
    if seen is None:
        return (not_registered(node),)
    if not seen.unschedulable:
        return (about(node, "is not cordoned"),)
    if not any(taint.key == UNSCHEDULABLE for taint in seen.taints):
        return (about(node, f"is unschedulable, but has no taint {UNSCHEDULABLE}"),)
    return ()


def schedulable(seen: RegisteredNode | None, node: Node) -> Findings:
    """It is neither cordoned nor tainted so that ordinary pods stay away."""
    if seen and seen.unschedulable:
        look = f"find out who cordoned it; then, on a control plane: kubectl uncordon {node.name}"
        return (about(node, "is cordoned", look=look),)
    return untainted(seen, node, lambda taint: taint.effect in {"NoSchedule", "NoExecute"})
