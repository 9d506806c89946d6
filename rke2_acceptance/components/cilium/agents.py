"""Whether Cilium's agents serve the nodes that they run on (gate E.3)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.nodes.readiness import CILIUM_NOT_READY_TAINT
from rke2_acceptance.components.pods.placement import check_node_names_registered
from rke2_acceptance.queries.findings import Finding, Findings

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.kube.nodes import NodeList

AGENT_LOGS: Final = "kubectl -n kube-system logs -l k8s-app=cilium"
OPERATOR_LOGS: Final = "kubectl -n kube-system logs -l io.cilium/app=operator"
SHOW_CILIUM_CONFIG: Final = "kubectl -n kube-system get cm cilium-config -o yaml"


def list_joined_nodes(registered: NodeList, cluster: Cluster) -> list[Node]:
    """The inventory's nodes that are registered: as far as the cluster has been applied."""
    return [node for node in cluster.nodes if node.name in registered.names]


def check_agent_taint_removed(registered: NodeList, nodes: Iterable[Node]) -> Findings:
    """Each of these nodes is registered, and none waits for its agent.

    Cilium's operator takes its taint away once the agent can serve pods, which may be later than
    pod and node are Ready.
    """
    findings: list[str] = []
    for node in nodes:
        if (found := registered.find_node(node.name)) is None:
            findings += check_node_names_registered([node], ())
        elif any(taint.key == CILIUM_NOT_READY_TAINT for taint in found.taints):
            still = f"{node.name} still has the taint {CILIUM_NOT_READY_TAINT}"
            # It is the operator that takes the taint away, once the agent runs.
            findings.append(Finding(still, where=node.name, hint=f"{AGENT_LOGS}\n{OPERATOR_LOGS}"))
    return tuple(findings)
