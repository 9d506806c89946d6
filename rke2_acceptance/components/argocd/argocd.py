"""Argo CD in the API: its pods (G.1), their clocks, the Application, and its namespace (G.8)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, Literal

from rke2_acceptance.components.argocd.api_types import Metadata
from rke2_acceptance.components.argocd.application import (
    Application,
    get_target_namespace,
    parse_application,
)
from rke2_acceptance.components.argocd.messages import get_argocd_namespace
from rke2_acceptance.components.pods.health import format_pod_state
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.host import clocks
from rke2_acceptance.queries.json_models import JsonModel, as_json
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.pods import PodList, parse_selected_pods
from rke2_acceptance.queries.query import Observer, Query, Uncached, or_unknown, query
from rke2_acceptance.queries.requests import KubeGet
from rke2_acceptance.queries.results import excerpt, get_read_interval, require_known

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.clock import Skew
    from rke2_acceptance.queries.kube.pod import Pod

ARGOCD_SERVER: Final = "argocd-server"
APPLICATION_CONTROLLER: Final = "argocd-application-controller"
"""Programs of Argo CD that write times, by their label."""
DEPLOYMENTS: Final = (
    "argocd-applicationset-controller",
    "argocd-dex-server",
    "argocd-notifications-controller",
    "argocd-redis",
    "argocd-repo-server",
    ARGOCD_SERVER,
)


class _NamespaceStatus(JsonModel, frozen=True):
    phase: str = ""


class TargetNamespace(JsonModel, frozen=True):
    """A namespace; its phase is `Active` or `Terminating`."""

    kind: Literal["Namespace"]
    metadata: Metadata
    status: _NamespaceStatus = _NamespaceStatus()


class ArgoCd(Observer):
    """Argo CD as the API has it."""

    @query
    def pods(self) -> Query[PodList]:
        """Every pod of its namespace."""
        path = f"/api/v1/namespaces/{get_argocd_namespace(self.cluster)}/pods"
        answer = yield objects.build_list_request(self.cluster, path)
        return objects.parse_response(answer, parse_selected_pods)

    @query
    def clock(self, component: str) -> Query[Skew]:
        """The clock of the node on which that program runs: what it writes has that time."""
        cluster = self.cluster
        seen = yield or_unknown(self.pods.subquery())
        workers = [node.name for node in cluster.workers]
        names = self.or_placeholder(
            lambda: [_find_component_node(component, require_known(seen), cluster)], workers
        )
        (answer,) = yield Uncached([clocks.build_clock_request(cluster, name) for name in names])
        return clocks.read_clock_skew(answer)

    @query
    def application(self) -> Query[Application | None]:
        """The root Application; None if the API knows the type, and says that it is not there."""
        space = f"/apis/argoproj.io/v1alpha1/namespaces/{get_argocd_namespace(self.cluster)}"
        name = self.cluster.names.get("argocd_application", "root")
        answer = yield KubeGet(f"{space}/applications/{name}", self.cluster.limits.kubectl)
        return objects.parse_response_or_none(
            answer, lambda text: parse_application(text, get_read_interval(answer))
        )

    @query
    def namespace(self) -> Query[TargetNamespace | None]:
        """The namespace that the sync makes; None if the API says that it is not there."""
        path = f"/api/v1/namespaces/{get_target_namespace(self.cluster)}"
        answer = yield KubeGet(path, self.cluster.limits.kubectl)
        return objects.parse_response_or_none(answer, as_json(TargetNamespace))


def _get_component_label(pod: Pod) -> str:
    return next((each.value for each in pod.labels if each.key == "app.kubernetes.io/name"), "")


def _find_component_node(component: str, pod_list: PodList, cluster: Cluster) -> str:
    names = {
        pod.node
        for pod in pod_list.pods
        if _get_component_label(pod) == component and not pod.finished
    }
    for node in cluster.nodes:
        if names == {node.name}:
            return node.name
    nodes = excerpt(", ".join(sorted(map(str, names))) or "no node")
    look = f"kubectl -n {get_argocd_namespace(cluster)} get pods -o wide"
    raise InconclusiveError(
        Finding(f"{component} runs on {nodes}: its clock is not known", hint=look)
    )


def check_argocd_pods_ready(pod_list: PodList, cluster: Cluster) -> Findings:
    """Each of the six Deployments and the StatefulSet has one pod, Running and Ready."""
    return tuple(
        _check_one_pod_per_component(pod_list, f"kubectl -n {get_argocd_namespace(cluster)}")
    )


def _check_one_pod_per_component(pod_list: PodList, kubectl: str) -> Iterator[str]:
    pods, look = [pod for pod in pod_list.pods if not pod.finished], f"{kubectl} get pods -o wide"
    for name in (APPLICATION_CONTROLLER, *DEPLOYMENTS):
        ours = [pod for pod in pods if _get_component_label(pod) == name]
        rows = [f"{excerpt(pod.name)} is {format_pod_state(pod)}" for pod in ours]
        if len(ours) != 1:
            owner = (
                f"{kubectl} describe "
                f"{'statefulset' if name == APPLICATION_CONTROLLER else 'deployment'}"
            )
            count = f"{name} has {len(ours)} pods"
            yield Finding(count, expected="must have 1", details=rows, hint=f"{owner} {name}")
        elif not ours[0].healthy:
            describe = f"{kubectl} describe pod -l app.kubernetes.io/name={name}"
            yield Finding(f"{name} is not Running and Ready", details=rows, hint=describe)
    for pod in pods:
        kind = (
            "StatefulSet" if _get_component_label(pod) == APPLICATION_CONTROLLER else "ReplicaSet"
        )
        if _get_component_label(pod) not in {APPLICATION_CONTROLLER, *DEPLOYMENTS}:
            yield Finding(f"{excerpt(pod.name)} is none of Argo CD's seven pods", hint=look)
        elif kind not in pod.owners:
            yield Finding(f"no {kind} owns {excerpt(pod.name)}: it is not Argo CD's", hint=look)


def summarize_argocd_pods(pod_list: PodList) -> dict[str, Any]:
    """Pods and their nodes, for the record."""
    return {pod.name: f"{pod.node or 'no node'}, {format_pod_state(pod)}" for pod in pod_list.pods}


def check_target_namespace_active(namespace: TargetNamespace | None, cluster: Cluster) -> Findings:
    """The namespace that the sync makes is there and Active."""
    space = f"namespace {get_target_namespace(cluster)}"
    if namespace is None:
        return (Finding(f"there is no {space}", hint="sync with CreateNamespace=true"),)
    if namespace.status.phase == "Active":
        return ()
    state = f"{space} is {excerpt(namespace.status.phase)}"
    return (Finding(state, expected="must be Active", hint=f"kubectl describe {space}"),)
