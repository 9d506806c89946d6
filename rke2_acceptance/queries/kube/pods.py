"""Queries of pods: all of them, those on a node, or individual ones by name."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from rke2_acceptance.queries import fields
from rke2_acceptance.queries.commands import KUBECTL
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.model import parse_unique_list
from rke2_acceptance.queries.kube.pod import Pod, convert_pod, parse_pod
from rke2_acceptance.queries.kube.pod_model import PodObject
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import HostCommand, KubeGet
from rke2_acceptance.queries.results import ParseError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.inventory.cluster import Cluster, Node

# Only these fields leave the node, because environment variables and annotations may be secret.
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
    """Queries of pods."""

    @query
    def by_name(self, namespace: str, names: Sequence[str]) -> Query[dict[str, Pod | None]]:
        """Return the named pods through the VIP, with None for each pod that does not exist."""
        path = PodObject.path_in(namespace)
        limit = self.cluster.limits.kubectl
        results = yield {name: KubeGet(f"{path}/{name}", limit) for name in names}
        return {name: objects.parse_response_or_none(results[name], parse_pod) for name in names}

    @query
    def on_node(self, node: Node) -> Query[tuple[Pod, ...]]:
        """Return the pods that are bound to the node, queried through the VIP."""
        request = objects.build_list_request(
            self.cluster, PodObject.path, field_selector=f"spec.nodeName={node.name}"
        )
        return objects.parse_response((yield request), parse_pods).on_node(node.name)

    @query
    def bound_to(self, node: Node | None) -> Query[tuple[Pod, ...]]:
        """Return the same for a node that may have no pods, or with None the unscheduled pods."""
        selector = f"spec.nodeName={node.name}" if node else "status.phase=Pending"
        request = objects.build_list_request(self.cluster, PodObject.path, field_selector=selector)
        pods = objects.parse_response((yield request), parse_selected_pods)
        return pods.on_node(node.name if node else "")

    @query
    def via_api(self) -> Query[PodList]:
        """Return the pods of all namespaces through the VIP. This works from phase E on."""
        return objects.parse_response(
            (yield objects.build_list_request(self.cluster, PodObject.path)), parse_pods
        )

    @query
    def via_kubectl(self) -> Query[PodList]:
        """Return the pods of all namespaces, using kubectl on the first control-plane node."""
        return kube.parse_kubectl_result(
            (yield build_kubectl_pods_requests(self.cluster)[0]), parse_pods
        )


def build_kubectl_pods_requests(cluster: Cluster) -> Sequence[HostCommand]:
    """Return the requests that `Pods.via_kubectl` sends."""
    row = '{"\\t"}'.join(f"{{.{path}}}" for path in (*_STRING_FIELDS, *_JSON_FIELDS))
    command = f"""{KUBECTL} get pods -A -o jsonpath='{{range .items[*]}}{row}{{"\\n"}}{{end}}'"""
    return [HostCommand(cluster.api_servers[0].name, command, cluster.limits.kubectl)]


@dataclass(frozen=True, slots=True)
class PodList:
    """A list of pods in the API's order."""

    pods: tuple[Pod, ...]

    def on_node(self, node_name: str) -> tuple[Pod, ...]:
        """Return the pods that are bound to the named node."""
        return tuple(pod for pod in self.pods if pod.node == node_name)


def parse_pods(text: str) -> PodList:
    """Parse a pod list like `parse_selected_pods`, but raise `ParseError` if it is empty."""
    pod_list = parse_selected_pods(text)
    if not pod_list.pods:
        raise ParseError("no pods are listed, although kube-system always has some")
    return pod_list


def parse_selected_pods(text: str) -> PodList:
    """Parse a possibly empty pod list, in JSON or as `build_kubectl_pods_requests` prints it."""
    if text.endswith("\n") and "\t" in text.partition("\n")[0]:
        items = [_parse_jsonpath_line(line) for line in text.split("\n")[:-1]]
        text = json.dumps({"kind": "List", "items": items})
    return PodList(tuple(map(convert_pod, parse_unique_list(text, PodObject))))


def _parse_jsonpath_line(line: str) -> fields.JsonObject:
    """Rebuild a partial Pod object from one tab-separated line of kubectl's JSONPath output."""
    cells = line.split("\t")
    item: dict[str, Any] = {}
    if len(cells) != len(_STRING_FIELDS) + len(_JSON_FIELDS):
        raise ParseError("a line does not have the expected pod fields")
    for path, cell in zip((*_STRING_FIELDS, *_JSON_FIELDS), cells, strict=True):
        *parent_keys, key = re.split(r"(?<!\\)\.", path)
        parent = item
        for parent_key in parent_keys:
            parent = parent.setdefault(parent_key, {})
        if cell:
            parent[key.replace("\\", "")] = (
                fields.parse_json(cell) if path in _JSON_FIELDS else cell
            )
    return item
