"""Pods, as the API has them: all of them, those that a selector finds, single ones."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from rke2_acceptance.queries import fields
from rke2_acceptance.queries.commands import KUBECTL
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.pod import Pod, convert_pod, parse_pod
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import HostCommand, KubeGet
from rke2_acceptance.queries.results import ParseError, require_unique

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.inventory.cluster import Cluster, Node

# Only these leave a control plane: no environment, no other annotation.
_STRING_FIELDS = (
    *("metadata.namespace", "metadata.name", "metadata.uid", "metadata.deletionTimestamp"),
    r"metadata.annotations.kubernetes\.io/config\.mirror",
    *("spec.nodeName", "status.phase", "status.startTime", "status.reason"),
)
_JSON_FIELDS = (
    "metadata.labels",
    "metadata.ownerReferences",
    "spec.nodeSelector",
    "spec.affinity.nodeAffinity",
)


class Pods(Observer):
    """The pods."""

    @query
    def by_name(self, namespace: str, names: Sequence[str]) -> Query[dict[str, Pod | None]]:
        """These pods by name, asked through the VIP; None for one that is said not to be there."""
        path, limit = f"/api/v1/namespaces/{namespace}/pods", self.cluster.limits.kubectl
        answers = yield {name: KubeGet(f"{path}/{name}", limit) for name in names}
        return {name: objects.parse_response_or_none(answers[name], parse_pod) for name in names}

    @query
    def on_node(self, node: Node) -> Query[tuple[Pod, ...]]:
        """The pods bound to that node, asked through the VIP."""
        bound = objects.build_list_request(
            self.cluster, "/api/v1/pods", field_selector=f"spec.nodeName={node.name}"
        )
        return objects.parse_response((yield bound), parse_pods).on_node(node.name)

    @query
    def via_api(self) -> Query[PodList]:
        """The pods of all namespaces, asked through the VIP: from phase E on."""
        return objects.parse_response(
            (yield objects.build_list_request(self.cluster, "/api/v1/pods")), parse_pods
        )

    @query
    def via_kubectl(self) -> Query[PodList]:
        """The pods of all namespaces, asked with kubectl on the first control plane."""
        return kube.parse_kubectl_result(
            (yield build_kubectl_pods_requests(self.cluster)[0]), parse_pods
        )


def build_kubectl_pods_requests(cluster: Cluster) -> Sequence[HostCommand]:
    """What `Pods.everywhere` reads."""
    row = '{"\\t"}'.join(f"{{.{path}}}" for path in (*_STRING_FIELDS, *_JSON_FIELDS))
    command = f"""{KUBECTL} get pods -A -o jsonpath='{{range .items[*]}}{row}{{"\\n"}}{{end}}'"""
    return [HostCommand(cluster.first_control_plane.name, command, cluster.limits.kubectl)]


@dataclass(frozen=True, slots=True)
class PodList:
    """The pods of all namespaces, or those that a selector found, in the API's order."""

    pods: tuple[Pod, ...]

    def on_node(self, node_name: str) -> tuple[Pod, ...]:
        """The pods bound to exactly that node."""
        return tuple(pod for pod in self.pods if pod.node == node_name)


def parse_pods(text: str) -> PodList:
    """A list of the API, or the lines that `build_kubectl_pods_requests` asks for."""
    seen = parse_selected_pods(text)
    if not seen.pods:
        raise ParseError("not one pod, though kube-system always has some")
    return seen


def parse_selected_pods(text: str) -> PodList:
    """Pods that a selector found; none is an answer."""
    rows = text.endswith("\n") and "\t" in text.partition("\n")[0]
    items = (
        map(_parse_jsonpath_line, text.split("\n")[:-1]) if rows else kube.parse_list_items(text)
    )
    pods = [convert_pod(item) for item in items]
    return PodList(require_unique(pods, "a pod", str))


def _parse_jsonpath_line(line: str) -> fields.JsonObject:
    cells, item = line.split("\t"), dict[str, Any]()
    if len(cells) != len(_STRING_FIELDS) + len(_JSON_FIELDS):
        raise ParseError("a line is not a pod's fields")
    for path, cell in zip((*_STRING_FIELDS, *_JSON_FIELDS), cells, strict=True):
        *above, key = re.split(r"(?<!\\)\.", path)
        holder = item
        for each in above:
            holder = holder.setdefault(each, {})
        if cell:
            holder[key.replace("\\", "")] = (
                fields.parse_json(cell) if path in _JSON_FIELDS else cell
            )
    return item
