"""What a cluster has once it has run for a while."""

import hashlib
from datetime import timedelta
from typing import Any, Final

from rke2_acceptance.lab.api import kinds
from rke2_acceptance.lab.api.objects import RESOURCES
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.subjects.etcd.databases import SNAPSHOTS

_PAGES: Final = bytes(651_264)
_SNAPSHOT: Final = _PAGES + hashlib.sha256(_PAGES).digest()
_LEADERS: Final = ("kube-scheduler", "kube-controller-manager")


def prepare(world: World) -> None:
    """Scheduled snapshots and a copy, leaders, a chart, and what the kernels count."""
    for host in world.hosts.values():
        host.files.file("/proc/meminfo", b"MemTotal:  16374584 kB\nMemAvailable:  12120448 kB\n")
        host.files.file("/proc/vmstat", b"pgfault 88211034\noom_kill 0\n")
        for folder in ("/var/lib/kubelet", "/var/log"):
            host.files.folder(folder)
    _snapshots(world)
    for name in _LEADERS:
        holder = f"{world.first_control_plane.name}_{world.seed.uuid(name)}"
        _put(world, "Lease", f"kube-system/{name}", spec={"holderIdentity": holder})
    of_nodes = world.objects.views["Lease"]

    def renew(item: dict[str, Any]) -> None:
        if item["metadata"]["name"] not in _LEADERS:
            of_nodes(item)
        else:
            now = world.now(world.first_control_plane)
            item["spec"].setdefault("renewTime", f"{now:%Y-%m-%dT%H:%M:%S.%fZ}")

    world.objects.views["Lease"] = renew
    _put(world, "HelmChart", "kube-system/rke2-coredns", status=_condition("Failed", "False"))
    _put(world, "APIService", "v1beta1.metrics.k8s.io", status=_condition("Available", "True"))
    _put(world, "CiliumIdentity", "4711")


def equip_stranger(world: World, name: str) -> None:
    """Give a copy of the first server the Lease and the pods that it has on a finished cluster."""
    if not world.phase.reached(Phase.G):
        return
    world.objects.put(kinds.lease(world.seed, name, world.now()))
    model = world.first_control_plane.name
    for pod in world.objects.select("Pod", on=model):
        metadata = pod["metadata"]
        owner: dict[str, Any] = next(iter(metadata.get("ownerReferences", ())), {})
        if owner.get("kind") in {"Node", "DaemonSet"}:
            metadata["name"] = f"{metadata['name'].removesuffix(f'-{model}')}-{name}"
            metadata["uid"] = world.seed.uuid("pod", metadata["name"])
            pod["spec"]["nodeName"] = name
            world.objects.put(pod)


def _snapshots(world: World) -> None:
    made = world.now().replace(minute=0, second=0, microsecond=0)
    made -= timedelta(hours=made.hour % 12)
    copies = f"{layout.HOME}/rke2-snapshots"
    world.bastion.files.folder(copies, 0o700, layout.USER)
    for host in world.control_planes:
        name = f"etcd-snapshot-{host.name}-{made.timestamp():.0f}"
        host.files.file(f"{SNAPSHOTS}/{name}", _SNAPSHOT, 0o600)
        world.bastion.files.file(f"{copies}/{name}", _SNAPSHOT, 0o600, layout.USER)
        world.bastion.files.change(f"{copies}/{name}", modified=made.timestamp())
        location, size = f"file://{SNAPSHOTS}/{name}", str(len(_SNAPSHOT))
        spec = {"snapshotName": name, "nodeName": host.name, "location": location}
        status = {"size": size, "creationTime": f"{made:%Y-%m-%dT%H:%M:%SZ}", "readyToUse": True}
        labels = {"etcd.rke2.cattle.io/snapshot-storage-node": host.name}
        _put(world, "ETCDSnapshotFile", f"local-{name}", labels, spec=spec, status=status)


def _condition(kind: str, status: str) -> dict[str, Any]:
    return {"conditions": [{"type": kind, "status": status}]}


def _put(world: World, kind: str, path: str, labels: object = None, **parts: Any) -> None:
    namespace, _, name = path.rpartition("/")
    metadata = {"name": name, "uid": world.seed.uuid(kind, path), "labels": labels or {}}
    metadata |= {"namespace": namespace} if namespace else {}
    version = next(each.group_version for each in RESOURCES if each.kind == kind)
    world.objects.put({"apiVersion": version, "kind": kind, "metadata": metadata, **parts})
