"""Ceph's CSI driver: claims get volumes, pods mount them, what is deleted leaves the pool."""

from collections.abc import Iterator
from functools import partial

from rke2_acceptance.lab.api import writes as apiwrites
from rke2_acceptance.lab.api.admission import admits
from rke2_acceptance.lab.api.objects import Object, Store
from rke2_acceptance.lab.cluster import events
from rke2_acceptance.lab.cluster.kubelet.containers import Container
from rke2_acceptance.lab.cluster.work import Work, server
from rke2_acceptance.lab.model.filesystem import FileSystem
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.subjects.ceph.storage import DRIVER, FSID, POOL
from rke2_acceptance.lab.subjects.imitation import metadata_of

_CLAIM = "PersistentVolumeClaim"
_VOLUME = "PersistentVolume"
_DRIVER = "csi-rbdplugin"
_LABELS = {"app": "ceph-csi-rbd", "component": "provisioner"}
_PROVISIONER = f"{DRIVER}_ceph-csi-rbd-provisioner"


@admits(_CLAIM)
def claim(world: World, store: Store, item: Object) -> None:
    """It is Pending at birth."""
    del world, store
    item["spec"] = {"volumeMode": "Filesystem"} | dict(item.get("spec") or {})
    item["status"] = {"phase": "Pending"}


def begin(world: World, store: Store, work: Work) -> None:
    """Act on claims from now on."""

    def notice(before: Object | None, after: Object | None) -> None:
        if before and not after and before["kind"] == _CLAIM:
            _release(world, store, before)
        elif after and after["kind"] == _CLAIM and "volumeName" not in after["spec"]:
            place = after["metadata"]["namespace"], after["metadata"]["name"]
            act = partial(_provision, world, store, *place)
            work.soon(world, world.pace.provision, ("provision", *place), act)

    store.watch(notice)


def _provision(world: World, store: Store, namespace: str, name: str) -> None:
    item = store.get(_CLAIM, namespace, name)
    if item is None or "volumeName" in item["spec"]:
        return
    of_class = store.peek("StorageClass", "", item["spec"].get("storageClassName", ""))
    if of_class is None or of_class["provisioner"] != DRIVER:
        return
    storage, metadata = world.storage, item["metadata"]
    volume = f"pvc-{metadata['uid']}"
    if not storage.provisions:
        why = (
            f'failed to provision volume with StorageClass "{of_class["metadata"]["name"]}": rpc '
            "error: code = DeadlineExceeded desc = context deadline exceeded"
        )
        events.record(world, store, item, "ProvisioningFailed", why, source=_PROVISIONER)
        _log(world, store, "csi-provisioner", "E", f"{name}: {why}")
        return
    ident = world.seed.uuid("image", metadata["uid"])
    image, handle = f"csi-vol-{ident}", f"0001-0024-{FSID}-0000000000000002-{ident}"
    storage.images.append(image)
    call = f"ID: 27 Req-ID: {volume} GRPC "
    if storage.errs:
        why = f"an operation with the given Volume ID {volume} already exists"
        _log(world, store, _DRIVER, "E", f"{call}error: rpc error: code = Aborted desc = {why}")
    _log(world, store, _DRIVER, "I", f"{call}call: CreateVolume")
    _log(world, store, _DRIVER, "I", f"{call}response: volume_id {handle}")
    text = f"successfully created PV {volume} for PVC {name} and csi volume name {handle}"
    _log(world, store, "csi-provisioner", "I", text)
    store.put(_volume(world, item, of_class, image, handle))
    item["spec"]["volumeName"] = volume
    item["status"] = {"phase": "Bound", "accessModes": item["spec"].get("accessModes", [])}
    store.put(item)


def _volume(world: World, of: Object, of_class: Object, image: str, handle: str) -> Object:
    reference = {key: of["metadata"][key] for key in ("name", "namespace", "uid")}
    uid = world.seed.uuid("volume", reference["uid"])
    by = {"pv.kubernetes.io/provisioned-by": DRIVER}
    attributes = {"clusterID": FSID, "imageName": image, "pool": POOL}
    return {
        "apiVersion": "v1",
        "kind": _VOLUME,
        "metadata": metadata_of(f"pvc-{reference['uid']}", uid, world.now(), annotations=by),
        "spec": {
            "accessModes": of["spec"].get("accessModes", []),
            "claimRef": {"apiVersion": "v1", "kind": _CLAIM, **reference},
            "csi": {"driver": DRIVER, "volumeAttributes": attributes, "volumeHandle": handle},
            "persistentVolumeReclaimPolicy": of_class.get("reclaimPolicy", "Delete"),
            "storageClassName": of_class["metadata"]["name"],
            "volumeMode": "Filesystem",
        },
        "status": {"phase": "Bound"},
    }


