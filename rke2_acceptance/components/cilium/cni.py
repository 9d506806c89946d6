"""Checks that only kube-proxy ran before Cilium, and that there is no other CNI (gate E.1)."""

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

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.kube.pods import PodList
    from rke2_acceptance.queries.kube.workloads import DaemonSet

PRE_INSTALL_GATE: Final = "E.1"
LAST_GATE_BEFORE_CILIUM: Final = "F6-2R"
"""The last gate before phase E.

It stops a server only if there is neither a CNI DaemonSet nor a CiliumNode. Running F6-3 again
invalidates its verdict.
"""

# This matches whole words of a name or an image path, such as `rke2-canal`, `calico/node` or
# `rancher/hardened-flannel`. Weave's other products are not CNIs.
_OTHER_CNI_NAMES = re.compile(
    r"(?:^|[-_./])(?:canal|flannel|calico|weave-?(?:net|kube|npc)|antrea|kube-router|kube-ovn|"
    r"ovn(?:kube)?|multus|kindnet|kindnetd|romana|contiv|aws-node|amazon-k8s-cni|azure-cni)"
    r"(?:$|[-_./])"
)


def list_cilium_objects(daemonsets: Sequence[DaemonSet], pods: PodList) -> list[str]:
    """Return the names of the Cilium agent's DaemonSet and pods, if they exist."""
    daemonset_names = [
        f"DaemonSet {daemonset}" for daemonset in daemonsets if daemonset.name == "cilium"
    ]
    return daemonset_names + [f"pod {pod}" for pod in pods.pods if CILIUM_AGENT.label in pod.labels]


def check_no_other_cni(daemonsets: Sequence[DaemonSet]) -> Findings:
    """Return a finding for each DaemonSet whose name or image belongs to another CNI."""
    hint = "find out who installed it; RKE2 must have `cni: none` (B.8)"
    return tuple(
        PermanentFinding(
            f"DaemonSet {excerpt(str(daemonset))} is another CNI",
            details=[excerpt(reason)],
            hint=hint,
        )
        for daemonset in daemonsets
        if (reason := _detect_other_cni(daemonset))
    )


def check_network_before_cilium(
    cilium_objects: list[str],
    pods: PodList,
    cluster: Cluster,
    verdicts: Mapping[str, Verdict],
    require_attestation: Callable[[], object],
) -> Findings:
    """Return findings unless kube-proxy ran on every control-plane node before Cilium.

    Once Cilium is installed, that can no longer be measured, so an earlier PASS of this gate
    counts. A PASS of the last gate before phase E also proves that there was no CNI; kube-proxy,
    which RKE2 still provides, is then checked now.

    Raises:
        InconclusiveError: Cilium is installed, neither gate passed before, and nobody has attested
            this gate.
    """
    if cilium_objects and _has_passed(verdicts, PRE_INSTALL_GATE):
        return ()
    if not cilium_objects or _has_passed(verdicts, LAST_GATE_BEFORE_CILIUM):
        return check_one_ready_pod_per_node(pods, KUBE_PROXY, cluster.control_planes)
    try:
        require_attestation()
    except InconclusiveError as error:
        message = (
            f"Cilium is installed already, and neither {PRE_INSTALL_GATE} nor "
            f"{LAST_GATE_BEFORE_CILIUM} passed before"
        )
        details, hint = (
            [excerpt(", ".join(cilium_objects))],
            "ask the person who installed it what ran before",
        )
        return combine_findings((), [Finding(message, details=details, hint=hint), str(error)])
    return ()


def describe_pre_install_evidence(
    cilium_objects: list[str], verdicts: Mapping[str, Verdict]
) -> str:
    """Describe the evidence that `check_network_before_cilium` relies on, for the apply log."""
    if not cilium_objects:
        return "measured: Cilium is not installed"
    if _has_passed(verdicts, PRE_INSTALL_GATE):
        return f"Cilium is installed; {PRE_INSTALL_GATE} passed before"
    if _has_passed(verdicts, LAST_GATE_BEFORE_CILIUM):
        return (
            f"Cilium is installed; at {LAST_GATE_BEFORE_CILIUM} there was no CNI, and "
            f"kube-proxy is running now"
        )
    return "Cilium is installed; an operator attested the earlier state"


def _has_passed(verdicts: Mapping[str, Verdict], gate: str) -> bool:
    """Return whether the gate's verdict is PASS. An attested gate does not count."""
    return verdicts.get(gate) is Verdict.PASS


def _detect_other_cni(daemonset: DaemonSet) -> str:
    """Return why the DaemonSet looks like another CNI, or "" if it does not."""
    if _OTHER_CNI_NAMES.search(daemonset.name):
        return f"its name is {daemonset.name}"
    for image in daemonset.images:
        if _OTHER_CNI_NAMES.search(_get_image_repository(image)):
            return f"its image is {image}"
    return ""


def _get_image_repository(image: str) -> str:
    """Return the image's path without registry, tag and digest."""
    path = image.partition("@")[0]
    registry, slash, rest = path.partition("/")
    if slash and ("." in registry or ":" in registry):
        path = rest
    parent, slash, name = path.rpartition("/")
    return parent + slash + name.partition(":")[0]
