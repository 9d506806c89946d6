"""Decides which objects a finding is about, so that they can be examined."""

from __future__ import annotations

import re
from enum import Enum, auto
from typing import TYPE_CHECKING, Final, NamedTuple

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.kube.workloads import HELM_JOB_PREFIX, WORKLOAD_KINDS
from rke2_acceptance.operations.health.causes import workload_cause
from rke2_acceptance.operations.health.examination.object_reader import is_platform_namespace
from rke2_acceptance.records.applylog.explanations import get_health_code

if TYPE_CHECKING:
    from rke2_acceptance.cluster.queries.findings import Finding
    from rke2_acceptance.cluster.queries.kube.pods import PodSummary
    from rke2_acceptance.operations.health.examination.object_reader import ObjectReader


class Kind(Enum):
    """What a subject is."""

    POD = auto()
    READY_POD = auto()
    """A pod that is Ready although its work is not being done."""
    WORKLOAD = auto()
    """A controller, a Job or a chart's installer, under the name that its pods give it."""
    RESTARTS = auto()
    """A workload whose pods have restarted, and may be Ready again."""
    DELETION = auto()
    """A workload whose pods do not terminate."""
    COMPONENT = auto()
    """The static pods of a part of the control plane, such as `kube-scheduler`."""
    SERVICE = auto()
    API_SERVICE = auto()
    CLAIM = auto()
    VOLUME = auto()
    ATTACHMENT = auto()
    NODE = auto()
    TAINT = auto()
    """The taint that keeps pods off the named node until it has been initialized."""
    NETWORK = auto()
    """The CNI and kube-proxy of the named node."""
    STATE = auto()
    """What the rules on state find about the named node."""


class Subject(NamedTuple):
    """Something that can be examined. Its name is `namespace/name` if it has a namespace."""

    kind: Kind
    name: str


_KINDS_BY_CODE: Final = {
    "H14.container": Kind.RESTARTS,
    "H16.condition": Kind.NODE,
    "H16.missing": Kind.NODE,
    "H16.not-ready": Kind.NODE,
    "H16.taint": Kind.TAINT,
    "H17.restarts": Kind.RESTARTS,
    "H17.sandbox": Kind.NETWORK,
    "H17.terminating": Kind.DELETION,
    "H18.no-leader": Kind.COMPONENT,
    "H20.attachment": Kind.ATTACHMENT,
    "H20.claim": Kind.CLAIM,
    "H20.released": Kind.VOLUME,
    "H22.unavailable": Kind.API_SERVICE,
    "H31.no-endpoint": Kind.SERVICE,
}
_TEST_OBJECT_KINDS: Final = {
    "PersistentVolume": Kind.VOLUME,
    "PersistentVolumeClaim": Kind.CLAIM,
    "Pod": Kind.POD,
}
_ETCD_CODES: Final = frozenset({"H10.stopped", "H10.unresponsive"})
_NAMESPACED_NAME: Final = re.compile(r"[a-z0-9-]+/[a-z0-9.-]+")
_NAME: Final = re.compile(r"[\w-]+(?:\.[\w-]+)*")
_LABEL: Final = re.compile(r"([\w./-]+)=([\w.-]+)")


def is_broken(pod: PodSummary) -> bool:
    """Return whether the pod neither works nor has finished its work."""
    return not pod.ready and pod.phase != "Succeeded"


def find_test_object(finding: Finding) -> Subject | None:
    """Return the object of a gate's own test that the finding has as its cause, if it has one."""
    kind, _, name = finding.cause.partition(" ")
    return Subject(_TEST_OBJECT_KINDS[kind], name) if kind in _TEST_OBJECT_KINDS else None


def list_subjects(reader: ObjectReader, finding: Finding) -> list[Subject]:
    """Return the subjects that may explain a finding of a health check, a roll or a gate."""
    if test_object := find_test_object(finding):
        return [test_object]
    code = get_health_code(finding)
    is_about_chart = f"/{HELM_JOB_PREFIX}" in finding.cause
    if not (code or is_about_chart):
        return _list_named_subjects(reader, finding)
    if kind := _KINDS_BY_CODE.get(code):
        return [Subject(kind, finding.where)]
    if code in _ETCD_CODES:
        return [Subject(Kind.POD, f"kube-system/etcd-{finding.where}")]
    if finding.cause.startswith(workload_cause("")):
        name = finding.cause.removeprefix(workload_cause(""))
        return [Subject(Kind.SERVICE if code.startswith("H21.") else Kind.WORKLOAD, name)]
    return []


def _list_named_subjects(reader: ObjectReader, finding: Finding) -> list[Subject]:
    """Return the place of a gate's finding, and the platform's workloads that it mentions.

    Only names, labels and commands are taken from the text, so its wording decides nothing.
    """
    if _NAMESPACED_NAME.fullmatch(finding.where):
        return [Subject(Kind.WORKLOAD, finding.where)]
    text = finding.lower()
    names = set(_NAME.findall(text))
    labels = set(_LABEL.findall(text))
    subjects = []
    if finding.may_be_effect or "kubectl -n " in text:
        broken = list(filter(is_broken, reader.platform_pods))
        pods = [pod for pod in broken if pod.name in names] or [
            pod
            for pod in broken
            if not pod.finished
            if pod.workload.partition("/")[2] in names or labels & pod.labels.items()
            if finding.where == pod.node or finding.where not in reader.nodes
        ]
        subjects += [Subject(Kind.POD, str(pod)) for pod in pods]
        present = {
            pod.workload
            for pod in reader.platform_pods
            if finding.where == pod.node or finding.where not in reader.nodes
        }
        subjects = subjects or [
            Subject(Kind.WORKLOAD, str(workload))
            for workload in reader.list_objects(*WORKLOAD_KINDS)
            if is_platform_namespace(reader.ctx.cluster, workload.namespace)
            if str(workload) not in present
            if workload.name in names or labels & workload.metadata.labels.items()
        ]
    if finding.shows == FindingCode.NODE_NOT_READY or (finding.may_be_effect and "kubectl" in text):
        nodes = [node.name for node in reader.ctx.cluster.nodes if node.name in names]
        subjects += [Subject(Kind.NODE, name) for name in nodes]
    return subjects
