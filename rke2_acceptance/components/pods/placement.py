"""Whether platform workload runs on control planes (gate C.8)."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from rke2_acceptance.queries.findings import Finding, Findings, combine_findings
from rke2_acceptance.queries.results import excerpt

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.inventory.cluster import Cluster, Label, Node
    from rke2_acceptance.queries.kube.nodes import NodeList
    from rke2_acceptance.queries.kube.pod import Pod
    from rke2_acceptance.queries.kube.pods import PodList


def check_no_workload_on_servers(pod_list: PodList, cluster: Cluster) -> Findings:
    """Nothing runs on a control plane but mirror pods, DaemonSets and kube-system's own."""
    found, unknown = [], []
    for node in (each.name for each in cluster.control_planes):
        finding = partial(Finding, where=node, hint=f"kubectl describe node {node}")
        found += [
            finding(f"pod {excerpt(str(pod))} is on {node}", expected="must not be", details=[why])
            for pod in pod_list.on_node(node)
            if not pod.finished
            and (why := _get_platform_workload_reason(pod, cluster.worker_label))
        ]
        if not any(pod.mirror for pod in pod_list.on_node(node)):
            why = "etcd and kube-apiserver run there, so the list is not complete"
            unknown.append(finding(f"the API lists no mirror pod on {node}", details=[why]))
    return combine_findings(found, unknown)


def require_servers_registered(registered: NodeList, cluster: Cluster) -> Findings:
    """Nothing is ever found; pods are looked up by node name, so without one it is `InconclusiveError`."""
    return combine_findings(
        (), check_node_names_registered(cluster.control_planes, registered.names)
    )


def check_node_names_registered(nodes: Iterable[Node], registered_names: Iterable[str]) -> Findings:
    """A finding for each of these nodes that is not among the registered names."""
    there = set(registered_names)
    absent = {each.name: f"{each.name} is not registered" for each in nodes}
    return tuple(
        Finding(seen, where=name, hint="kubectl get nodes", cause=seen)
        for name, seen in absent.items()
        if name not in there
    )


def list_finished_pods_on_servers(pod_list: PodList, cluster: Cluster) -> dict[str, Any]:
    """Pods on control planes that run no more: recorded, not judged."""
    return {
        node.name: sorted(str(pod) for pod in pod_list.on_node(node.name) if pod.finished)
        for node in cluster.control_planes
    }


def _get_platform_workload_reason(pod: Pod, label: Label) -> str:
    if label in pod.labels:
        return f"it has the label {label.key}={label.value}"
    if label in pod.requested_node_labels:
        return f"it asks for nodes with {label.key}={label.value}"
    if pod.namespace != "kube-system" and not pod.mirror and "DaemonSet" not in pod.owners:
        return f"neither a mirror pod nor of a DaemonSet, owner {', '.join(pod.owners) or 'none'}"
    return ""