def _release(world: World, store: Store, of: Object) -> None:
    """The claim is gone: its volume is released, and deleted unless it is to be retained."""
    if not (volume := store.get(_VOLUME, "", of["spec"].get("volumeName", ""))):
        return
    retained = volume["spec"]["persistentVolumeReclaimPolicy"] != "Delete" or world.storage.keeps
    if not retained:
        _remove_image(world, store, volume["metadata"]["name"], volume["spec"]["csi"])
    if retained or world.storage.stays:
        volume["status"]["phase"] = "Released"
        store.put(volume)
    elif server(world) is not None:
        apiwrites.finish(world, store, volume)


def _remove_image(world: World, store: Store, name: str, csi: Object) -> None:
    storage, image = world.storage, csi["volumeAttributes"]["imageName"]
    storage.images.remove(image)
    storage.trash += [image] if storage.trashes else []
    storage.removing += [image] if storage.halves else []
    storage.contents.pop(csi["volumeHandle"], None)
    if storage.gives_up:
        text = f"ID: 31 Req-ID: {name} failed to delete omap of image {image}: rados: ret=-110"
        _log(world, store, _DRIVER, "E", text)
    else:
        text = f"persistent volume {name} with image {image} deleted"
        _log(world, store, "csi-provisioner", "I", text)
    for pod in store.select("Pod", labels=_LABELS)[:1] if storage.restarts else ():
        for status in pod["status"]["containerStatuses"]:
            if status["name"] == _DRIVER:
                container = world.containers.of(world, pod, _DRIVER)
                container.former = bytearray(container.log)
                container.log.clear()
                container.marks.clear()
                status["restartCount"] = status.get("restartCount", 0) + 1
                store.put(pod)


def why_not_mounted(world: World, store: Store, pod: Object) -> tuple[str, str]:
    """Reason and message of the event that tells so; an unbound claim is waited for without one."""
    for _, volume in _claimed(store, pod):
        if volume is None:
            return "", "waits for its claim"
        if not world.storage.mounts:
            return "FailedMount", (
                f'MountVolume.MountDevice failed for volume "{volume["metadata"]["name"]}" : rpc '
                "error: code = Internal desc = rbd: map failed with error an error (exit status "
                "110) occurred while running rbd args"
            )
    return "", ""


def mount(world: World, store: Store, pod: Object, container: Container) -> None:
    """Let the container see what is on its pod's volumes."""
    mounts = b"overlay / overlay rw,relatime 0 0\nproc /proc proc rw,nosuid 0 0\n"
    for path, volume in _claimed(store, pod):
        if volume is not None:
            handle = volume["spec"]["csi"]["volumeHandle"]
            container.host.files.folder(path)
            container.host.files.take_over(world.storage.contents.get(handle, FileSystem()), path)
            device = world.storage.device
            mounts += f"{device} {path} ext4 rw,relatime,stripe=16 0 0\n".encode()
    container.host.files.file("/proc/mounts", mounts, 0o444)


def unmount(world: World, store: Store, pod: Object) -> None:
    """What is on its volumes stays there."""
    for path, volume in _claimed(store, pod):
        if volume is None or world.storage.forgets:
            continue
        name = pod["spec"]["containers"][0]["name"]
        kept = FileSystem()
        kept.take_over(world.containers.of(world, pod, name).host.files, path)
        world.storage.contents[volume["spec"]["csi"]["volumeHandle"]] = kept


def _claimed(store: Store, pod: Object) -> Iterator[tuple[str, Object | None]]:
    """Where the pod's first container mounts claims, and their volumes."""
    mounts = pod["spec"]["containers"][0].get("volumeMounts", ())
    paths = {each["name"]: each["mountPath"] for each in mounts}
    for each in pod["spec"].get("volumes", ()):
        if "persistentVolumeClaim" in each and each["name"] in paths:
            name = each["persistentVolumeClaim"]["claimName"]
            found = store.peek(_CLAIM, pod["metadata"]["namespace"], name)
            volume = found and found["spec"].get("volumeName")
            yield paths[each["name"]], store.get(_VOLUME, "", volume) if volume else None


def _log(world: World, store: Store, container: str, level: str, text: str) -> None:
    """A klog line of the first provisioner."""
    pods = store.select("Pod", labels=_LABELS)
    if pods and not world.storage.silent:
        now = world.now()
        line = f"{level}{now:%m%d %H:%M:%S.%f}       1 utils.go:240] {text}"
        world.containers.of(world, pods[0], container).say(line, now)
