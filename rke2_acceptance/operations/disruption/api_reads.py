"""Reads from the Kubernetes API, even before the operator has copied a kubeconfig."""

from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.nodes import (
    RegisteredNode,
    build_node_list_request,
    parse_nodes,
)
from rke2_acceptance.components.control_plane.kubelet_status import read_api_on_server
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.cluster.queries.requests import KubeGet, Result
lazy from rke2_acceptance.operations.disruption.model import Disruption


def read_api(ctx: Context, disruption: Disruption, request: KubeGet) -> Query[Result]:
    """Return the API's response. Without a kubeconfig, a server asks with its own certificate."""
    if disruption.has_kubeconfig:
        result: Result = yield request
        return result
    return (yield from read_api_on_server(ctx.cluster, ctx.cluster.api_servers[0], request))


def read_registered_nodes(ctx: Context, disruption: Disruption) -> Query[dict[str, RegisteredNode]]:
    """Return the Node objects by name."""
    result = yield read_api(ctx, disruption, build_node_list_request(ctx.cluster))
    return {node.name: node for node in objects.parse_response(result, parse_nodes).nodes}
