"""Whether a component of kube-system runs (gates D2.coredns to D2.kube-proxy; E.3, E.4).

The runbook's STOP: any selector that returns pods which are not all Running+Ready, or none at all.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.pods.health import format_pod_state
from rke2_acceptance.inventory.cluster import Cluster, Label, Node
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.pods import PodList, parse_selected_pods
from rke2_acceptance.queries.query import Observer, Query, query

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from rke2_acceptance.queries.kube.pod import Pod

SYSTEM_NAMESPACE: Final = "kube-system"
_KUBECTL: Final = f"kubectl -n {SYSTEM_NAMESPACE}"
_MAX_TEXT_LENGTH: Final = 80


@dataclass(frozen=True, slots=True)
class Component:
    """A component as the runbook selects it: `min_pods` pods; `hint` is where to look for them."""

    name: str
    label: Label
    min_pods: int
    hint: str

    @property
    def selector(self) -> str:
        """The label as kubectl takes it."""
        return f"{self.label.key}={self.label.value}"


def _build_component(name: str, selector: str, owner: str, min_pods: int = 1) -> Component:
    return Component(name, Label(*selector.split("=")), min_pods, f"{_KUBECTL} describe {owner}")


_COREDNS_DEPLOYMENT = "deployment rke2-coredns-rke2-coredns"
COREDNS = _build_component("CoreDNS", "k8s-app=kube-dns", _COREDNS_DEPLOYMENT)
COREDNS_AUTOSCALER = _build_component(
    "CoreDNS autoscaler", "k8s-app=kube-dns-autoscaler", f"{_COREDNS_DEPLOYMENT}-autoscaler"
)
METRICS_SERVER = _build_component(
    "metrics-server", "app=rke2-metrics-server", "deployment rke2-metrics-server"
)
CILIUM_OPERATOR = _build_component(
    "Cilium operator", "io.cilium/app=operator", "deployment cilium-operator", 2
)
HUBBLE_RELAY = _build_component("Hubble relay", "k8s-app=hubble-relay", "deployment hubble-relay")
CILIUM_AGENT = _build_component("Cilium agent", "k8s-app=cilium", "daemonset cilium")
_KUBE_PROXY_HINT = "on the node: sudo cat /var/lib/rancher/rke2/agent/pod-manifests/kube-proxy.yaml"
KUBE_PROXY = Component("kube-proxy", Label("component", "kube-proxy"), 1, _KUBE_PROXY_HINT)
# The chart's labels; the runbook asks for both with app=ceph-csi-rbd.
_RBD_CHART_NAME = "ceph-csi-rbd"
CEPH_CSI = Component(
    "Ceph CSI",
    Label("app", _RBD_CHART_NAME),
    1,
    f"helm -n {SYSTEM_NAMESPACE} status {_RBD_CHART_NAME}",
)
CSI_PROVISIONER = _build_component(
    "CSI provisioner", "component=provisioner", f"deploy {_RBD_CHART_NAME}-provisioner"
)
CSI_NODE_PLUGIN = _build_component(
    "CSI node plugin", "component=nodeplugin", f"daemonset {_RBD_CHART_NAME}-nodeplugin"
)


def _build_pod_query(component: Component) -> Callable[[Components], Query[PodList]]:
    def pods(self: Components) -> Query[PodList]:
        """The pods that the runbook's selector finds."""
        path = f"/api/v1/namespaces/{SYSTEM_NAMESPACE}/pods"
        answer = yield objects.build_list_request(
            self.cluster, path, label_selector=component.selector
        )
        return objects.parse_response(answer, parse_selected_pods)

    return pods


class Components(Observer):
    """The pods of each component."""

    coredns = query(_build_pod_query(COREDNS))
    autoscaler = query(_build_pod_query(COREDNS_AUTOSCALER))
    metrics = query(_build_pod_query(METRICS_SERVER))
    operators = query(_build_pod_query(CILIUM_OPERATOR))
    relay = query(_build_pod_query(HUBBLE_RELAY))
    agents = query(_build_pod_query(CILIUM_AGENT))
    kube_proxies = query(_build_pod_query(KUBE_PROXY))
    csi = query(_build_pod_query(CEPH_CSI))


def check_component_running(
    pod_list: PodList, component: Component, min_pods: int | None = None
) -> Findings:
    """All its pods are Running and Ready, and there are `min_pods` of them, or its own number."""
    min_pods = component.min_pods if min_pods is None else min_pods
    if not (pods := _select_pods(pod_list, component)):
        return (_build_no_pods_finding(component),)
    found = [_build_not_ready_finding(component, pod) for pod in pods if not pod.healthy]
    if len(pods) < min_pods:
        few = f"{len(pods)} of at least {min_pods} pods with the label {component.selector}"
        found.append(Finding(f"{component.name}: {few}", hint=component.hint))
    return tuple(found)


