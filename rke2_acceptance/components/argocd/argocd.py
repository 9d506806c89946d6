"""Queries and checks of Argo CD's pods (G.1), root Application and target namespace (G.8)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.components.argocd.application import (
    Application,
    get_target_namespace,
    parse_application,
)
from rke2_acceptance.components.argocd.cli import get_argocd_namespace
from rke2_acceptance.components.pods.system_components import format_pod_state
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, Fix
from rke2_acceptance.queries.host import clocks
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.argocd import ApplicationObject
from rke2_acceptance.queries.kube.namespaces import NamespaceObject
from rke2_acceptance.queries.kube.pod_model import PodObject
from rke2_acceptance.queries.kube.pods import PodList, parse_selected_pods
from rke2_acceptance.queries.query import Observer, Query, Uncached, or_unknown, query
from rke2_acceptance.queries.requests import KubeGet
from rke2_acceptance.queries.results import excerpt, get_read_interval, require_known

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.host.clocks import Skew
    from rke2_acceptance.queries.kube.pods import Pod

ARGOCD_SERVER: Final = "argocd-server"
APPLICATION_CONTROLLER: Final = "argocd-application-controller"
"""The name label of the application controller. It and the server write timestamps."""
DEPLOYMENTS: Final = (
    "argocd-applicationset-controller",
    "argocd-dex-server",
    "argocd-notifications-controller",
    "argocd-redis",
    "argocd-repo-server",
    ARGOCD_SERVER,
)


class ArgoCd(Observer):
    """Queries for Argo CD's objects in the Kubernetes API."""

    @query
    def pods(self) -> Query[PodList]:
        """Return all pods in Argo CD's namespace."""
        path = PodObject.path_in(get_argocd_namespace(self.cluster))
        result = yield objects.build_list_request(self.cluster, path)
        return objects.parse_response(result, parse_selected_pods)

    @query
    def clock(self, component: str) -> Query[Skew]:
        """Return the clock skew of the node on which the component writes its timestamps."""
        cluster = self.cluster
        pod_list = yield or_unknown(self.pods.subquery())
        workers = [node.name for node in cluster.workers]
        names = self.or_placeholder(
            lambda: [_find_component_node(component, require_known(pod_list), cluster)], workers
        )
        (result,) = yield Uncached([clocks.build_clock_request(cluster, name) for name in names])
        return clocks.read_clock_skew(result)

    @query
    def application(self) -> Query[Application | None]:
        """Return the root Application, or None if its CRD exists but the Application does not."""
        name = self.cluster.names.get("argocd_application", "root")
        path = ApplicationObject.path_of(name, get_argocd_namespace(self.cluster))
        result = yield KubeGet(path, self.cluster.limits.kubectl)
        return objects.parse_response_or_none(
            result, lambda text: parse_application(text, get_read_interval(result))
        )

    @query
    def namespace(self) -> Query[NamespaceObject | None]:
        """Return the namespace that the sync creates, or None if it does not exist."""
        name = get_target_namespace(self.cluster)
        return objects.query_object(self.cluster, NamespaceObject, name)


def _get_component_label(pod: Pod) -> str:
    """Return the pod's `app.kubernetes.io/name` label, or an empty string."""
    return next((label.value for label in pod.labels if label.key == "app.kubernetes.io/name"), "")


def _find_component_node(component: str, pod_list: PodList, cluster: Cluster) -> str:
    """Return the one inventory node that runs the component, or raise `InconclusiveError`."""
    names = {
        pod.node
        for pod in pod_list.pods
        if _get_component_label(pod) == component and not pod.finished
    }
    for node in cluster.nodes:
        if names == {node.name}:
            return node.name
    nodes = excerpt(", ".join(sorted(map(str, names))) or "no node")
    hint = f"kubectl -n {get_argocd_namespace(cluster)} get pods -o wide"
    raise InconclusiveError(
        Finding(f"{component} runs on {nodes}: its clock is not known", hint=Diagnose(hint))
    )


def check_argocd_pods_ready(pod_list: PodList, cluster: Cluster) -> Findings:
    """Return findings unless the six Deployments and the StatefulSet each have one Ready pod."""
    return tuple(
        _check_one_pod_per_component(pod_list, f"kubectl -n {get_argocd_namespace(cluster)}")
    )


def _check_one_pod_per_component(pod_list: PodList, kubectl: str) -> Iterator[str]:
    """Yield a finding for each component without exactly one Ready pod, and each foreign pod."""
    pods, hint = [pod for pod in pod_list.pods if not pod.finished], f"{kubectl} get pods -o wide"
    for name in (APPLICATION_CONTROLLER, *DEPLOYMENTS):
        component_pods = [pod for pod in pods if _get_component_label(pod) == name]
        details = [f"{excerpt(pod.name)} is {format_pod_state(pod)}" for pod in component_pods]
        if len(component_pods) != 1:
            describe_owner = (
                f"{kubectl} describe "
                f"{'statefulset' if name == APPLICATION_CONTROLLER else 'deployment'}"
            )
            message = f"{name} has {len(component_pods)} pods"
            yield Finding(
                message,
                expected="expected 1",
                details=details,
                hint=Diagnose(f"{describe_owner} {name}"),
            )
        elif not component_pods[0].healthy:
            describe = f"{kubectl} describe pod -l app.kubernetes.io/name={name}"
            yield Finding(
                f"{name} is not Running and Ready", details=details, hint=Diagnose(describe)
            )
    for pod in pods:
        kind = (
            "StatefulSet" if _get_component_label(pod) == APPLICATION_CONTROLLER else "ReplicaSet"
        )
        if _get_component_label(pod) not in {APPLICATION_CONTROLLER, *DEPLOYMENTS}:
            yield Finding(
                f"{excerpt(pod.name)} is not one of Argo CD's seven pods", hint=Diagnose(hint)
            )
        elif kind not in pod.owners:
            yield Finding(
                f"no {kind} owns {excerpt(pod.name)}: it is not Argo CD's", hint=Diagnose(hint)
            )


def summarize_argocd_pods(pod_list: PodList) -> dict[str, Any]:
    """Return the node and state of each pod, for the apply log."""
    return {pod.name: f"{pod.node or 'no node'}, {format_pod_state(pod)}" for pod in pod_list.pods}


def check_target_namespace_active(namespace: NamespaceObject | None, cluster: Cluster) -> Findings:
    """Return a finding unless the namespace that the sync creates exists and is Active."""
    description = f"namespace {get_target_namespace(cluster)}"
    if namespace is None:
        return (Finding(f"there is no {description}", hint=Fix("sync with CreateNamespace=true")),)
    if namespace.status.phase == "Active":
        return ()
    message = f"{description} is {excerpt(namespace.status.phase)}"
    return (
        Finding(
            message, expected="expected Active", hint=Diagnose(f"kubectl describe {description}")
        ),
    )
