"""A simulation of Ceph's CSI driver, which provisions, mounts and deletes volumes.

It logs what the chart's default levels show: every call of the driver, but only the events and the
errors of its sidecars. The words are those of ceph-csi 3.17, including the errors that it logs when
all is well.
"""

import json
from collections.abc import Iterator
from functools import partial

from rke2_acceptance.lab.api import writes as apiwrites
from rke2_acceptance.lab.api.admission import admission_hook
from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore, build_metadata
from rke2_acceptance.lab.cluster import events
from rke2_acceptance.lab.cluster.containers import Container
from rke2_acceptance.lab.cluster.work_queue import WorkQueue, find_ready_api_server
from rke2_acceptance.lab.components.ceph.storage import CEPH_FSID, CEPH_POOL, CSI_DRIVER
from rke2_acceptance.lab.model.filesystem import FileSystem
from rke2_acceptance.lab.model.world import World

_CLAIM_KIND = "PersistentVolumeClaim"
_VOLUME_KIND = "PersistentVolume"
_DRIVER_CONTAINER = "csi-rbdplugin"
_PROVISIONER_LABELS = {"app": "ceph-csi-rbd", "component": "provisioner"}
_EVENT_SOURCE = f"{CSI_DRIVER}_ceph-csi-rbd-provisioner"


@admission_hook(_CLAIM_KIND)
def admit_claim(world: World, store: ObjectStore, item: KubeObject) -> None:
    """Give a new claim its default volume mode and the phase Pending."""
    del world, store
    item["spec"] = {"volumeMode": "Filesystem"} | dict(item.get("spec") or {})
    item["status"] = {"phase": "Pending"}


def start_csi_driver(world: World, store: ObjectStore, work: WorkQueue) -> None:
    """Start provisioning volumes for new claims and releasing those of deleted claims."""

    def on_change(before: KubeObject | None, after: KubeObject | None) -> None:
        if before and not after and before["kind"] == _CLAIM_KIND:
            _release_volume(world, store, before)
        elif after and after["kind"] == _CLAIM_KIND and "volumeName" not in after["spec"]:
            claim_key = after["metadata"]["namespace"], after["metadata"]["name"]
            provision = partial(_provision_volume, world, store, *claim_key)
            work.schedule(
                world, world.delays.volume_provisioning, ("provision", *claim_key), provision
            )

    store.watch(on_change)


def _provision_volume(world: World, store: ObjectStore, namespace: str, name: str) -> None:
    """Create an image and a volume for the named claim and bind it, or record the failure."""
    claim = store.get(_CLAIM_KIND, namespace, name)
    if claim is None or "volumeName" in claim["spec"]:
        return
    storage_class = store.peek("StorageClass", "", claim["spec"].get("storageClassName", ""))
    if storage_class is None or storage_class["provisioner"] != CSI_DRIVER:
        return
    storage, metadata = world.storage, claim["metadata"]
    volume = f"pvc-{metadata['uid']}"
    log_create = partial(_log_call, world, store, "CreateVolume", volume)
    _log_event(
        world,
        store,
        claim,
        "Provisioning",
        f'External provisioner is provisioning volume for claim "{namespace}/{name}"',
    )
    if not storage.can_provision:
        log_create()
        message = "rpc error: code = DeadlineExceeded desc = context deadline exceeded"
        events.record_event(
            world, store, claim, "ProvisioningFailed", message, source=_EVENT_SOURCE
        )
        _log_event(world, store, claim, "ProvisioningFailed", message)
        error = f'error syncing claim "{metadata["uid"]}": {message}'
        _log_sync_error(world, store, error)
        return
    image_id = world.seed.derive_uuid("image", metadata["uid"])
    image, handle = f"csi-vol-{image_id}", f"0001-0024-{CEPH_FSID}-0000000000000002-{image_id}"
    storage.images.append(image)
    if storage.logs_transient_errors:
        message = f"an operation with the given Volume ID {volume} already exists"
        log_create(error=f"code = Aborted desc = {message}")
    log_create(response={"volume": {"volume_context": {"imageName": image}, "volume_id": handle}})
    message = f"Successfully provisioned volume {volume}"
    _log_event(world, store, claim, "ProvisioningSucceeded", message)
    store.put(_build_volume(world, claim, storage_class, image, handle))
    claim["spec"]["volumeName"] = volume
    claim["status"] = {"phase": "Bound", "accessModes": claim["spec"].get("accessModes", [])}
    store.put(claim)


