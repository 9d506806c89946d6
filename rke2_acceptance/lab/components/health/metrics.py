"""The API servers' metrics, and the kubelet endpoints behind the API server's proxy."""

import re
from datetime import timedelta
from typing import Final

from rke2_acceptance.lab.api.protocol import (
    PLAIN_TEXT_CONTENT_TYPE,
    ApiResponse,
    build_failure_response,
    build_json_response,
)
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World

_NODE_PROXY_PATTERN: Final = re.compile(r"api/v1/nodes/([^/]+)/proxy/(metrics|stats/summary)")
_API_SERVER_METRICS: Final = """\
# TYPE apiserver_request_total counter
apiserver_request_total{code="200",resource="pods",verb="LIST",version="v1"} 48211
apiserver_request_total{code="404",resource="configmaps",verb="GET",version="v1"} 310
# TYPE rest_client_requests_total counter
rest_client_requests_total{code="200",host="[::1]:6443",method="GET"} 5120
"""
_KUBELET_METRICS: Final = """\
# TYPE kubelet_certificate_manager_client_expiration_renew_errors counter
kubelet_certificate_manager_client_expiration_renew_errors 0
# TYPE kubelet_pleg_relist_duration_seconds histogram
kubelet_pleg_relist_duration_seconds_bucket{le="0.005"} 2210
kubelet_pleg_relist_duration_seconds_bucket{le="10"} 2280
kubelet_pleg_relist_duration_seconds_bucket{le="+Inf"} 2280
# TYPE rest_client_requests_total counter
rest_client_requests_total{code="200",host="127.0.0.1:6443",method="GET"} 1874
"""


def _render_api_server_metrics(world: World, host: Host) -> str:
    """Return the metrics of the host's API server, with its start time by the host's clock."""
    first_start = world.seed.created_at - timedelta(minutes=15, seconds=-host.clock_offset)
    lines = [
        f"apiserver_requested_deprecated_apis{{{labels}}} 1"
        for node, labels in world.rolls.deprecated_apis
        if node in ("", host.name)
    ]
    started = host.rke2.api_started_at or first_start
    lines.append(f"process_start_time_seconds {started.timestamp():.2f}")
    return _API_SERVER_METRICS + "".join(f"{line}\n" for line in lines)


def serve_metrics(world: World, host: Host, path: str) -> ApiResponse | None:
    """Return the response for a path without its leading slash, or None for other paths."""
    if path == "metrics":
        return ApiResponse(200, _render_api_server_metrics(world, host), PLAIN_TEXT_CONTENT_TYPE)
    if not (match := _NODE_PROXY_PATTERN.fullmatch(path)):
        return None
    name, endpoint = match.groups()
    if not world.objects.peek("Node", "", name):
        return build_failure_response(404, "NotFound", f'nodes "{name}" not found')
    node = world.hosts.get(name)
    if node and not node.is_kubelet_reporting:
        refused = f"dial tcp {node.machine.address}:10250: connect: connection refused"
        return build_failure_response(
            503, "ServiceUnavailable", f"error trying to reach service: {refused}"
        )
    if endpoint == "metrics":
        return ApiResponse(200, _KUBELET_METRICS, PLAIN_TEXT_CONTENT_TYPE)
    return build_json_response(200, {"node": {"nodeName": name}, "pods": []})
