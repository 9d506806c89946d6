"""The storage beyond the nodes, what the operator makes for it, and how etcd keeps Secrets."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import timedelta
from typing import TYPE_CHECKING

from rke2_acceptance.lab.api.kinds import stamp
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.subjects.imitation import metadata_of
from rke2_acceptance.lab.subjects.secrets.kube_secret import secret

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.lab.api.objects import Object, Store
    from rke2_acceptance.lab.model.filesystem import FileSystem
    from rke2_acceptance.lab.model.world import World


POOL = "kubernetes"
FSID = "6c4f1d3e-8a07-4b5c-9d21-0f5e7a9b3c64"
CLASS = "ceph-rbd"
DRIVER = "rbd.csi.ceph.com"
SECRET = ("kube-system", "csi-rbd-secret")


@dataclass(slots=True)
class Storage:
    """What the pool holds, and what goes wrong with it: `faults.py` says what each switch does."""

    images: list[str] = field(default_factory=list)
    trash: list[str] = field(default_factory=list)
    removing: list[str] = field(default_factory=list)  # in the trash, listed with `--all` only
    contents: dict[str, FileSystem] = field(default_factory=dict)  # of unmounted volumes, by handle
    # Secrets that the operator makes as soon as somebody looks for them, by namespace and name.
    awaited: dict[tuple[str, str], Object] = field(default_factory=dict)
    note: Callable[[str, str, str], None] = lambda *_: None  # told of each: namespace, name, time
    # How etcd keeps a Secret by decree, by namespace and name; empty ones stand for all others.
    raw: dict[tuple[str, str], str] = field(default_factory=dict)
    device: str = "/dev/rbd0"  # what a pod has mounted for a volume
    provisions: bool = True
    mounts: bool = True
    keeps: bool = False
    trashes: bool = False
    halves: bool = False
    stays: bool = False
    forgets: bool = False
    rbd_fails: bool = False
    errs: bool = False
    gives_up: bool = False
    silent: bool = False
    restarts: bool = False


def prepare(world: World) -> None:
    """What there is of it at the world's phase."""
    if not world.phase.reached(Phase.F):
        return
    # Of other claims: that there is no image of one's own says nothing of these.
    world.storage.images = ["csi-vol-0b1c2d3e-4f50-4617-8293-a4b5c6d7e8f9"]
    world.bastion.files.binary("/usr/bin/rbd", "rbd")
    user, key = "a3ViZXJuZXRlcy1jc2k=", "QVFEX2xhYl9vbmx5X25vdF9hX2tleV9hdF9hbGxfPT0="
    world.storage.awaited[SECRET] = secret(world, *SECRET, {"userID": user, "userKey": key})
    world.objects.put(_storage_class(world))


def missed(world: World, store: Store, namespace: str, name: str) -> None:
    """Somebody looks for a Secret that is yet to be made: the operator just makes it.

    The runbook's order, check (i) and then the Secret, takes an operator more than a second; the
    time stamp says so although nobody waits here.
    """
    awaited = world.storage.awaited.pop((namespace, name), None)
    if awaited is not None:
        made = stamp(world.now() + timedelta(seconds=1))
        awaited["metadata"]["creationTimestamp"] = made
        store.put(awaited)
        world.storage.note(namespace, name, made)


def stored(world: World, secret: Object) -> bytes:
    """The value that etcd has for a Secret (captures: k3s-encrypt.out)."""
    metadata = secret["metadata"]
    decreed = world.storage.raw
    form = decreed.get((metadata["namespace"], metadata["name"]), decreed.get(("", ""), ""))
    known = world.first_control_plane.encryption
    if form == "empty":
        return b""
    if form == "json":
        return b'{"kind":"Secret","apiVersion":"v1","data":{}}'
    if form == "plaintext" or (not form and not known.enabled):
        body = repr(secret.get("data", {})).encode()
        return b"k8s\0\n\x0c\n\x02v1\x12\x06Secret\x12" + bytes([len(body) & 0x7F]) + body
    kind = form or "aescbc"
    hidden = world.seed.hex("at rest", metadata["uid"], kind, digits=600)
    return f"k8s:enc:{kind}:v1:{known.key}:".encode() + bytes.fromhex(hidden)


def _storage_class(world: World) -> Object:
    parameters = {"clusterID": FSID, "pool": POOL, "imageFeatures": "layering"}
    for step in ("provisioner", "controller-expand", "node-stage"):
        key = f"csi.storage.k8s.io/{step}-secret"
        parameters |= {f"{key}-name": SECRET[1], f"{key}-namespace": SECRET[0]}
    return {
        "allowVolumeExpansion": True,
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": metadata_of(CLASS, world.seed.uuid("storageclass", CLASS), world.seed.born),
        "parameters": parameters,
        "provisioner": DRIVER,
        "reclaimPolicy": "Delete",
        "volumeBindingMode": "Immediate",
    }
