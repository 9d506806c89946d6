"""Examines claims and volume attachments, and follows them to their storage driver."""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from rke2_acceptance.cluster.queries.kube.storage import (
    Claim,
    PersistentVolume,
    StorageClass,
    VolumeAttachment,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.operations.diagnosis.examination.ceph_steps import (
    is_rbd_driver,
    quote_rbd_driver,
    quote_rbd_events,
)
from rke2_acceptance.operations.diagnosis.examination.component_steps import quote_shared_logs
from rke2_acceptance.operations.diagnosis.examination.steps import (
    Step,
    follow_error,
    lead_to_pods,
    lead_to_replicas,
    list_warnings,
)
from rke2_acceptance.operations.diagnosis.examination.subjects import Kind, Subject
lazy from rke2_acceptance.cluster.queries.kube.pods import PodSummary
lazy from rke2_acceptance.operations.diagnosis.examination.object_reader import ObjectReader

SIDECAR: Final = re.compile(r"csi-(attach|provision|resiz|snapshott)er|.*registrar|liveness.*")
_GENERIC_WORDS: Final = frozenset(
    {"csi", "driver", "io", "com", "org", "net", "k8s", "kubernetes", "rancher", "storage", ""}
)
_WAITING_REASONS: Final = frozenset({"FailedBinding", "ExternalProvisioning"})
_DRIVER_POD: Final = re.compile(r"csi|provisioner|driver-deployer|longhorn-manager")
_VOLUME_NAME: Final = re.compile(r"pvc-[0-9a-f-]{36}")
_MISSING_DRIVER: Final = re.compile(r"(?:driver name|does not contain driver) ([\w.-]+)")


def examine_claim(reader: ObjectReader, name: str) -> Step | None:
    """Return why a claim is not bound, or None if it is."""
    claim = reader.find_object(name, Claim)
    if claim is None or claim.phase == "Bound":
        return None
    step = Step(f"claim {name}", (f"claim {name}",))
    command = claim.metadata.kubectl("describe", "pvc")
    events = step.read_events(reader, Claim.kind_name, claim.metadata, claim.uid)
    waits = [event.summary for event in events if event.reason in _WAITING_REASONS]
    driver = _find_provisioner(reader, claim)
    names = [f"pvc-{claim.uid}", *_VOLUME_NAME.findall(" ".join(list_warnings(events)))]
    if is_rbd_driver(driver):
        quote_rbd_events(step, events, command)
        quote_rbd_driver(reader, step, names)
    if not step.quotes:
        step.add_messages("event", list_warnings(events), command)
    is_explained = step.is_conclusive
    # No provisioner is asked for a volume until the claim's first pod has a node.
    if not events or not events[0].reason.startswith("WaitFor"):
        _quote_controller(reader, step, driver, "provisioner", [name, claim.uid, *names])
    if not step.quotes:
        step.add_messages("event", waits, command)
        is_explained = step.is_conclusive
    step.leads += follow_error(reader, step)
    if is_explained:
        return step
    # The local-path provisioner creates a volume with a pod that is named after that volume.
    volumes = tuple(_VOLUME_NAME.findall(step.error_text))
    helpers = [pod for pod in reader.platform_pods if pod.name.endswith(volumes)]
    step.leads += lead_to_pods(reader, helpers)
    step.leads += _lead_to_driver(reader, driver)
    return step


def _find_provisioner(reader: ObjectReader, claim: Claim) -> str:
    """Return the driver of the claim's StorageClass, or "" if that is not known."""
    with suppress(InconclusiveError):
        if storage_class := reader.find_object(claim.spec.storage_class_name or "", StorageClass):
            return storage_class.provisioner
    return ""


def list_rbd_handles(reader: ObjectReader, pod: PodSummary) -> list[str]:
    """Return the IDs by which Ceph's driver logs the pod's volumes, if they are all its own."""
    handles = []
    with suppress(InconclusiveError):
        for name in pod.claims:
            claim = reader.find_object(f"{pod.namespace}/{name}", Claim)
            volume = reader.find_object(claim.volume, PersistentVolume) if claim else None
            if volume is None or not is_rbd_driver(volume.spec.csi.driver):
                return []
            handles.append(volume.spec.csi.volume_handle)
    return handles


def examine_volume(reader: ObjectReader, name: str) -> Step | None:
    """Return why its driver has not deleted a released volume, if anything shows that."""
    volume = reader.find_object(name, PersistentVolume)
    if volume is None:
        return None
    step = Step(f"volume {name}", (f"H20.released {name}",), has_failed=False)
    events = step.read_events(reader, PersistentVolume.kind_name, volume.metadata, volume.uid)
    command = volume.metadata.kubectl("describe", "pv")
    driver = volume.spec.csi.driver
    handle = volume.spec.csi.volume_handle
    if is_rbd_driver(driver):
        quote_rbd_events(step, events, command)
        quote_rbd_driver(reader, step, [handle])
    else:
        step.add_messages("event", list_warnings(events), command)
    _quote_controller(reader, step, driver, "provisioner", [name, handle])
    step.leads += _lead_to_driver(reader, driver)
    return step


def examine_attachment(reader: ObjectReader, name: str) -> Step | None:
    """Return the error of a volume's attachment, or lead to the driver that ignores it."""
    attachment = reader.find_object(name, VolumeAttachment)
    if attachment is None:
        return None
    error = attachment.status.attach_error or attachment.status.detach_error
    step = Step(f"attachment {name}", (f"H20.attachment {name}",), has_failed=error is not None)
    if error:
        command = attachment.metadata.kubectl("describe", "volumeattachment")
        step.add_messages("status", [error.message], command)
    if not (attachment.status.attached or step.is_conclusive):
        step.leads += _lead_to_driver(reader, attachment.spec.attacher, attachment.spec.node_name)
    if error or not attachment.status.attached or attachment.metadata.deletion_timestamp:
        names = [name, attachment.spec.source.persistent_volume_name or ""]
        _quote_controller(reader, step, attachment.spec.attacher, "attacher", names)
    return step


def _quote_controller(
    reader: ObjectReader, step: Step, driver: str, sidecar: str, names: Sequence[str]
) -> None:
    """Add the errors of the sidecar that has to call the driver, unless the step has an error.

    The other sidecars are not read. A snapshotter without its CRDs, for one, logs errors forever.
    """
    if step.has_specific_error:
        return

    def is_involved(container: str) -> bool:
        # `quote_rbd_driver` reads Ceph's driver, which logs errors even when a call succeeds.
        return sidecar in container or not (is_rbd_driver(driver) or SIDECAR.fullmatch(container))

    pods = [pod for pod in _list_own_pods(reader, driver) if pod.owner != "DaemonSet"]
    # Some drivers have a Deployment for each sidecar.
    pods.sort(key=lambda pod: sidecar not in pod.workload)
    quote_shared_logs(reader, step, pods, names, is_involved)


def quote_registrar(reader: ObjectReader, pod: PodSummary, step: Step) -> None:
    """If the pod's kubelet does not know a driver, add the errors of that driver's registrar."""
    if match := _MISSING_DRIVER.search(step.error_text):
        plugins = list_node_plugins(reader, match[1], pod.node)
        registration = Step("")
        quote_shared_logs(reader, registration, plugins, [], lambda name: "registrar" in name)
        step.add_reasons(registration.quotes[:1])
        step.unread += registration.unread


def list_node_plugins(reader: ObjectReader, driver: str, node: str) -> list[PodSummary]:
    """Return the driver's pods that mount the volumes of one node."""
    pods = _list_own_pods(reader, driver)
    return [pod for pod in pods if pod.owner == "DaemonSet" and pod.node == node]


def _list_own_pods(reader: ObjectReader, driver: str) -> list[PodSummary]:
    """Return the pods whose names fit the driver best, since one vendor can have several."""
    words = _split_driver_name(driver)
    scores = {
        workload: sum(word in workload for word in words)
        for workload in reader.pods_by_workload
        if _DRIVER_POD.search(workload)
    }
    best = max([1, *scores.values()])
    workloads = [workload for workload, score in scores.items() if score == best]
    return [pod for workload in workloads for pod in reader.pods_by_workload[workload]]


def _split_driver_name(driver: str) -> set[str]:
    """Return the words of a driver's name that the names of its workloads may have."""
    return set(re.split(r"[./]", driver.replace("harvesterhci", "harvester"))) - _GENERIC_WORDS


def follow_volumes(reader: ObjectReader, pod: PodSummary, error: str) -> Iterator[Subject]:
    """Yield the driver, the claims and the attachments for which a pod may be waiting."""
    if match := _MISSING_DRIVER.search(error):
        yield from _lead_to_driver(reader, match[1], pod.node)
    for name in pod.claims:
        claim = reader.find_object(f"{pod.namespace}/{name}", Claim)
        if claim is None:
            continue
        yield Subject(Kind.CLAIM, str(claim))
        # The volume may be stuck on another node, so all of its attachments count.
        for attachment in reader.list_objects(VolumeAttachment):
            if claim.volume and attachment.spec.source.persistent_volume_name == claim.volume:
                yield Subject(Kind.ATTACHMENT, attachment.name)


def _lead_to_driver(reader: ObjectReader, driver: str, node: str = "") -> Iterator[Subject]:
    """Yield the broken pods of a driver. No field links them to it, so they are found by name."""
    words = _split_driver_name(driver)
    for workload, pods in reader.pods_by_workload.items():
        if not (_DRIVER_POD.search(workload) and any(word in workload for word in words)):
            continue
        current = [pod for pod in pods if not pod.finished]
        if pods[0].owner == "DaemonSet":
            yield from lead_to_pods(reader, (pod for pod in current if pod.node == node))
        yield from lead_to_replicas(reader, current)
