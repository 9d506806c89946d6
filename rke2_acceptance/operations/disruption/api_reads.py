"""Reads from the Kubernetes API, even before the operator has copied a kubeconfig."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.nodes import (
    RegisteredNode,
    build_node_list_request,
    parse_nodes,
)
from rke2_acceptance.cluster.queries.requests import (
    HttpResponse,
    KubeGet,
    NoResponse,
    Result,
)
from rke2_acceptance.cluster.queries.results import (
    parse_stdout,
    require_success,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.api import build_local_readyz_command, parse_readyz

if TYPE_CHECKING:
    from rke2_acceptance.cluster.queries.context import Context
    from rke2_acceptance.cluster.queries.query import (
        Query,
    )
    from rke2_acceptance.operations.disruption.model import Disruption


def read_api(ctx: Context, disruption: Disruption, request: KubeGet) -> Query[Result]:
    """Return the API's response. Without a kubeconfig, a server asks with its own certificate."""
    result: Result
    if disruption.has_kubeconfig:
        result = yield request
        return result
    command = build_local_readyz_command(ctx.cluster, ctx.cluster.api_servers[0].name, request.path)
    result = yield replace(command, secret=request.secret)
    try:
        response = parse_stdout(require_success(result), parse_readyz)
    except InconclusiveError as error:
        return NoResponse(request, str(error), result.at, result.seconds)
    body = response.body.encode()
    return HttpResponse(request, response.status or 0, body, result.at, result.seconds)


def read_registered_nodes(ctx: Context, disruption: Disruption) -> Query[dict[str, RegisteredNode]]:
    """Return the Node objects by name."""
    result = yield read_api(ctx, disruption, build_node_list_request(ctx.cluster))
    return {node.name: node for node in objects.parse_response(result, parse_nodes).nodes}
