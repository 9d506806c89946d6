"""The objects and files, including /proc, that a quiet cluster has after running for a while."""

from collections.abc import Callable
from datetime import datetime, timedelta
from functools import cache, partial
from typing import Any, Final

from rke2_acceptance.cluster.inventory.parts import Cni, Part
from rke2_acceptance.lab.api import objects
from rke2_acceptance.lab.api.objects import RESOURCE_TYPES
from rke2_acceptance.lab.components.etcd.stored_objects import hash_token
from rke2_acceptance.lab.components.nodes.controllers import LEADER_LEASES
from rke2_acceptance.lab.components.restore.snapshots import build_snapshot_of
from rke2_acceptance.lab.components.secrets.kube_secret import build_secret, encode_base64
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import World

_SIZE_OF_FILE: Final = "filled in when the object is read"
_KUBE_VIP_LEASE: Final = "plndr-cp-lock"

_PROC_FILES: Final = {
    "stat": (
        "cpu  90000 0 40000 1300000 9000 0 1000 0 0 0\n"
        "cpu0 45000 0 20000 650000 4500 0 500 0 0 0\n"
        "cpu1 45000 0 20000 650000 4500 0 500 0 0 0\n"
        "btime 1790000000\n"
    ),
    "meminfo": "MemTotal:  16374584 kB\nMemAvailable:  12120448 kB\n",
    "cpuinfo": (
        "processor\t: 0\nflags\t\t: fpu pni ssse3 cx16 sse4_1 sse4_2 popcnt lahf_lm\n\n"
        "processor\t: 1\n"
    ),
    "loadavg": "0.31 0.27 0.22 1/612 40999\n",
    "uptime": "7200.00 13000.00\n",
    "vmstat": "pgfault 88211034\npgmajfault 2210\noom_kill 0\n",
    "diskstats": "   8       0 sda 9120 2210 812004 4410 90211 4100 2210044 61200 0 70100 65610\n",
    "net/dev": (
        "Inter-|   Receive                                                |  Transmit\n"
        " face |bytes    packets errs drop fifo frame compressed multicast|"
        "bytes    packets errs drop fifo colls carrier compressed\n"
        "  eth0: 912004410 2210044 0 0 0 0 0 0 812004410 2110044 0 0 0 0 0 0\n"
    ),
    "mdstat": "Personalities : \nunused devices: <none>\n",
    "sys/fs/file-nr": "3104\t0\t9223372036854775807\n",
    "sys/kernel/pid_max": "4194304\n",
    "sys/kernel/threads-max": "127431\n",
    "sys/net/netfilter/nf_conntrack_count": "1204\n",
    "sys/net/netfilter/nf_conntrack_max": "131072\n",
}


def set_up_steady_state(world: World) -> None:
    """Add scheduled snapshots, their copies, leader Leases and kernel counters."""
    for host in world.hosts.values():
        host.files.add_file("/proc/vmstat", b"pgfault 88211034\noom_kill 0\n")
        for directory in ("/var/lib/kubelet", "/var/log"):
            host.files.add_directory(directory)
    _add_leader_leases(world)
    aggregated = ["v1beta1.metrics.k8s.io"] if world.layout.has(Part.METRICS_SERVER) else []
    for name in ("v1.", "v1.apps", *aggregated):
        status = {"conditions": [{"type": "Available", "status": "True"}]}
        _put_object(world, "APIService", name, status=status)
    if world.layout.cni is Cni.CILIUM:
        _put_object(world, "CiliumIdentity", "4711")
    if world.phase.has_reached(Phase.G):
        data = {"tls.key": encode_base64("lab-only-no-key-at-all")}
        world.objects.put(build_secret(world, "kube-system", "rke2-serving", data))
    add_scheduled_snapshots(world)


def populate_unlisted_node(world: World, name: str, model: str, *, is_server: bool) -> None:
    """Give a Node without a host a Lease, and copies of the pods that belong to `model`."""
    world.objects.put(objects.build_node_lease(world.seed, name, world.now()))
    if not world.phase.has_reached(Phase.G):
        return
    for pod in world.objects.select("Pod", node_name=model):
        metadata = pod["metadata"]
        owner: dict[str, Any] = next(iter(metadata.get("ownerReferences", ())), {})
        # An agent has none of the pods that only servers run.
        is_for_servers = "nodeSelector" in pod["spec"] or (
            owner.get("kind") == "Node" and not metadata["name"].startswith("kube-proxy-")
        )
        if owner.get("kind") in {"Node", "DaemonSet"} and (is_server or not is_for_servers):
            metadata["name"] = f"{metadata['name'].removesuffix(f'-{model}')}-{name}"
            metadata["uid"] = world.seed.derive_uuid("pod", metadata["name"])
            pod["spec"]["nodeName"] = name
            world.objects.put(pod)


