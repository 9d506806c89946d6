"""What makes the pod network: kube-proxy and no CNI before Cilium, no other CNI ever (gate E.1)."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from rke2_acceptance.asking.answers import excerpt
from rke2_acceptance.asking.findings import Finding, Findings, Lasting, decide
from rke2_acceptance.inventory.verdicts import Undecided, Verdict
from rke2_acceptance.subjects.pods.components import AGENT, KUBE_PROXY, one_on_each

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from rke2_acceptance.asking.kube.pods import Everywhere
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.subjects.pods.daemonsets import DaemonSet

EARLIER: Final = "E.1"
BEFORE: Final = "F6-2R"
"""The last gate before phase E. It does not stop a server unless there is no CNI's DaemonSet and no
CiliumNode, and it is worth nothing any more once F6-3 has been run again."""

# Whole words of a name or of an image's path: `rke2-canal`, `calico/node`,
# `rancher/hardened-flannel`. Weave's other products are no CNI.
_OTHERS = re.compile(
    r"(?:^|[-_./])(?:canal|flannel|calico|weave-?(?:net|kube|npc)|antrea|kube-router|kube-ovn|"
    r"ovn(?:kube)?|multus|kindnet|kindnetd|romana|contiv|aws-node|amazon-k8s-cni|azure-cni)"
    r"(?:$|[-_./])"
)


def installed(daemonsets: Sequence[DaemonSet], pods: Everywhere) -> list[str]:
    """What is there of Cilium's agent, by name."""
    sets = [f"DaemonSet {each}" for each in daemonsets if each.name == "cilium"]
    return sets + [f"pod {pod}" for pod in pods.pods if AGENT.label in pod.labels]


def no_other_network(daemonsets: Sequence[DaemonSet]) -> Findings:
    """No DaemonSet is another CNI, by its name or by an image of it."""
    look = "find out who installed it; RKE2 must have `cni: none` (B.8)"
    return tuple(
        Lasting(f"DaemonSet {excerpt(str(each))} is another CNI", rows=[excerpt(why)], look=look)
        for each in daemonsets
        if (why := _other_network(each))
    )


def before_cilium(
    found: list[str],
    pods: Everywhere,
    cluster: Cluster,
    standing: Mapping[str, Verdict],
    stated: Callable[[], object],
) -> Findings:
    """Before Cilium came, kube-proxy ran on every control plane and nothing else was the network.

    Once Cilium is `found` that cannot be measured any more: an earlier PASS of this gate counts.
    The last gate before phase E measured, too, that there was no CNI, and RKE2 still provides
    kube-proxy. Without either, a named human must have `stated` it, or it is `Undecided`.
    """
    if found and _holds(standing, EARLIER):
        return ()
    if not found or _holds(standing, BEFORE):
        return one_on_each(pods, KUBE_PROXY, cluster.control_planes)
    try:
        stated()
    except Undecided as undecided:
        seen = f"Cilium is installed already, and neither {EARLIER} nor {BEFORE} passed before"
        rows, look = [excerpt(", ".join(found))], "ask who installed it what ran before"
        return decide((), [Finding(seen, rows=rows, look=look), str(undecided)])
    return ()


def decided_by(found: list[str], standing: Mapping[str, Verdict]) -> str:
    """What `before_cilium` stands on, for the record."""
    if not found:
        return "measured: Cilium is not installed"
    if _holds(standing, EARLIER):
        return f"Cilium is installed; {EARLIER} held before"
    if _holds(standing, BEFORE):
        return f"Cilium is installed; at {BEFORE} there was no CNI, and kube-proxy is there now"
    return "Cilium is installed; somebody's statement"


def _holds(standing: Mapping[str, Verdict], gate: str) -> bool:
    """Whether it was measured: what somebody stated stays a statement."""
    return standing.get(gate) is Verdict.PASS


def _other_network(each: DaemonSet) -> str:
    if _OTHERS.search(each.name):
        return f"its name is {each.name}"
    for image in each.images:
        if _OTHERS.search(_path(image)):
            return f"its image is {image}"
    return ""


def _path(image: str) -> str:
    """An image's path without registry, tag and digest."""
    path = image.partition("@")[0]
    registry, slash, rest = path.partition("/")
    if slash and ("." in registry or ":" in registry):
        path = rest
    folders, slash, name = path.rpartition("/")
    return folders + slash + name.partition(":")[0]
