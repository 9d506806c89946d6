"""H20: volumes are bound, attached and not full."""

from __future__ import annotations

from datetime import timedelta
from typing import Any, Final
from urllib.parse import quote

from rke2_acceptance.asking.answers import Unknown, excerpt, sure
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.kube import objects
from rke2_acceptance.asking.question import Asking, Observer, maybe, question
from rke2_acceptance.asking.requests import KubeGet
from rke2_acceptance.asking.rows import Row, json_of, typed
from rke2_acceptance.subjects.health.look import Found, Look, Remark, quietly
from rke2_acceptance.subjects.health.objects import Item, Listed, Named
from rke2_acceptance.subjects.pods.components import Components, csi_runs

_UNBOUND: Final = timedelta(minutes=5)


class _Class(Item, frozen=True):
    provisioner: str = ""
    volume_binding_mode: str = ""


class _Spec(Row, frozen=True):
    storage_class_name: str | None = None
    node_name: str | None = None
    volumes: tuple[dict[str, Any], ...] = ()


class _Status(Row, frozen=True):
    phase: str = "Pending"
    attach_error: dict[str, Any] | None = None
    detach_error: dict[str, Any] | None = None


class _Storage(Item, frozen=True):
    """A claim, a volume, an attachment, or a pod that may use them."""

    spec: _Spec = _Spec()
    status: _Status = _Status()


class _PodStats(Row, frozen=True):
    volume: tuple[dict[str, Any], ...] = ()


class _Summary(Row, frozen=True):
    pods: list[_PodStats]


class _Usage(Row, frozen=True):
    pvc_ref: Named
    available_bytes: int
    capacity_bytes: int


class Kubelets(Observer):
    """Only they know how full a volume is."""

    @question
    def summaries(self, nodes: list[str]) -> Asking[dict[str, _Summary | Unknown]]:
        """Those of these nodes."""
        return dict((yield {node: maybe(self._summary(node)) for node in nodes}))

    def _summary(self, node: str) -> Asking[_Summary]:
        path = f"/api/v1/nodes/{quote(node, safe='')}/proxy/stats/summary"
        return objects.got((yield KubeGet(path, self.cluster.limits.kubectl)), json_of(_Summary))


def volumes(look: Look) -> Found:
    """Claims are bound, volumes attached, and the driver runs where there is one."""
    classes = list(look.items(Listed.CLASSES, _Class))
    waiting = {e.metadata.name for e in classes if e.volume_binding_mode == "WaitForFirstConsumer"}
    for claim in look.items(Listed.CLAIMS, _Storage):
        late = claim.spec.storage_class_name not in waiting and claim.older(look.now - _UNBOUND)
        if claim.status.phase == "Lost" or (claim.status.phase == "Pending" and late):
            yield claim.finding(f"the claim is {claim.status.phase}", "pvc")
    for volume in look.items(Listed.VOLUMES, _Storage):
        if volume.status.phase == "Failed":
            yield volume.finding("the volume is Failed", "pv")
    for each in look.items(Listed.ATTACHMENTS, _Storage):
        if error := each.status.attach_error or each.status.detach_error:
            yield each.finding(excerpt(error.get("message", "")), "volumeattachment")
    driver = look.beside(Components).csi()
    if driver.pods or any(each.provisioner == "rbd.csi.ceph.com" for each in classes):
        yield from look.as_a_gate("ceph-csi-rbd", lambda: csi_runs(driver, look.cluster))


def room_in_volumes(look: Look) -> Found:
    """The nodes that have a claim mounted are asked."""
    nodes = {
        typed(pod.spec.node_name, str)
        for pod in look.items(Listed.PODS, _Storage)
        if pod.status.phase == "Running"
        and any("persistentVolumeClaim" in each for each in pod.spec.volumes)
    }
    for node, summary in look.beside(Kubelets).summaries(sorted(nodes)).items():
        yield from quietly(node, _filled(summary))


def _filled(summary: _Summary | Unknown) -> Found:
    mounted = (each for pod in sure(summary).pods for each in pod.volume)
    for used in (typed(e, _Usage) for e in mounted if "pvcRef" in e and e.get("usedBytes")):
        if (free := 100 * used.available_bytes // used.capacity_bytes) < 15:
            kind, claim = Remark if free >= 3 else Finding, used.pvc_ref
            then = f"let the claim grow: {claim.kubectl('edit', 'pvc')}"
            yield kind(f"{free} % of the volume free", where=str(claim), look=then)
