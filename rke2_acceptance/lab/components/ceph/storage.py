"""The Ceph pool, the objects that the operator creates for it, and Secrets as stored in etcd."""

from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import timedelta

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.lab.api.objects import build_metadata, format_timestamp
from rke2_acceptance.lab.components.secrets.kube_secret import build_secret
from rke2_acceptance.lab.model.phase import Phase
lazy from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore
lazy from rke2_acceptance.lab.model.filesystem import FileSystem
lazy from rke2_acceptance.lab.model.world import World

CEPH_POOL = "kubernetes"
CEPH_FSID = "6c4f1d3e-8a07-4b5c-9d21-0f5e7a9b3c64"
STORAGE_CLASS = "ceph-rbd"
CSI_DRIVER = "rbd.csi.ceph.com"
CSI_SECRET = ("kube-system", "csi-rbd-secret")


@dataclass(slots=True)
class StorageState:
    """The contents of the pool and the storage faults, which `faults.py` describes."""

    images: list[str] = field(default_factory=list)
    trash: list[str] = field(default_factory=list)
    # Images that are in the trash but are listed only with `--all`.
    images_being_removed: list[str] = field(default_factory=list)
    # The files on unmounted volumes, by volume handle.
    volume_contents: dict[str, FileSystem] = field(default_factory=dict)
    # Secrets that the simulated operator creates on the first lookup, by namespace and name.
    pending_secrets: dict[tuple[str, str], KubeObject] = field(default_factory=dict)
    # This is called with the namespace, name and creation time of each such Secret.
    on_secret_created: Callable[[str, str, str], None] = lambda *_: None
    # Storage formats set by faults, by namespace and name. The key ("", "") is the default.
    secret_format_overrides: dict[tuple[str, str], str] = field(default_factory=dict)
    # The device that a pod mounts for a volume.
    device: str = "/dev/rbd0"
    # The number of calls that the driver has logged.
    driver_calls: int = 0
    can_provision: bool = True
    can_mount: bool = True
    retains_images: bool = False
    moves_images_to_trash: bool = False
    interrupts_image_removal: bool = False
    retains_volumes: bool = False
    loses_data: bool = False
    rbd_fails: bool = False
    has_rbd_host: bool = True
    logs_transient_errors: bool = False
    cleanup_fails: bool = False
    logging_disabled: bool = False
    driver_restarts: bool = False


def set_up_storage(world: World) -> None:
    """Create the storage objects and programs that exist at the current runbook phase."""
    world.ceph_lan.node_network = world.layout.node_lan or world.ceph_lan.node_network
    if not (world.layout.has(Part.CEPH) and world.phase.has_reached(Phase.F)):
        return
    if ceph := world.layout.ceph:
        world.ceph_lan.monitor_ports = {str(monitor): set(ceph.ports) for monitor in ceph.monitors}
    # This image belongs to another claim. Checks must look only for their own image.
    world.storage.images = ["csi-vol-0b1c2d3e-4f50-4617-8293-a4b5c6d7e8f9"]
    world.bastion.files.add_binary("/usr/bin/rbd", "rbd")
    world.bastion.files.add_binary("/usr/bin/ceph", "ceph")
    user = "a3ViZXJuZXRlcy1jc2k="
    key = "QVFEX2xhYl9vbmx5X0JBQV9ub3RfYV9yZWFsX2tleV9hdF9hbGw9PQ=="
    world.storage.pending_secrets[CSI_SECRET] = build_secret(
        world, *CSI_SECRET, {"userID": user, "userKey": key}
    )
    world.objects.put(_build_storage_class(world))


def create_pending_secret(world: World, store: ObjectStore, namespace: str, name: str) -> None:
    """Create a pending Secret on its first lookup, as if the operator had just made it.

    The runbook has check (i) first and the Secret second, which takes an operator more than a
    second. The lab does not wait, so it sets the timestamp one second ahead.
    """
    secret = world.storage.pending_secrets.pop((namespace, name), None)
    if secret is not None:
        created_at = format_timestamp(world.now() + timedelta(seconds=1))
        secret["metadata"]["creationTimestamp"] = created_at
        store.put(secret)
        world.storage.on_secret_created(namespace, name, created_at)


def encode_secret_for_etcd(world: World, secret: KubeObject) -> bytes:
    """Return the value that etcd stores for a Secret (captures: k3s-encrypt.out)."""
    metadata = secret["metadata"]
    overrides = world.storage.secret_format_overrides
    storage_format = overrides.get(
        (metadata["namespace"], metadata["name"]), overrides.get(("", ""), "")
    )
    encryption = world.first_control_plane.encryption
    if storage_format == "empty":
        return b""
    if storage_format == "json":
        return b'{"kind":"Secret","apiVersion":"v1","data":{}}'
    if storage_format == "plaintext" or (not storage_format and not encryption.enabled):
        body = repr(secret.get("data", {})).encode()
        return b"k8s\0\n\x0c\n\x02v1\x12\x06Secret\x12" + bytes([len(body) & 0x7F]) + body
    kind = storage_format or "aescbc"
    ciphertext = world.seed.derive_hex("at rest", metadata["uid"], kind, digits=600)
    return f"k8s:enc:{kind}:v1:{encryption.key}:".encode() + bytes.fromhex(ciphertext)


def _build_storage_class(world: World) -> KubeObject:
    """Build the Kubernetes StorageClass object for Ceph RBD volumes."""
    ceph = world.layout.ceph
    name, pool = (ceph.storage_class, ceph.pool) if ceph else (STORAGE_CLASS, CEPH_POOL)
    parameters = {"clusterID": CEPH_FSID, "pool": pool, "imageFeatures": "layering"}
    controller_steps = ("controller-expand", "controller-modify", "controller-publish")
    for step in ("provisioner", *controller_steps, "node-stage"):
        key = f"csi.storage.k8s.io/{step}-secret"
        parameters |= {f"{key}-name": CSI_SECRET[1], f"{key}-namespace": CSI_SECRET[0]}
    return {
        "allowVolumeExpansion": True,
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": build_metadata(
            name, world.seed.derive_uuid("storageclass", name), world.seed.created_at
        ),
        "parameters": parameters,
        "provisioner": CSI_DRIVER,
        "reclaimPolicy": "Delete",
        "volumeBindingMode": "Immediate",
    }
