"""The nodes that need a Cilium agent, and the commands that diagnose the agents."""

from typing import Final

lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.kube.nodes import NodeList

AGENT_LOGS: Final = "kubectl -n kube-system logs -l k8s-app=cilium --tail=200"
OPERATOR_LOGS: Final = "kubectl -n kube-system logs -l io.cilium/app=operator --tail=200"
SHOW_CILIUM_CONFIG: Final = "kubectl -n kube-system get cm cilium-config -o yaml"


def list_joined_nodes(registered: NodeList, cluster: Cluster) -> list[Node]:
    """Return the inventory's nodes that have registered with the API server so far."""
    return [node for node in cluster.nodes if node.name in registered.names]
