"""What the health checks read in the lab: programs on a node, and the metrics of components."""

import json
import re
from datetime import timedelta
from itertools import zip_longest
from typing import Final

from cryptography import x509

from rke2_acceptance.lab.api.protocol import (
    PLAIN_TEXT_CONTENT_TYPE,
    ApiResponse,
    build_failure_response,
    build_json_response,
)
from rke2_acceptance.lab.components.etcd.etcd import EtcdCluster
from rke2_acceptance.lab.components.rolls import certificates
from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.tools.call import Invocation, UsageError

_NODE_PROXY_PATTERN: Final = re.compile(
    r"api/v1/nodes/([^/]+)/proxy/(healthz|metrics|stats/summary)"
)
_ETCD_BOUNDS: Final = (*(0.001 * 2**power for power in range(14)), "+Inf")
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


def run_certificate_check(call: Invocation, data_dir: str) -> int:
    """Simulate `rke2 certificate check --output json` for a subset of the certificates."""
    names = ["client-kubelet", "serving-kubelet"]
    if call.files.exists(f"{data_dir}/server/tls"):
        names += ["client-admin", "serving-kube-apiserver", "peer-server-client"]
    days = certificates.get_days_left(call.world, call.host)
    status = "OK" if days > 120 else "WARNING" if days > 0 else "EXPIRED"
    expiry = f"{call.world.now() + timedelta(days=days):%Y-%m-%dT%H:%M:%SZ}"
    rows = [{"Filename": f"{name}.crt", "ExpiryTime": expiry, "Status": status} for name in names]
    call.print_lines(json.dumps({"Certificates": rows}))
    return 0


def render_etcd_metrics(cluster: EtcdCluster, node: str) -> str:
    """Return the metrics of that node's member, which has a fast disk."""
    lines = [
        f'etcd_disk_{name}_duration_seconds_bucket{{le="{bound}"}} {count}'
        for name in ("backend_commit", "wal_fsync")
        for bound, count in zip_longest(_ETCD_BOUNDS, (3000, 7100, 9950, 9999), fillvalue=10000)
    ]
    leader, size = cluster.leader, 2**31 * cluster.quota_used_percent // 100
    lines += [
        f"etcd_mvcc_db_total_size_in_bytes {size or 4718624}",
        f"etcd_mvcc_db_total_size_in_use_in_bytes {size or 2310144}",
        f"etcd_server_has_leader {int(leader is not None)}",
        f"etcd_server_is_leader {int(leader is not None and leader.node == node)}",
        "etcd_server_leader_changes_seen_total 1",
        "etcd_server_proposals_failed_total 0",
        "etcd_server_quota_backend_bytes 2.147483648e+09",
        "etcd_server_slow_apply_total 0",
    ]
    for member in cluster.members:
        if member.node == node:
            lines.append(f'etcd_server_id{{server_id="{member.id:x}"}} 1')
        else:
            is_active = int(member.node in cluster.alive_nodes)
            lines.append(f'etcd_network_active_peers{{Remote="{member.id:x}"}} {is_active}')
    return "\n".join([*lines, ""])


def render_etcd_health(cluster: EtcdCluster) -> tuple[int, str]:
    """Return the status and the body of `/health` on a member's metrics port."""
    reason = "" if cluster.leader else "RAFT NO LEADER"
    reason = f"ALARM {cluster.alarm}" if cluster.alarm else reason
    body = {"health": "false" if reason else "true", "reason": reason}
    return 503 if reason else 200, json.dumps(body, separators=(",", ":"))


async def openssl(call: Invocation) -> int:
    """Simulate `s_client` to a port of the node, and `x509 [-noout -enddate [-in FILE]]`."""
    if call.arguments[:2] == ("s_client", "-connect"):
        port = "".join(call.arguments[2:3]).rpartition(":")[2]
        served = port.isdigit() and certificates.get_served_certificate(
            call.world, call.host, int(port)
        )
        call.write(served or b"")
        return 0 if served else 1
    if call.arguments[:3] not in (("x509",), ("x509", "-noout", "-enddate")):
        raise UsageError("openssl: the lab supports only `s_client` and `x509 [-noout -enddate]`")
    try:
        path = call.arguments[4:]
        text = call.files.read(path[0], call.user) if path else await call.streams.stdin.read()
        expiry = x509.load_pem_x509_certificate(text).not_valid_after_utc
    except FileError, ValueError:
        return call.fail("Unable to load certificate")
    call.write(f"notAfter={expiry:%b %e %H:%M:%S %Y} GMT\n" if call.arguments[1:] else text)
    return 0


async def timedatectl(call: Invocation) -> None:
    """Print NTPSynchronized, which is `no` if a fault has offset the host's clock."""
    if call.arguments != ("show", "-p", "NTPSynchronized", "--value"):
        raise UsageError("timedatectl: the lab supports only NTPSynchronized")
    call.print_lines("no" if call.host.clock_offset else "yes")


async def nice(call: Invocation) -> int:
    """Run the command of `nice -n N COMMAND…`. The lab ignores the priority."""
    return await call.shell.execute(call.arguments[2:], call.streams)


ionice = nice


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
    if endpoint != "stats/summary":
        started = (node and node.kubelet_started_at) or world.seed.created_at
        metrics = f"{_KUBELET_METRICS}process_start_time_seconds {started.timestamp():.2f}\n"
        return ApiResponse(200, metrics if endpoint == "metrics" else "ok", PLAIN_TEXT_CONTENT_TYPE)
    return build_json_response(200, {"node": {"nodeName": name}, "pods": []})
