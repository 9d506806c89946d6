"""A fake Kubernetes API with a CSI driver and an RBD pool, with optional faults."""

import json
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand
from selftests.components.world import AT, wetopi
from selftests.drills.sandbox.fake_api import FakeApi
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster

VOLUMES = "/api/v1/persistentvolumes"
DRIVERS = "/api/v1/namespaces/kube-system/pods"
MOUNTS = "overlay / overlay rw 0 0\n/dev/rbd0 /mnt/data ext4 rw 0 0\n"
# The output of Ceph 16.2.15 for a read-only user. One OSD is up, and one has never started.
MONITOR_DUMP = (Path(__file__).parent / "dumps/mon.json").read_text()
OSD_DUMP = (Path(__file__).parent / "dumps/osd.json").read_text()


def cluster_with_rbd_host():
    cluster = wetopi()
    return replace(cluster, names={**cluster.names, "rbd_host": cluster.bastion.name})


def driver(name, uid="", restarts=0):
    state = {"name": "csi-rbdplugin", "ready": True, "restartCount": restarts, "state": {}}
    labels = {"app": "ceph-csi-rbd", "component": "provisioner"}
    metadata = {"name": name, "namespace": "kube-system", "uid": uid or name, "labels": labels}
    return {
        "metadata": metadata,
        "spec": {"nodeName": "rke-platform01"},
        "status": {"phase": "Running", "containerStatuses": [state]},
    }


@dataclass
class CephApi(FakeApi):
    """A fake API for a cluster that provisions a volume for each claim.

    Attributes:
        images, trash: the image names in the pool and in its trash.
        drivers: the driver's pods.
        provisions: whether claims are bound at once.
        reclaim: the reclaim policy of new volumes.
        keeps_both: whether the driver deletes neither the image nor the volume.
        keeps_volume: whether the driver deletes only the image.
        trashes: whether a deleted image stays in the trash.
        undeletable: parts of the paths of objects that remain after they are deleted.
        rbd_status: the exit status of `rbd`.
        mounts: the content of a pod's /proc/mounts.
        marker: the content of the marker file on the volume.
        loses_marker: whether the marker is lost when the pod is deleted.
        volume_spec: fields that are merged into the spec of each new volume.
        annotations: the annotations of each new volume.
        trash_race: whether the trash is once listed just before an image is moved there.
    """

    cluster: Cluster = field(default_factory=cluster_with_rbd_host)
    images: list[str] = field(default_factory=lambda: ["csi-vol-theirs"])
    trash: list[str] = field(default_factory=list)
    drivers: list[dict[str, Any]] = field(default_factory=lambda: [driver("provisioner-0")])
    provisions: bool = True
    reclaim: str = "Delete"
    keeps_both: bool = False
    keeps_volume: bool = False
    trashes: bool = False
    undeletable: tuple[str, ...] = ()
    rbd_status: int = 0
    mounts: str = MOUNTS
    marker: str = ""
    loses_marker: bool = False
    volume_spec: dict[str, Any] = field(default_factory=dict)
    annotations: dict[str, str] = field(default_factory=dict)
    trash_race: bool = False

    def __post_init__(self):
        self.runs = self._runs

    def _runs(self, argv):
        if argv == ("cat", "/proc/mounts"):
            return 0, self.mounts, ""
        if argv[0] == "sh":
            self.marker = argv[-1]
        return 0, self.marker, ""

    def _answer(self, request):
        if not isinstance(request, HostCommand):
            return super()._answer(request)
        self.sent.append(request)
        names = self.trash if " trash " in request.command else self.images
        if names is self.trash and names and self.trash_race:
            names, self.trash_race = [], False
        rows = [*names]
        if " trash " in request.command:
            rows = [{"id": "1e7a", "name": name} for name in names]
        stdout = json.dumps(rows) if not self.rbd_status else ""
        stderr = "rbd: couldn't connect to the cluster!" if self.rbd_status else ""
        return CommandResult(request, self.rbd_status, stdout.encode(), stderr.encode(), AT, 0.1)

    def _put(self, path, body):
        created = super()._put(path, body)
        if body["kind"] == "PersistentVolumeClaim":
            created["status"] = {"phase": "Pending"}
            if self.provisions:
                self._provision(created)
        return created

    def _provision(self, claim):
        metadata = claim["metadata"]
        name, image = f"pvc-{metadata['uid']}", f"csi-vol-{metadata['uid']}"
        self.images.append(image)
        attributes = {"imageName": image, "pool": "kubernetes"}
        spec = {
            "claimRef": {key: metadata[key] for key in ("name", "namespace", "uid")},
            "csi": {
                "driver": "rbd.csi.ceph.com",
                "volumeHandle": f"0001-{metadata['uid']}",
                "volumeAttributes": attributes,
            },
            "persistentVolumeReclaimPolicy": self.reclaim,
        }
        self.objects[f"{VOLUMES}/{name}"] = {
            "kind": "PersistentVolume",
            "metadata": {"name": name, "uid": name, "annotations": self.annotations},
            "spec": spec | self.volume_spec,
            "status": {"phase": "Bound"},
        }
        claim["spec"]["volumeName"] = name
        claim["status"] = {"phase": "Bound"}

    def _got(self, target):
        path = target.partition("?")[0]
        if path == VOLUMES:
            items = [item for item in self.objects.values() if item["kind"] == "PersistentVolume"]
            return 200, {"kind": "PersistentVolumeList", "items": items}
        if path == DRIVERS:
            return 200, {"kind": "PodList", "items": self.drivers}
        response = super()._got(target)
        self._release()
        return response

    def _delete(self, request):
        status, item = super()._delete(request)
        is_claim_or_pod = "/persistentvolumeclaims/" in request.path or "/pods/" in request.path
        if (
            status == 200
            and is_claim_or_pod
            and not any(part in request.path for part in self.undeletable)
        ):
            del self.objects[request.path]
            self.marker = "" if self.loses_marker else self.marker
            self._release()
        return status, item

    def _age(self, path):
        if not any(part in path for part in self.undeletable):
            super()._age(path)

    def _release(self):
        """Release or delete the volumes whose claims are gone, as the driver would."""
        claims = {
            item["metadata"]["uid"]
            for item in self.objects.values()
            if item.get("kind") == "PersistentVolumeClaim"
        }
        for path, item in [*self.objects.items()]:
            if item.get("kind") != "PersistentVolume" or path.rpartition("/pvc-")[2] in claims:
                continue
            item["status"]["phase"] = "Released"
            if self.keeps_both or self.reclaim != "Delete":
                continue
            image = f"csi-vol-{path.rpartition('/pvc-')[2]}"
            if image in self.images:
                self.images.remove(image)
                self.trash += [image] if self.trashes else []
            if not self.keeps_volume:
                del self.objects[path]
