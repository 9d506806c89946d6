"""What a node's container runtime really runs, to be held against the API (facts, trap N3)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any, Literal

from msgspec import Meta

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings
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
    """One pod as the runtime knows it."""

    metadata: _Metadata
    state: Literal["SANDBOX_READY", "SANDBOX_NOTREADY"]

    @property
    def uid(self) -> str:
        """The kubelet's UID of the pod; of a static pod, the hash of its manifest."""
        return self.metadata.uid

    @property
    def ready(self) -> bool:
        """Whether it runs; else it is only remembered."""
        return self.state == "SANDBOX_READY"

    def __str__(self) -> str:
        return f"{self.metadata.namespace}/{self.metadata.name}"


class _Listing(JsonModel, frozen=True):
    items: Any


def parse_pod_sandboxes(text: str) -> tuple[PodSandbox, ...]:
    """`crictl pods -o json`; a list without items is an answer."""
    return convert_json(as_json(_Listing)(text).items or [], tuple[PodSandbox, ...])


class ContainerRuntime(Observer):
    """The container runtime of nodes."""

    @query
    def pod_sandboxes(self, node: Node) -> Query[tuple[PodSandbox, ...]]:
        """The sandboxes on that node."""
        answer = yield self.command_on(node.name, f"{_CRICTL_PODS} -o json")
        return parse_stdout(require_success(answer), parse_pod_sandboxes)


def check_runtime_matches_api(
    host: str, sandboxes: Sequence[PodSandbox], pods: PodList
) -> Findings:
    """Every sandbox is a pod of the API on that node, and every pod that runs there has a sandbox.

    Pods are told apart by the UID the kubelet knows them by: names come again after a restore.
    """
    look = f"delete nothing; on {host}: {_CRICTL_PODS}"
    here, ready = pods.on_node(host), [each for each in sandboxes if each.ready]
    if not ready:
        seen, right = "the runtime lists no pod that runs", "must list etcd and kube-apiserver"
        raise InconclusiveError(Finding(seen, where=host, expected=right, hint=look))
    known, run = {pod.kubelet_uid for pod in here}, {each.uid for each in ready}
    strangers = [f"{each} ({each.uid})" for each in ready if each.uid not in known]
    missing = [
        f"{pod} ({pod.kubelet_uid})"
        for pod in here
        if pod.phase == "Running" and not pod.deleting and pod.kubelet_uid not in run
    ]
    differences = {
        f"{host} runs what the API does not know there": strangers,
        f"the API says that {host} runs what it does not": missing,
    }
    return tuple(
        Finding(seen, where=host, details=[excerpt(", ".join(sorted(names)))], hint=look)
        for seen, names in differences.items()
        if names
    )