def _build_volume(
    world: World, claim: KubeObject, storage_class: KubeObject, image: str, handle: str
) -> KubeObject:
    """Build the Ceph RBD PersistentVolume that is bound to the given claim."""
    reference = {key: claim["metadata"][key] for key in ("name", "namespace", "uid")}
    uid = world.seed.derive_uuid("volume", reference["uid"])
    annotations = {"pv.kubernetes.io/provisioned-by": CSI_DRIVER}
    attributes = {"clusterID": CEPH_FSID, "imageName": image, "pool": CEPH_POOL}
    return {
        "apiVersion": "v1",
        "kind": _VOLUME_KIND,
        "metadata": build_metadata(
            f"pvc-{reference['uid']}", uid, world.now(), annotations=annotations
        ),
        "spec": {
            "accessModes": claim["spec"].get("accessModes", []),
            "claimRef": {"apiVersion": "v1", "kind": _CLAIM_KIND, **reference},
            "csi": {"driver": CSI_DRIVER, "volumeAttributes": attributes, "volumeHandle": handle},
            "persistentVolumeReclaimPolicy": storage_class.get("reclaimPolicy", "Delete"),
            "storageClassName": storage_class["metadata"]["name"],
            "volumeMode": "Filesystem",
        },
        "status": {"phase": "Bound"},
    }


def _release_volume(world: World, store: ObjectStore, claim: KubeObject) -> None:
    """Release the volume of a deleted claim, and delete it unless it is to be retained."""
    if not (volume := store.get(_VOLUME_KIND, "", claim["spec"].get("volumeName", ""))):
        return
    retained = (
        volume["spec"]["persistentVolumeReclaimPolicy"] != "Delete" or world.storage.retains_images
    )
    if not retained:
        _log_deletion_races(world, store, volume["metadata"]["name"])
        _remove_image(world, store, volume["spec"]["csi"])
    if retained or world.storage.retains_volumes:
        volume["status"]["phase"] = "Released"
        store.put(volume)
    elif find_ready_api_server(world) is not None:
        apiwrites.finalize_deletion(world, store, volume)


def _log_deletion_races(world: World, store: ObjectStore, volume: str) -> None:
    """Log the errors of the sidecars, which race each other to detach and delete a volume."""
    node = (world.layout.workers or world.layout.control_planes)[0].name
    error = f"persistentvolume {volume} is still attached to node {node}"
    text = f'"Volume deletion failed" err="{error}" PV="{volume}"'
    _write_provisioner_log(world, store, "csi-provisioner", "E", text)
    _log_sync_error(world, store, f'error syncing volume "{volume}": {error}')
    error = (
        f'PersistentVolume "{volume}" is invalid: metadata.finalizers: Forbidden: no new '
        "finalizers can be added if the object is being deleted, found new finalizers "
        '[]string{"kubernetes.io/pv-protection"}'
    )
    text = (
        f'"Failed to remove finalizer from PersistentVolume" err={json.dumps(error)} '
        f'PersistentVolume="{volume}"'
    )
    _write_provisioner_log(world, store, "csi-attacher", "E", text)


def _remove_image(world: World, store: ObjectStore, csi: KubeObject) -> None:
    """Remove a volume's image from the pool and apply the faults that affect removal."""
    storage, image = world.storage, csi["volumeAttributes"]["imageName"]
    storage.images.remove(image)
    storage.trash += [image] if storage.moves_images_to_trash else []
    storage.images_being_removed += [image] if storage.interrupts_image_removal else []
    storage.volume_contents.pop(csi["volumeHandle"], None)
    log_delete = partial(_log_call, world, store, "DeleteVolume", csi["volumeHandle"])
    image_id = world.seed.derive_hex("image id", image, digits=12)
    task = f'rbd: adding task to remove image "{CEPH_POOL}/{image}" with id "{image_id}" from trash'
    if storage.cleanup_fails:
        log_delete(error="code = Internal desc = rados: ret=-110, Connection timed out")
    elif storage.moves_images_to_trash and storage.retains_volumes:
        # The driver hangs here if Ceph's manager does not answer.
        log_delete(step=task)
    else:
        log_delete(step=task, response={})
    for pod in _list_provisioners(store)[:1] if storage.driver_restarts else ():
        for status in pod["status"]["containerStatuses"]:
            if status["name"] == _DRIVER_CONTAINER:
                container = world.containers.get_or_create(world, pod, _DRIVER_CONTAINER)
                container.previous_log = bytearray(container.log)
                container.log.clear()
                container.log_timestamps.clear()
                status["restartCount"] = status.get("restartCount", 0) + 1
                store.put(pod)


def get_mount_failure(world: World, store: ObjectStore, pod: KubeObject) -> tuple[str, str]:
    """Return the event reason and message if the pod cannot mount its volumes.

    Both are empty if it can. An unbound claim has a message but no reason, because the pod waits
    for it without an event.
    """
    for _, volume in _iterate_claim_mounts(store, pod):
        if volume is None:
            return "", "waits for its claim"
        if not world.storage.can_mount:
            return "FailedMount", (
                f'MountVolume.MountDevice failed for volume "{volume["metadata"]["name"]}" : rpc '
                "error: code = Internal desc = rbd: map failed with error an error (exit status "
                "110) occurred while running rbd args"
            )
    return "", ""


