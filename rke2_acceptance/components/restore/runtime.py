"""A comparison of the pods in a node's container runtime with the pods in the API."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any, Literal

from msgspec import Meta

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings
from rke2_acceptance.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import excerpt, parse_stdout, require_success

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.queries.kube.pods import PodList

_CRICTL_PODS = (
    "sudo -n /var/lib/rancher/rke2/bin/crictl "
    "--runtime-endpoint unix:///run/k3s/containerd/containerd.sock pods"
)


class _Metadata(JsonModel, frozen=True):
    namespace: str
    name: str
    uid: Annotated[str, Meta(min_length=1)]


class PodSandbox(JsonModel, frozen=True):
    """One pod as the container runtime lists it."""

    metadata: _Metadata
    state: Literal["SANDBOX_READY", "SANDBOX_NOTREADY"]

    @property
    def uid(self) -> str:
        """Return the kubelet's UID of the pod, which for a static pod is its manifest's hash."""
        return self.metadata.uid

    @property
    def ready(self) -> bool:
        """Return whether the sandbox is running, as opposed to stopped but still listed."""
        return self.state == "SANDBOX_READY"

    def __str__(self) -> str:
        return f"{self.metadata.namespace}/{self.metadata.name}"


class _Listing(JsonModel, frozen=True):
    items: Any


def parse_pod_sandboxes(text: str) -> tuple[PodSandbox, ...]:
    """Parse the output of `crictl pods -o json`. An empty list is valid."""
    return convert_json(as_json(_Listing)(text).items or [], tuple[PodSandbox, ...])


class ContainerRuntime(Observer):
    """Queries of the container runtime on nodes."""

    @query
    def pod_sandboxes(self, node: Node) -> Query[tuple[PodSandbox, ...]]:
        """Return the pod sandboxes on the node."""
        result = yield self.command_on(node.name, f"{_CRICTL_PODS} -o json")
        return parse_stdout(require_success(result), parse_pod_sandboxes)


def check_runtime_matches_api(
    host: str, sandboxes: Sequence[PodSandbox], pods: PodList
) -> Findings:
    """Return findings if the node's runtime and the API disagree on which pods run there.

    Pods are compared by the kubelet's UID, because names are reused after a restore.
    """
    hint = Diagnose(f"delete nothing; on {host}: {_CRICTL_PODS}")
    api_pods, ready = pods.on_node(host), [sandbox for sandbox in sandboxes if sandbox.ready]
    if not ready:
        observed, expected = "the runtime lists no running pod", "expected etcd and kube-apiserver"
        raise InconclusiveError(Finding(observed, where=host, expected=expected, hint=hint))
    api_uids, running_uids = (
        {pod.kubelet_uid for pod in api_pods},
        {sandbox.uid for sandbox in ready},
    )
    unexpected = [f"{sandbox} ({sandbox.uid})" for sandbox in ready if sandbox.uid not in api_uids]
    missing = [
        f"{pod} ({pod.kubelet_uid})"
        for pod in api_pods
        if pod.phase == "Running" and not pod.deleting and pod.kubelet_uid not in running_uids
    ]
    differences = {
        f"{host} runs pods that the API does not list on that node": unexpected,
        f"the API lists pods on {host} that are not running there": missing,
    }
    return tuple(
        Finding(observed, where=host, details=[excerpt(", ".join(sorted(names)))], hint=hint)
        for observed, names in differences.items()
        if names
    )