def check_one_ready_pod_per_node(
    pod_list: PodList, component: Component, nodes: Iterable[Node]
) -> Findings:
    """Each of these nodes has exactly one pod of the component, Running and Ready.

    Nodes are told by name: as many pods as nodes may still be two on one and none on another.
    """
    pods = _select_pods(pod_list, component)
    if not pods:
        return (_build_no_pods_finding(component),)
    return tuple(why for node in nodes for why in _check_one_ready_pod(pods, component, node.name))


def check_csi_pods_running(pod_list: PodList, cluster: Cluster) -> Findings:
    """A provisioner runs, one node plugin on every worker, and whatever else the driver has."""
    workers = {each.name for each in cluster.workers}
    return (
        *check_component_running(pod_list, CSI_PROVISIONER),
        *check_one_ready_pod_per_node(pod_list, CSI_NODE_PLUGIN, cluster.workers),
        *check_no_pods_on_unknown_nodes(pod_list, CSI_NODE_PLUGIN, cluster),
        *(
            _build_not_ready_finding(CEPH_CSI, pod)
            for pod in _select_pods(pod_list, CEPH_CSI)
            if not pod.healthy
            and CSI_PROVISIONER.label not in pod.labels
            and not (CSI_NODE_PLUGIN.label in pod.labels and pod.node in workers)
        ),
    )


def check_no_pods_on_unknown_nodes(
    pod_list: PodList, component: Component, cluster: Cluster
) -> Findings:
    """No pod of the component is bound to a node that the inventory has not, or to none."""
    ours = {node.name for node in cluster.nodes}
    return tuple(
        _build_unknown_node_finding(component, pod)
        for pod in _select_pods(pod_list, component)
        if pod.node not in ours
    )


def map_pods_to_nodes(pod_list: PodList, component: Component) -> dict[str, str]:
    """The component's pods and their nodes, for the record."""
    return {pod.name: pod.node or "no node" for pod in _select_pods(pod_list, component)}


def _select_pods(pod_list: PodList, component: Component) -> list[Pod]:
    return [
        pod
        for pod in pod_list.pods
        if pod.namespace == SYSTEM_NAMESPACE and component.label in pod.labels
    ]


def _build_no_pods_finding(component: Component) -> Finding:
    seen = f"{component.name}: no pod in {SYSTEM_NAMESPACE} has the label {component.selector}"
    return Finding(seen, hint=component.hint)


def _check_one_ready_pod(pods: Iterable[Pod], component: Component, node: str) -> Iterator[Finding]:
    here = [pod for pod in pods if pod.node == node]
    if not here:
        yield Finding(f"{component.name}: no pod on {node}", where=node, hint=component.hint)
    elif len(here) > 1:
        seen = f"{component.name}: {len(here)} pods on {node}"
        rows = [
            f"`{sanitize(pod.name, _MAX_TEXT_LENGTH)}` ({format_pod_state(pod)})" for pod in here
        ]
        look = f"{_KUBECTL} get pods -l {component.selector} -o yaml"
        yield Finding(seen, where=node, expected="expected one", details=rows, hint=look)
    elif not here[0].healthy:
        yield _build_not_ready_finding(component, here[0])


def _build_not_ready_finding(component: Component, pod: Pod) -> Finding:
    name, node = sanitize(pod.name, _MAX_TEXT_LENGTH), sanitize(pod.node, _MAX_TEXT_LENGTH)
    look = f"{_KUBECTL} describe pod {name}"
    if pod.phase == "Running" and not pod.deleting:
        look = f"{_KUBECTL} logs {name}{' --previous' if pod.restarts else ''}"
    row = f"pod `{name}` on {node or 'no node'} is {format_pod_state(pod)}"
    seen = f"{component.name} is not Ready{node and f' on {node}'}"
    return Finding(seen, where=node, details=[row], hint=look)


def _build_unknown_node_finding(component: Component, pod: Pod) -> Finding:
    to = (
        f"`{sanitize(pod.node, _MAX_TEXT_LENGTH)}`, which the inventory has not"
        if pod.node
        else "no node"
    )
    seen = f"{component.name}: a pod is bound to {to}"
    rows = [f"pod `{sanitize(pod.name, _MAX_TEXT_LENGTH)}` is {format_pod_state(pod)}"]
    return Finding(seen, details=rows, hint="kubectl get nodes")
