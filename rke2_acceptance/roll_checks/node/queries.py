"""Queries of what really runs on one node. Each takes a single round of requests."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.pods import parse_selected_pods
from rke2_acceptance.queries.query import Observer, Query, query

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.queries.kube.pod import Pod


class NodeRuntime(Observer):
    """Queries of the pods on a node."""

    @query
    def pods(self, node: Node | None) -> Query[tuple[Pod, ...]]:
        """Return the pods that are bound to the node, or with None those that are not scheduled."""
        selector = f"spec.nodeName={node.name}" if node else "status.phase=Pending"
        request = objects.build_list_request(self.cluster, "/api/v1/pods", field_selector=selector)
        pods = objects.parse_response((yield request), parse_selected_pods)
        return pods.on_node(node.name if node else "")
