"""Checks that the pods of a rebooted node are Ready again, there or elsewhere (W-2)."""

from collections import Counter
from collections.abc import Iterable, Sequence

from rke2_acceptance.cluster.inventory.tenants import is_tenant_namespace
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Level
from rke2_acceptance.cluster.queries.identities import identify_pod
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.pods.placement import get_platform_namespace, is_add_on_namespace
from rke2_acceptance.components.workers.agents import build_node_finding
from rke2_acceptance.components.workers.drain import format_pod_names, is_task
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.kube.pods import Pod


def list_ready_daemonsets(pods: Iterable[Pod]) -> frozenset[str]:
    """Return the DaemonSets that have a Ready pod among these, as `namespace/name`."""
    return frozenset(
        f"{pod.namespace}/{pod.controller.name}"
        for pod in pods
        if pod.healthy and pod.controller and pod.controller.kind == "DaemonSet"
    )


def check_daemonsets_ready(pods: Iterable[Pod], expected: frozenset[str], node: Node) -> Findings:
    """Return a finding for each expected DaemonSet, such as the CNI's, without a Ready pod."""
    hint = Diagnose(f"kubectl get pods -A --field-selector spec.nodeName={node.name}")
    return tuple(
        build_node_finding(
            node,
            f"has no Ready pod of DaemonSet {sanitize(name, 160)}",
            hint=hint,
            subjects=[Subject(Kind.WORKLOAD, name)],
        )
        for name in sorted(expected - list_ready_daemonsets(pods))
    )


def check_pods_returned(
    before: Sequence[Pod] | Unknown, after: Sequence[Pod] | Unknown, node: Node, cluster: Cluster
) -> tuple[Finding, ...]:
    """Return findings about the node's pods that were Ready, and neither are nor were replaced.

    The platform's pods fail, and the others warn. Both lists cover the whole cluster, because a
    replacement may run on another node.
    """
    if isinstance(before, Unknown) or isinstance(after, Unknown):
        message = f"the return of the other pods of {node.name} was not checked"
        return (Finding(message, level=Level.WARN),)
    lost = _list_lost_pods(before, after, node)
    remaining = {pod.uid for pod in after if not pod.finished}
    # A graceful shutdown ends a pod that nothing owns for good, even on a healthy node.
    vital = [
        pod
        for pod in lost
        if _belongs_to_platform(pod, cluster) and (pod.controller or pod.uid in remaining)
    ]
    others = [pod for pod in lost if pod not in vital]
    findings = []
    if vital:
        findings.append(
            _describe(vital, node).copy_with(
                where=node.name,
                code=FindingCode.TOLERABLE,
                identity=tuple(f"{identify_pod(pod)} has not returned" for pod in vital),
                subjects=(Subject(Kind.POD, str(vital[0])),),
            )
        )
    if others:
        findings.append(_describe(others, node).copy_with(level=Level.WARN))
    return tuple(findings)


def _describe(lost: Sequence[Pod], node: Node) -> Finding:
    """Return the finding that these pods have not returned."""
    return Finding(
        f"Ready on {node.name} before the reboot, but not afterwards: {format_pod_names(lost)}",
        hint=Diagnose("kubectl get pods -A -o wide"),
    )


def _list_lost_pods(before: Sequence[Pod], after: Sequence[Pod], node: Node) -> list[Pod]:
    """Return the node's pods that were Ready, and neither are nor were replaced."""
    ready_before = Counter(_get_owner_id(pod) for pod in before if pod.healthy)
    ready_after = Counter(_get_owner_id(pod) for pod in after if pod.healthy)
    ready_names = {str(pod) for pod in after if pod.healthy}
    # An owner that has fewer pods, all of them Ready, was scaled down in the meantime.
    with_unready_pods = {_get_owner_id(pod) for pod in after if not pod.healthy}
    lost = []
    for pod in before:
        if pod.node != node.name or not pod.healthy or is_task(pod) or str(pod) in ready_names:
            continue
        owner = _get_owner_id(pod)
        is_missed = pod.controller is None or owner in with_unready_pods
        if is_missed and ready_after[owner] < ready_before[owner]:
            lost.append(pod)
    return lost


def _belongs_to_platform(pod: Pod, cluster: Cluster) -> bool:
    """Return whether the pod is the platform's. Unless the inventory says, add-ons are too."""
    namespace, listed = pod.namespace, cluster.platform_namespaces
    if not is_tenant_namespace(namespace, listed):
        return True
    return listed is None and (
        is_add_on_namespace(namespace, cluster) or namespace == get_platform_namespace(cluster)
    )


def _get_owner_id(pod: Pod) -> str:
    """Return what the pod has in common with its replacements."""
    return pod.controller.uid if pod.controller else str(pod)