def mount_volumes(world: World, store: ObjectStore, pod: KubeObject, container: Container) -> None:
    """Copy the contents of the pod's volumes into the container and write /proc/mounts."""
    mounts = b"overlay / overlay rw,relatime 0 0\nproc /proc proc rw,nosuid 0 0\n"
    for path, volume in _iterate_claim_mounts(store, pod):
        if volume is not None:
            handle = volume["spec"]["csi"]["volumeHandle"]
            container.host.files.add_directory(path)
            container.host.files.copy_missing_from(
                world.storage.volume_contents.get(handle, FileSystem()), path
            )
            device = world.storage.device
            mounts += f"{device} {path} ext4 rw,relatime,stripe=16 0 0\n".encode()
    container.host.files.add_file("/proc/mounts", mounts, 0o444)


def unmount_volumes(world: World, store: ObjectStore, pod: KubeObject) -> None:
    """Save the contents of the pod's volumes for the next pod that mounts them."""
    for path, volume in _iterate_claim_mounts(store, pod):
        if volume is None or world.storage.loses_data:
            continue
        name = pod["spec"]["containers"][0]["name"]
        contents = FileSystem()
        contents.copy_missing_from(
            world.containers.get_or_create(world, pod, name).host.files, path
        )
        world.storage.volume_contents[volume["spec"]["csi"]["volumeHandle"]] = contents


def _iterate_claim_mounts(
    store: ObjectStore, pod: KubeObject
) -> Iterator[tuple[str, KubeObject | None]]:
    """Yield the path and the volume (None if unbound) of each claim in the first container."""
    mounts = pod["spec"]["containers"][0].get("volumeMounts", ())
    paths = {entry["name"]: entry["mountPath"] for entry in mounts}
    for entry in pod["spec"].get("volumes", ()):
        if "persistentVolumeClaim" in entry and entry["name"] in paths:
            name = entry["persistentVolumeClaim"]["claimName"]
            claim = store.peek(_CLAIM_KIND, pod["metadata"]["namespace"], name)
            volume = claim and claim["spec"].get("volumeName")
            yield paths[entry["name"]], store.get(_VOLUME_KIND, "", volume) if volume else None


def _log_call(
    world: World,
    store: ObjectStore,
    method: str,
    request_id: str,
    *,
    response: KubeObject | None = None,
    error: str = "",
    step: str = "",
) -> None:
    """Log one call of the driver and a step of it. Without a response or an error, it hangs."""
    world.storage.driver_calls += 1
    prefix = f"ID: {world.storage.driver_calls} Req-ID: {request_id}"
    write = partial(_write_provisioner_log, world, store, _DRIVER_CONTAINER)
    id_field = "name" if method == "CreateVolume" else "volume_id"
    write("I", f"{prefix} GRPC call: /csi.v1.Controller/{method}")
    write("I", f'{prefix} GRPC request: {{"{id_field}":"{request_id}","secrets":"***stripped***"}}')
    if step:
        write("I", f"{prefix} {step}")
    if error:
        write("E", f"{prefix} GRPC error: rpc error: {error}")
    elif response is not None:
        write("I", f"{prefix} GRPC response: {json.dumps(response, separators=(',', ':'))}")


def _log_sync_error(world: World, store: ObjectStore, error: str) -> None:
    """Log the error after which the provisioner's sidecar retries a claim or a volume."""
    text = f'"Unhandled Error" err={json.dumps(error)} logger="UnhandledError"'
    _write_provisioner_log(world, store, "csi-provisioner", "E", text)


def _log_event(
    world: World, store: ObjectStore, claim: KubeObject, reason: str, message: str
) -> None:
    """Log an event about a claim as the provisioner's sidecar does."""
    fields = {
        "object": f"{claim['metadata']['namespace']}/{claim['metadata']['name']}",
        "fieldPath": "",
        "kind": _CLAIM_KIND,
        "apiVersion": "v1",
        "type": "Warning" if reason == "ProvisioningFailed" else "Normal",
        "reason": reason,
        "message": message,
    }
    text = " ".join(f"{key}={json.dumps(value)}" for key, value in fields.items())
    _write_provisioner_log(world, store, "csi-provisioner", "I", f'"Event occurred" {text}')


def _list_provisioners(store: ObjectStore) -> list[KubeObject]:
    """Return the running provisioner pods. The first one is the leader."""
    pods = store.select("Pod", labels=_PROVISIONER_LABELS)
    return [pod for pod in pods if pod["status"].get("phase") == "Running"]


def _write_provisioner_log(
    world: World, store: ObjectStore, container: str, level: str, text: str
) -> None:
    """Append a klog line to the log of a container in the first provisioner pod."""
    pods = _list_provisioners(store)
    if pods and not world.storage.logging_disabled:
        now = world.now()
        line = f"{level}{now:%m%d %H:%M:%S.%f}       1 utils.go:240] {text}"
        world.containers.get_or_create(world, pods[0], container).append_log_line(line, now)
