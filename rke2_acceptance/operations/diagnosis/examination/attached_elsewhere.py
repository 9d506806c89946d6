"""Examines the node that still has the volume for which a pod on another node is waiting."""

from contextlib import suppress
from typing import Final

from rke2_acceptance.cluster.queries.known_causes import get_cause
from rke2_acceptance.cluster.queries.kube.storage import Claim, PersistentVolume, VolumeAttachment
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.operations.diagnosis.examination.ceph_steps import (
    is_rbd_driver,
    quote_rbd_driver,
)
from rke2_acceptance.operations.diagnosis.examination.component_steps import quote_shared_logs
from rke2_acceptance.operations.diagnosis.examination.steps import (
    Step,
    is_node_silent,
    lead_to_pods,
)
from rke2_acceptance.operations.diagnosis.examination.storage_steps import (
    SIDECAR,
    list_node_plugins,
)
lazy from rke2_acceptance.cluster.queries.kube.pods import PodSummary
lazy from rke2_acceptance.operations.diagnosis.examination.object_reader import ObjectReader

_MULTI_ATTACH: Final = "volume-attached-elsewhere"


def examine_other_node(reader: ObjectReader, pod: PodSummary, step: Step) -> None:
    """If the pod's volume is attached to another node, name it and add its plugin's errors."""
    with suppress(InconclusiveError):
        for name in pod.claims:
            claim = reader.find_object(f"{pod.namespace}/{name}", Claim)
            if claim and (attachment := _find_other_attachment(reader, pod, claim, step)):
                _explain_attachment(reader, claim, attachment, step)
                return


def _find_other_attachment(
    reader: ObjectReader, pod: PodSummary, claim: Claim, step: Step
) -> VolumeAttachment | None:
    """Return the attachment that keeps the claim's volume from the pod's node, if one does."""
    causes = (quote.line.cause for quote in step.quotes)
    has_event = any(cause and cause.name == _MULTI_ATTACH for cause in causes)
    # The event is sent once and expires, so a pod that has no other error is examined too.
    modes = claim.spec.access_modes
    is_shared = any(mode.endswith("Many") for mode in modes)
    if not claim.volume or is_shared or not (has_event or (modes and not step.has_specific_error)):
        return None
    attachments = [
        item
        for item in reader.list_objects(VolumeAttachment)
        if item.spec.source.persistent_volume_name == claim.volume
    ]
    if any(item.spec.node_name == pod.node for item in attachments):
        return None
    return next(iter(attachments), None)


def _explain_attachment(
    reader: ObjectReader, claim: Claim, attachment: VolumeAttachment, step: Step
) -> None:
    """Add where the volume is attached, and what keeps it there."""
    node = attachment.spec.node_name
    users = [
        pod
        for pod in reader.pods.values()
        if pod.node == node and pod.namespace == claim.namespace and claim.name in pod.claims
        if not pod.finished
    ]
    state = f"the volume is still attached to {node}"
    cause = get_cause(_MULTI_ATTACH)
    if node not in reader.nodes:
        state += ", which is no longer a Node"
    elif is_node_silent(reader, node):
        state += ", whose kubelet does not report"
    else:
        if users:
            state += f", where pod {users[0]} uses it"
        else:
            state += ", although no pod uses it there"
            cause = get_cause("volume-not-released")
        _quote_plugin(reader, attachment, step)
    step.chain_notes.append(state)
    if not step.is_conclusive:
        step.suspect = state
        step.fix = cause.list_steps()


def _quote_plugin(reader: ObjectReader, attachment: VolumeAttachment, step: Step) -> None:
    """Add what the driver's plugin on the attachment's node has logged about the volume."""
    driver = attachment.spec.attacher
    node = attachment.spec.node_name
    names = [attachment.spec.source.persistent_volume_name]
    with suppress(InconclusiveError):
        volume = reader.find_object(names[0], PersistentVolume)
        if volume and volume.spec.csi.volume_handle:
            names.append(volume.spec.csi.volume_handle)
    plugins = list_node_plugins(reader, driver, node)
    plugin = Step("")
    if is_rbd_driver(driver):
        quote_rbd_driver(reader, plugin, names, node)
    else:
        quote_shared_logs(reader, plugin, plugins, names, lambda name: not SIDECAR.fullmatch(name))
    if plugin.quotes and not step.is_conclusive:
        step.quotes = [plugin.quotes[0], *step.quotes[:1]]
    step.recurring = plugin.recurring
    step.unread += plugin.unread
    step.leads += lead_to_pods(reader, plugins)