def _add_leader_leases(world: World) -> None:
    """Add the Leases of the scheduler, the controller manager and kube-vip, and renew them."""
    leader = world.hosts[world.layout.api_servers[0].name]
    for name in LEADER_LEASES:
        holder = f"{leader.name}_{world.seed.derive_uuid(name)}"
        _put_object(world, "Lease", f"kube-system/{name}", spec={"holderIdentity": holder})
    if world.layout.has(Part.KUBE_VIP):
        _put_object(
            world, "Lease", f"kube-system/{_KUBE_VIP_LEASE}", spec={"leaseDurationSeconds": 5}
        )
    renew_node_lease = world.objects.read_hooks["Lease"]

    def renew(item: dict[str, Any]) -> None:
        name, spec = item["metadata"]["name"], item.get("spec", {})
        if name in LEADER_LEASES:
            spec.setdefault("renewTime", objects.format_micro_timestamp(world.now(leader)))
        elif name == _KUBE_VIP_LEASE:
            holders = world.list_vip_holders()
            renewed = world.now(holders[0]) if holders else world.now() - timedelta(minutes=20)
            spec.setdefault("holderIdentity", (holders or [leader])[0].name)
            spec.setdefault("renewTime", objects.format_micro_timestamp(renewed))
        else:
            renew_node_lease(item)

    world.objects.read_hooks["Lease"] = renew


def add_scheduled_snapshots(world: World) -> None:
    """Add a recent scheduled snapshot to each etcd node, and its copy if the layout keeps any."""
    created_at = world.now().replace(minute=0, second=0, microsecond=0)
    created_at -= timedelta(hours=created_at.hour % 12)
    # The file is built only when it or its size is first read, which keeps the lab's start fast.
    content = cache(partial(_build_past_snapshot, world, world.objects.peek_all(), created_at))
    token_hash = {"etcd.rke2.cattle.io/snapshot-token-hash": hash_token(world.seed.join_secret)}

    def add_size(item: dict[str, Any]) -> None:
        if item.get("status", {}).get("size") == _SIZE_OF_FILE:
            item["status"]["size"] = str(len(content()))

    world.objects.read_hooks["ETCDSnapshotFile"] = add_size
    for machine in world.layout.etcd_nodes:
        host = world.hosts[machine.name]
        name = f"etcd-snapshot-{host.name}-{created_at.timestamp():.0f}"
        path = f"{machine.paths.data_dir}/server/db/snapshots/{name}"
        host.files.add_file(path, content, 0o600)
        if directory := world.layout.get_operations_path("snapshots"):
            _copy_snapshot_to_admin_host(world, directory, name, created_at, content)
        spec = {"snapshotName": name, "nodeName": host.name, "location": f"file://{path}"}
        status = {
            "size": _SIZE_OF_FILE,
            "creationTime": f"{created_at:%Y-%m-%dT%H:%M:%SZ}",
            "readyToUse": True,
        }
        labels = {"etcd.rke2.cattle.io/snapshot-storage-node": host.name}
        _put_object(world, "ETCDSnapshotFile", f"local-{name}", labels, spec=spec, status=status)
        patch = {"metadata": {"annotations": token_hash}}
        world.objects.merge("ETCDSnapshotFile", "", f"local-{name}", patch)


def _build_past_snapshot(world: World, items: list[dict[str, Any]], taken_at: datetime) -> bytes:
    """Return a snapshot of these objects, in which the Leases were last renewed at that time."""
    renewal = {"spec": {"renewTime": objects.format_micro_timestamp(taken_at)}}
    past_items = [
        objects.apply_merge_patch(item, renewal) if item["kind"] == "Lease" else item
        for item in items
        if item["kind"] != "ETCDSnapshotFile"
    ]
    return build_snapshot_of(world, past_items)


def _copy_snapshot_to_admin_host(
    world: World, directory: str, name: str, created_at: datetime, content: Callable[[], bytes]
) -> None:
    """Put a copy of a scheduled snapshot into a directory of the admin host."""
    files, machine = world.bastion.files, world.bastion.machine
    files.add_directory(directory, 0o700, machine.user)
    files.add_file(f"{directory}/{name}", content, 0o600, machine.user)
    files.update_entry(f"{directory}/{name}", modified=created_at.timestamp())


def _put_object(
    world: World, kind: str, path: str, labels: object = None, **extra_fields: Any
) -> None:
    """Store a minimal object of this kind. `path` is `namespace/name` or just the name."""
    namespace, _, name = path.rpartition("/")
    metadata = {"name": name, "uid": world.seed.derive_uuid(kind, path), "labels": labels or {}}
    metadata |= {"namespace": namespace} if namespace else {}
    version = next(
        resource_type.group_version
        for resource_type in RESOURCE_TYPES
        if resource_type.kind == kind
    )
    world.objects.put({"apiVersion": version, "kind": kind, "metadata": metadata, **extra_fields})


def write_proc_files(world: World) -> None:
    """Write the /proc files on every host, and the other files that describe its kernel."""
    for host in world.hosts.values():
        netfilter = ("nf_conntrack", "br_netfilter", "nft_compat", "xt_comment", "ip_set")
        for module in ("overlay", "vxlan", *netfilter):
            host.files.add_directory(f"/sys/module/{module}")
        host.files.add_file("/sys/module/apparmor/parameters/enabled", b"Y\n")
        host.files.add_file("/usr/lib/modules/6.8.0-60-generic/modules.dep", b"")
        # No further module can be loaded, and the other two programs are only looked for.
        for program in ("modprobe", "apparmor_parser", "iptables"):
            host.files.add_binary(f"/usr/sbin/{program}", "false")
        for name, text in _PROC_FILES.items():
            host.files.add_file(f"/proc/{name}", text.encode(), 0o444)
