"""The programs that the health checks run on a node, and etcd's metrics."""

import json
from datetime import timedelta

from cryptography import x509

from rke2_acceptance.lab.components.etcd.etcd import EtcdCluster
from rke2_acceptance.lab.components.rolls import certificates
from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.tools.call import Invocation, UsageError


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
        for bound, count in ((0.002, 7100), (0.004, 9950), (0.008, 9999), ("+Inf", 10000))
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
    except (FileError, ValueError):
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
