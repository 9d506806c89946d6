"""Whether platform workload runs on control planes (gate C.8)."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from rke2_acceptance.asking.answers import excerpt
from rke2_acceptance.asking.findings import Finding, Findings, decide

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.asking.kube.nodes import Registered
    from rke2_acceptance.asking.kube.pod import Pod
    from rke2_acceptance.asking.kube.pods import Everywhere
    from rke2_acceptance.inventory.cluster import Cluster, Label, Node


def no_platform_workload(seen: Everywhere, cluster: Cluster) -> Findings:
    """Nothing runs on a control plane but mirror pods, DaemonSets and kube-system's own."""
    found, unknown = [], []
    for node in (each.name for each in cluster.control_planes):
        finding = partial(Finding, where=node, look=f"kubectl describe node {node}")
        found += [
            finding(f"pod {excerpt(str(pod))} is on {node}", right="must not be", rows=[why])
            for pod in seen.on(node)
            if not pod.finished and (why := _why_platform(pod, cluster.worker_label))
        ]
        if not any(pod.mirror for pod in seen.on(node)):
            why = "etcd and kube-apiserver run there, so the list is not complete"
            unknown.append(finding(f"the API lists no mirror pod on {node}", rows=[why]))
    return decide(found, unknown)


def not_registered(registered: Registered, cluster: Cluster) -> Findings:
    """Nothing is ever found; pods are looked up by node name, so without one it is `Undecided`."""
    return decide((), unregistered(cluster.control_planes, registered.names))


def unregistered(nodes: Iterable[Node], names: Iterable[str]) -> Findings:
    """A finding for each of these nodes that is not among the registered names."""
    there = set(names)
    absent = {each.name: f"{each.name} is not registered" for each in nodes}
    return tuple(
        Finding(seen, where=name, look="kubectl get nodes", cause=seen)
        for name, seen in absent.items()
        if name not in there
    )


def finished(seen: Everywhere, cluster: Cluster) -> dict[str, Any]:
    """Pods on control planes that run no more: recorded, not judged."""
    return {
        node.name: sorted(str(pod) for pod in seen.on(node.name) if pod.finished)
        for node in cluster.control_planes
    }


def _why_platform(pod: Pod, label: Label) -> str:
    if label in pod.labels:
        return f"it has the label {label.key}={label.value}"
    if label in pod.wants:
        return f"it asks for nodes with {label.key}={label.value}"
    if pod.namespace != "kube-system" and not pod.mirror and "DaemonSet" not in pod.owners:
        return f"neither a mirror pod nor of a DaemonSet, owner {', '.join(pod.owners) or 'none'}"
    return ""
