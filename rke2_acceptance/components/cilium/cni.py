"""What makes the pod network: kube-proxy and no CNI before Cilium, no other CNI ever (gate E.1)."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.pods.system_components import (
    CILIUM_AGENT,
    KUBE_PROXY,
    check_one_ready_pod_per_node,
)
from rke2_acceptance.inventory.verdicts import InconclusiveError, Verdict
from rke2_acceptance.queries.findings import Finding, Findings, PermanentFinding, combine_findings
from rke2_acceptance.queries.results import excerpt

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from rke2_acceptance.components.pods.daemonsets import DaemonSet
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.kube.pods import PodList

PRE_INSTALL_GATE: Final = "E.1"
LAST_GATE_BEFORE_CILIUM: Final = "F6-2R"
"""The last gate before phase E. It does not stop a server unless there is no CNI's DaemonSet and no
CiliumNode, and it is worth nothing any more once F6-3 has been run again."""

# Whole words of a name or of an image's path: `rke2-canal`, `calico/node`,
# `rancher/hardened-flannel`. Weave's other products are no CNI.
_OTHER_CNI_NAMES = re.compile(
    r"(?:^|[-_./])(?:canal|flannel|calico|weave-?(?:net|kube|npc)|antrea|kube-router|kube-ovn|"
    r"ovn(?:kube)?|multus|kindnet|kindnetd|romana|contiv|aws-node|amazon-k8s-cni|azure-cni)"
    r"(?:$|[-_./])"
)


def list_cilium_objects(daemonsets: Sequence[DaemonSet], pods: PodList) -> list[str]:
    """What is there of Cilium's agent, by name."""
    sets = [f"DaemonSet {each}" for each in daemonsets if each.name == "cilium"]
    return sets + [f"pod {pod}" for pod in pods.pods if CILIUM_AGENT.label in pod.labels]


def check_no_other_cni(daemonsets: Sequence[DaemonSet]) -> Findings:
    """No DaemonSet is another CNI, by its name or by an image of it."""
    look = "find out who installed it; RKE2 must have `cni: none` (B.8)"
    return tuple(
        PermanentFinding(
            f"DaemonSet {excerpt(str(each))} is another CNI", details=[excerpt(why)], hint=look
        )
        for each in daemonsets
        if (why := _detect_other_cni(each))
    )


def check_network_before_cilium(
    cilium_objects: list[str],
    pods: PodList,
    cluster: Cluster,
    verdicts: Mapping[str, Verdict],
    require_attestation: Callable[[], object],
) -> Findings:
    """Before Cilium came, kube-proxy ran on every control plane and nothing else was the network.

    Once Cilium is `cilium_objects` that cannot be measured any more: an earlier PASS of this gate counts.
    The last gate before phase E measured, too, that there was no CNI, and RKE2 still provides
    kube-proxy. Without either, a named human must have `require_attestation` it, or it is `InconclusiveError`.
    """
    if cilium_objects and _has_passed(verdicts, PRE_INSTALL_GATE):
        return ()
    if not cilium_objects or _has_passed(verdicts, LAST_GATE_BEFORE_CILIUM):
        return check_one_ready_pod_per_node(pods, KUBE_PROXY, cluster.control_planes)
    try:
        require_attestation()
    except InconclusiveError as undecided:
        seen = (
            f"Cilium is installed already, and neither {PRE_INSTALL_GATE} nor "
            f"{LAST_GATE_BEFORE_CILIUM} passed before"
        )
        rows, look = [excerpt(", ".join(cilium_objects))], "ask who installed it what ran before"
        return combine_findings((), [Finding(seen, details=rows, hint=look), str(undecided)])
    return ()


def describe_pre_install_evidence(
    cilium_objects: list[str], verdicts: Mapping[str, Verdict]
) -> str:
    """What `check_network_before_cilium` stands on, for the record."""
    if not cilium_objects:
        return "measured: Cilium is not installed"
    if _has_passed(verdicts, PRE_INSTALL_GATE):
        return f"Cilium is installed; {PRE_INSTALL_GATE} held before"
    if _has_passed(verdicts, LAST_GATE_BEFORE_CILIUM):
        return (
            f"Cilium is installed; at {LAST_GATE_BEFORE_CILIUM} there was no CNI, and "
            f"kube-proxy is there now"
        )
    return "Cilium is installed; somebody's statement"


def _has_passed(verdicts: Mapping[str, Verdict], gate: str) -> bool:
    """Whether it was measured: what somebody stated stays a statement."""
    return verdicts.get(gate) is Verdict.PASS


def _detect_other_cni(daemonset: DaemonSet) -> str:
    if _OTHER_CNI_NAMES.search(daemonset.name):
        return f"its name is {daemonset.name}"
    for image in daemonset.images:
        if _OTHER_CNI_NAMES.search(_get_image_repository(image)):
            return f"its image is {image}"
    return ""


def _get_image_repository(image: str) -> str:
    """An image's path without registry, tag and digest."""
    path = image.partition("@")[0]
    registry, slash, rest = path.partition("/")
    if slash and ("." in registry or ":" in registry):
        path = rest
    folders, slash, name = path.rpartition("/")
    return folders + slash + name.partition(":")[0]
