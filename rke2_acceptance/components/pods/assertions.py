"""Assertions about the kubernetes client's pods, by the rules that drills and health also use."""

from collections.abc import Iterable

lazy from kubernetes.client import V1Pod

from rke2_acceptance.cluster.queries.findings import require_no_findings
from rke2_acceptance.cluster.queries.kube.pods import parse_selected_pods
from rke2_acceptance.components.pods.system_components import (
    check_one_ready_pod_on_each,
    check_pods_on_inventory_nodes,
    check_pods_ready,
    format_pod_state,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.kube.pods import Pod


def assert_pods_ready(pods: Iterable[V1Pod], name: str) -> None:
    """Assert that each pod is Running and Ready with all its containers, and is not terminating."""
    require_no_findings(check_pods_ready(convert_pods(pods), name))


def assert_one_ready_pod_per_node(pods: Iterable[V1Pod], name: str, nodes: Iterable[Node]) -> None:
    """Assert that each of the nodes has exactly one of the pods, and that it is Ready."""
    require_no_findings(check_one_ready_pod_on_each(convert_pods(pods), name, nodes))


def assert_pods_on_inventory_nodes(pods: Iterable[V1Pod], name: str, cluster: Cluster) -> None:
    """Assert that each pod is bound to a node that the inventory lists."""
    require_no_findings(check_pods_on_inventory_nodes(convert_pods(pods), name, cluster))


def get_pod_nodes(pods: Iterable[V1Pod]) -> dict[str, str]:
    """Return the node of each pod by the pod's name, for the apply log."""
    return {pod.name: pod.node or "no node" for pod in convert_pods(pods)}


def describe_pods(pods: Iterable[V1Pod]) -> dict[str, str]:
    """Return the node and the state of each pod by the pod's name, for the apply log."""
    return {
        pod.name: f"{pod.node or 'no node'}, {format_pod_state(pod)}" for pod in convert_pods(pods)
    }


def convert_pods(pods: Iterable[V1Pod]) -> tuple[Pod, ...]:
    """Return the suite's view of the client's pods."""
    items = ",".join(pod.to_json() for pod in pods)
    return parse_selected_pods(f'{{"kind": "PodList", "items": [{items}]}}').pods
