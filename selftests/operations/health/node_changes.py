"""Changes to the lab's nodes that several tests of the health checks share."""

import json
from datetime import UTC, datetime, timedelta

from selftests.operations.health.harness import fault, merge, reply

SERVER, WORKER, BASTION = "rke-cp02", "rke-platform01", "wetopi-ops01"
SERVERS = ("rke-cp01", "rke-cp02", "rke-cp03")
DAY = timedelta(hours=24)
FSYNC, COMMIT = "etcd_disk_wal_fsync", "etcd_disk_backend_commit"


def write(path, text, host=SERVER):
    return fault("file-on-host", host=host, path=path, text=text)


def configure(text, host=SERVER):
    return write("/etc/rancher/rke2/config.yaml.d/50-test.yaml", text, host)


def node_args(*args, node=SERVER):
    annotations = {"rke2.io/node-args": json.dumps(["server", *args])}
    return merge("Node", {"metadata": {"annotations": annotations}}, name=node)


def df(free=60, free_inodes=90, target="/"):
    return reply(SERVER, "df -B1", f"Mounted on\n{target} 100 {free} 100 {free_inodes}\n")


def histogram(name, slow, total=10_000, labels=""):
    buckets = (("0.008", total - slow), ("1.024", total - slow), ("+Inf", total))
    return "".join(f'{name}_seconds_bucket{{{labels}le="{le}"}} {n}\n' for le, n in buckets)


def metrics(extra="", *, fsyncs=(0, 10_000), commits=(0, 10_000), elections=1, started=1.79e9):
    text = histogram(f"{FSYNC}_duration", *fsyncs) + histogram(f"{COMMIT}_duration", *commits)
    text += f"etcd_server_leader_changes_seen_total {elections}\netcd_server_slow_apply_total 0\n"
    return reply(SERVER, "2381/metrics", f"{text}process_start_time_seconds {started}\n{extra}")


def etcd_status(size=10**7, in_use=10**7, leader=1, errors=()):
    """Answer `endpoint status` for three members. The ids 1 to 3 are rke-cp01 to rke-cp03."""
    common = {"dbSize": size, "dbSizeInUse": in_use, "leader": leader, "errors": errors}
    rows = [
        {
            "Endpoint": f"https://10.72.0.2{number}:2379",
            "Status": {"header": {"cluster_id": 7, "member_id": number}, **common},
        }
        for number in (1, 2, 3)
    ]
    return reply("rke-cp*", "endpoint status", json.dumps(rows))


def certificate_expires(filename, days):
    names = ("client-kubelet.crt", "serving-kubelet.crt")
    ends = {n: datetime.now(UTC) + timedelta(days=days if n == filename else 300) for n in names}
    rows = [{"Filename": n, "Status": "OK", "ExpiryTime": f"{ends[n]:%FT%TZ}"} for n in names]
    return reply(WORKER, "certificate check", json.dumps({"Certificates": rows}))
