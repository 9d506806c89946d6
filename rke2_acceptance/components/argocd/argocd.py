"""Queries of Argo CD's pods and their clocks, its Applications and its target namespace."""

from typing import Final
from urllib.parse import quote

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Findings, Fix
from rke2_acceptance.cluster.queries.host import clocks
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.argocd import ApplicationObject, ApplicationSetObject
from rke2_acceptance.cluster.queries.kube.namespaces import NamespaceObject
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.kube.pods import PodList, parse_selected_pods
from rke2_acceptance.cluster.queries.query import Observer, Query, Uncached, or_unknown, query
from rke2_acceptance.cluster.queries.requests import KubeGet
from rke2_acceptance.cluster.queries.results import (
    Unknown,
    excerpt,
    get_read_interval,
    require_known,
    value_or_unknown,
)
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.argocd.application import (
    Application,
    get_target_namespace,
    parse_application,
)
from rke2_acceptance.components.argocd.cli import get_argocd_namespace
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.host.clocks import Skew
lazy from rke2_acceptance.cluster.queries.kube.pods import Pod

ARGOCD_SERVER: Final = "argocd-server"
APPLICATION_CONTROLLER: Final = "argocd-application-controller"
"""The name label of the application controller. It and the server write timestamps."""


class ArgoCd(Observer):
    """Queries for Argo CD's objects in the Kubernetes API."""

    @query
    def pods(self) -> Query[PodList]:
        """Return all pods in Argo CD's namespace."""
        path = PodObject.path_in(get_argocd_namespace(self.cluster))
        result = yield objects.build_list_request(self.cluster, path)
        return objects.parse_response(result, parse_selected_pods)

    @query
    def server_pods(self) -> Query[PodList]:
        """Return the pods of Argo CD's server in all namespaces."""
        selector = f"app.kubernetes.io/name={ARGOCD_SERVER}"
        result = yield objects.build_list_request(
            self.cluster, "/api/v1/pods", label_selector=selector
        )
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
        return self._query_application(get_argocd_namespace(self.cluster), name)

    @query
    def child_application(self, namespace: str, name: str) -> Query[Application | None]:
        """Return an Application that another one manages, or None if it does not exist."""
        # The names come from an Application's status. A plan's placeholders stay readable.
        return self._query_application(quote(namespace, safe="<>"), quote(name, safe="<>"))

    @query
    def application_set(self, namespace: str, name: str) -> Query[ApplicationSetObject | None]:
        """Return an ApplicationSet that an Application manages, or None if it does not exist."""
        return objects.query_object(
            self.cluster, ApplicationSetObject, quote(name, safe="<>"), quote(namespace, safe="<>")
        )

    def _query_application(self, namespace: str, name: str) -> Query[Application | None]:
        """Return the named Application, or None if it does not exist."""
        path = ApplicationObject.path_of(name, namespace)
        result = yield KubeGet(path, self.cluster.limits.kubectl)
        return objects.parse_response_or_none(
            result, lambda text: parse_application(text, get_read_interval(result))
        )

    @query
    def namespace(self) -> Query[NamespaceObject | None]:
        """Return the namespace that the sync creates, or None if it does not exist."""
        name = get_target_namespace(self.cluster)
        return objects.query_object(self.cluster, NamespaceObject, name)


def check_installed_elsewhere(argocd: ArgoCd) -> Findings:
    """Return a finding if Argo CD's server has pods, but only in other namespaces.

    This only explains missing pods, so it returns nothing if the pods cannot be listed.
    """
    servers = value_or_unknown(argocd.server_pods)
    expected = get_argocd_namespace(argocd.cluster)
    namespaces = set() if isinstance(servers, Unknown) else {pod.namespace for pod in servers.pods}
    if not namespaces or expected in namespaces:
        return ()
    repair = (
        f"If the manifest was applied without `-n {expected}`, apply it again with that option, "
        "and remove the misplaced workloads, but not the CRDs. If that namespace is intended, "
        "set `names.argocd_namespace` in the inventory."
    )
    finding = Finding(
        f"Argo CD is in the namespace {excerpt(', '.join(sorted(namespaces)))}",
        expected=f"expected {expected}",
        hint=Fix(repair, Effect.CHANGES_ETCD),
    )
    return (finding,)


def get_component_label(pod: Pod) -> str:
    """Return the pod's `app.kubernetes.io/name` label, or an empty string."""
    return next((label.value for label in pod.labels if label.key == "app.kubernetes.io/name"), "")


def _find_component_node(component: str, pod_list: PodList, cluster: Cluster) -> str:
    """Return the one inventory node that runs the component, or raise `InconclusiveError`."""
    names = {
        pod.node
        for pod in pod_list.pods
        if get_component_label(pod) == component and not pod.finished
    }
    for node in cluster.nodes:
        if names == {node.name}:
            return node.name
    nodes = excerpt(", ".join(sorted(map(str, names))) or "no node")
    hint = f"kubectl -n {get_argocd_namespace(cluster)} get pods -o wide"
    raise InconclusiveError(
        Finding(f"{component} runs on {nodes}: its clock is not known", hint=Diagnose(hint))
    )
