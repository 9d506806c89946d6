"""The objects and files that a cluster has after running for a while."""

import hashlib
from datetime import timedelta
from typing import Any, Final

from rke2_acceptance.lab.api import builders
from rke2_acceptance.lab.api.objects import RESOURCE_TYPES
from rke2_acceptance.lab.components.etcd.databases import SNAPSHOTS_DIR
from rke2_acceptance.lab.components.secrets.kube_secret import build_secret, encode_base64
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import World

_SNAPSHOT_PAGES: Final = bytes(651_264)
_SNAPSHOT_CONTENT: Final = _SNAPSHOT_PAGES + hashlib.sha256(_SNAPSHOT_PAGES).digest()
_LEADER_LEASES: Final = ("kube-scheduler", "kube-controller-manager")


def set_up_steady_state(world: World) -> None:
    """Add scheduled snapshots, their copies, leader Leases, a HelmChart and kernel counters."""
    for host in world.hosts.values():
        host.files.add_file(
            "/proc/meminfo", b"MemTotal:  16374584 kB\nMemAvailable:  12120448 kB\n"
        )
        host.files.add_file("/proc/vmstat", b"pgfault 88211034\noom_kill 0\n")
        for directory in ("/var/lib/kubelet", "/var/log"):
            host.files.add_directory(directory)
    _add_scheduled_snapshots(world)
    for name in _LEADER_LEASES:
        holder = f"{world.first_control_plane.name}_{world.seed.derive_uuid(name)}"
        _put_object(world, "Lease", f"kube-system/{name}", spec={"holderIdentity": holder})
    renew_node_lease = world.objects.read_hooks["Lease"]

    def renew(item: dict[str, Any]) -> None:
        if item["metadata"]["name"] not in _LEADER_LEASES:
            renew_node_lease(item)
        else:
            now = world.now(world.first_control_plane)
            item["spec"].setdefault("renewTime", f"{now:%Y-%m-%dT%H:%M:%S.%fZ}")

    world.objects.read_hooks["Lease"] = renew
    _put_object(
        world,
        "HelmChart",
        "kube-system/rke2-coredns",
        status=_build_condition_status("Failed", "False"),
    )
    _put_object(
        world,
        "APIService",
        "v1beta1.metrics.k8s.io",
        status=_build_condition_status("Available", "True"),
    )
    _put_object(world, "CiliumIdentity", "4711")
    if world.phase.has_reached(Phase.G):
        data = {"tls.key": encode_base64("lab-only-no-key-at-all")}
        world.objects.put(build_secret(world, "kube-system", "rke2-serving", data))


def populate_unlisted_node(world: World, name: str) -> None:
    """Give a copy of the first server the Lease and the pods that it has on a finished cluster."""
    if not world.phase.has_reached(Phase.G):
        return
    world.objects.put(builders.build_node_lease(world.seed, name, world.now()))
    model = world.first_control_plane.name
    for pod in world.objects.select("Pod", node_name=model):
        metadata = pod["metadata"]
        owner: dict[str, Any] = next(iter(metadata.get("ownerReferences", ())), {})
        if owner.get("kind") in {"Node", "DaemonSet"}:
            metadata["name"] = f"{metadata['name'].removesuffix(f'-{model}')}-{name}"
            metadata["uid"] = world.seed.derive_uuid("pod", metadata["name"])
            pod["spec"]["nodeName"] = name
            world.objects.put(pod)


def _add_scheduled_snapshots(world: World) -> None:
    """Add a recent scheduled etcd snapshot to each server, with a copy on the bastion."""
    created_at = world.now().replace(minute=0, second=0, microsecond=0)
    created_at -= timedelta(hours=created_at.hour % 12)
    copies = f"{layout.SSH_USER_HOME}/rke2-snapshots"
    world.bastion.files.add_directory(copies, 0o700, layout.SSH_USER)
    for host in world.control_planes:
        name = f"etcd-snapshot-{host.name}-{created_at.timestamp():.0f}"
        host.files.add_file(f"{SNAPSHOTS_DIR}/{name}", _SNAPSHOT_CONTENT, 0o600)
        world.bastion.files.add_file(f"{copies}/{name}", _SNAPSHOT_CONTENT, 0o600, layout.SSH_USER)
        world.bastion.files.update_entry(f"{copies}/{name}", modified=created_at.timestamp())
        location, size = f"file://{SNAPSHOTS_DIR}/{name}", str(len(_SNAPSHOT_CONTENT))
        spec = {"snapshotName": name, "nodeName": host.name, "location": location}
        status = {
            "size": size,
            "creationTime": f"{created_at:%Y-%m-%dT%H:%M:%SZ}",
            "readyToUse": True,
        }
        labels = {"etcd.rke2.cattle.io/snapshot-storage-node": host.name}
        _put_object(world, "ETCDSnapshotFile", f"local-{name}", labels, spec=spec, status=status)


def _build_condition_status(kind: str, status: str) -> dict[str, Any]:
    """Build a Kubernetes status that contains a single condition."""
    return {"conditions": [{"type": kind, "status": status}]}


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
