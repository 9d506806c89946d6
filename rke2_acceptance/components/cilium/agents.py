"""Checks that Cilium's agents are ready to serve their nodes (gate E.3)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.nodes.readiness import CILIUM_NOT_READY_TAINT
from rke2_acceptance.components.pods.placement import check_node_names_registered
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.kube.nodes import NodeList

AGENT_LOGS: Final = "kubectl -n kube-system logs -l k8s-app=cilium"
OPERATOR_LOGS: Final = "kubectl -n kube-system logs -l io.cilium/app=operator"
SHOW_CILIUM_CONFIG: Final = "kubectl -n kube-system get cm cilium-config -o yaml"


def list_joined_nodes(registered: NodeList, cluster: Cluster) -> list[Node]:
    """Return the inventory's nodes that have registered with the API server so far."""
    return [node for node in cluster.nodes if node.name in registered.names]


def check_agent_taint_removed(registered: NodeList, nodes: Iterable[Node]) -> Findings:
    """Return a finding for each node that is unregistered or has Cilium's not-ready taint.

    Cilium's operator removes the taint once the agent can serve pods, which may be after the
    agent's pod and the node have become Ready.
    """
    findings: list[str] = []
    for node in nodes:
        if (registered_node := registered.find_node(node.name)) is None:
            findings += check_node_names_registered([node], ())
        elif any(taint.key == CILIUM_NOT_READY_TAINT for taint in registered_node.taints):
            message = f"{node.name} still has the taint {CILIUM_NOT_READY_TAINT}"
            # The operator removes the taint, so its log is relevant too.
            findings.append(
                Finding(message, where=node.name, hint=Diagnose(f"{AGENT_LOGS}\n{OPERATOR_LOGS}"))
            )
    return tuple(findings)
