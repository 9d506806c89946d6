"""The metrics of the API servers, and what the kubelets answer through the API server's proxy."""

import re
from typing import Final

from rke2_acceptance.lab.api.statuses import PLAIN, Answer, document, failure
from rke2_acceptance.lab.model.world import World

_PROXY: Final = re.compile(r"api/v1/nodes/([^/]+)/proxy/(metrics|stats/summary)")
_API_SERVER: Final = """\
# TYPE apiserver_request_total counter
apiserver_request_total{code="200",resource="pods",verb="LIST",version="v1"} 48211
apiserver_request_total{code="404",resource="configmaps",verb="GET",version="v1"} 310
# TYPE rest_client_requests_total counter
rest_client_requests_total{code="200",host="[::1]:6443",method="GET"} 5120
"""
_KUBELET: Final = """\
# TYPE kubelet_certificate_manager_client_expiration_renew_errors counter
kubelet_certificate_manager_client_expiration_renew_errors 0
# TYPE kubelet_pleg_relist_duration_seconds histogram
kubelet_pleg_relist_duration_seconds_bucket{le="0.005"} 2210
kubelet_pleg_relist_duration_seconds_bucket{le="10"} 2280
kubelet_pleg_relist_duration_seconds_bucket{le="+Inf"} 2280
# TYPE rest_client_requests_total counter
rest_client_requests_total{code="200",host="127.0.0.1:6443",method="GET"} 1874
"""


def answer(world: World, path: str) -> Answer | None:
    """Return the answer to a path without its leading slash, or None if it is not served here."""
    if path == "metrics":
        return Answer(200, _API_SERVER, PLAIN)
    if not (match := _PROXY.fullmatch(path)):
        return None
    name, endpoint = match.groups()
    if not world.objects.peek("Node", "", name):
        return failure(404, "NotFound", f'nodes "{name}" not found')
    host = world.hosts.get(name)
    if host and not host.posts:
        refused = f"dial tcp {host.machine.address}:10250: connect: connection refused"
        return failure(503, "ServiceUnavailable", f"error trying to reach service: {refused}")
    if endpoint == "metrics":
        return Answer(200, _KUBELET, PLAIN)
    return document(200, {"node": {"nodeName": name}, "pods": []})
