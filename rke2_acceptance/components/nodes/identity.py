"""Which cluster this is: server CA and UID of namespace kube-system (design, section 2.4)."""

from __future__ import annotations

import hashlib
import re
from typing import TYPE_CHECKING, Annotated, Any, Literal

from msgspec import Meta

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.commands import KUBECTL, TLS
from rke2_acceptance.queries.host.files import is_file_missing
from rke2_acceptance.queries.host.partial_results import unexpected_result_error
from rke2_acceptance.queries.json_models import JsonModel, as_json
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.kube.nodes import Nodes
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import HostCommand, Request
from rke2_acceptance.queries.results import (
    Unknown,
    parse_stdout,
    require_executed,
    require_success,
    value_or_unknown,
)

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster, Node

_PEM_CERTIFICATE_HEADER = "-----BEGIN CERTIFICATE-----"


class _Metadata(JsonModel, frozen=True):
    name: Literal["kube-system"]
    uid: Annotated[str, Meta(pattern=r"\A[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}\Z")]


class _Namespace(JsonModel, frozen=True):
    kind: Literal["Namespace"]
    metadata: _Metadata


def build_kube_system_command(cluster: Cluster, node: Node) -> HostCommand:
    """Ask that control plane for namespace kube-system."""
    command = f"{KUBECTL} get namespace kube-system -o json"
    return HostCommand(node.name, command, cluster.limits.kubectl)


def build_identity_requests(cluster: Cluster) -> list[Request]:
    """What each phase asks with its batch, to know which cluster this is."""
    first = cluster.first_control_plane
    return [
        *Identity.cluster_id.first_requests(cluster, first),
        kube.build_kubectl_get(cluster, "nodes"),
    ]


class Identity(Observer):
    """The cluster's identity."""

    @query
    def cluster_id(self, node: Node) -> Query[str | None]:
        """`<SHA-256 of the server CA>:<UID>` as that control plane has them; None before B."""
        cat = self.command_on(node.name, f"sudo -n cat {TLS}/server-ca.crt")
        authority, namespace = yield cat, build_kube_system_command(self.cluster, node)
        if is_file_missing(require_executed(authority)):
            return None
        if authority.rc != 0 or _PEM_CERTIFICATE_HEADER not in authority.text:
            raise unexpected_result_error(
                authority, "the cluster's CA is unreadable: no earlier verdict counts"
            )
        uid = parse_stdout(require_success(namespace), parse_kube_system_uid)
        return f"{hashlib.sha256(authority.stdout).hexdigest()}:{uid}"

    def get_node_summary(self) -> dict[str, Any]:
        """How many workers it has, and what a restore changes; nothing if that cannot be asked."""
        request = kube.build_kubectl_get(self.cluster, "nodes")
        try:
            return kube.parse_kubectl_result(
                self.client.send([request])[request], lambda e: _parse_node_summary(e, self.cluster)
            )
        except InconclusiveError:
            return {}

    def describe_cluster(self) -> tuple[str, bool]:
        """`6 nodes, Cilium`, and whether it has that."""
        first, limit = self.cluster.first_control_plane.name, self.cluster.limits.kubectl
        ask = HostCommand(first, f"{KUBECTL} get daemonset cilium -n kube-system -o name", limit)
        cilium = getattr(self.client.send([ask])[ask], "rc", None) == 0
        nodes = value_or_unknown(self.observer_for(Nodes).via_kubectl)
        count = "workers" if isinstance(nodes, Unknown) else f"{len(nodes.nodes)} nodes"
        return count + ", Cilium" * cilium, cilium


def parse_kube_system_uid(text: str) -> str:
    """UID of the namespace kube-system."""
    return as_json(_Namespace)(text).metadata.uid


def _parse_node_summary(text: str, cluster: Cluster) -> dict[str, Any]:
    nodes = {
        kube.get_object_name(item): kube.get_object_field(item, "metadata")
        for item in kube.parse_list_items(text)
    }
    members, revisions = {}, {}
    for name in (node.name for node in cluster.control_planes):
        about = nodes.pop(name, {})
        if member := kube.get_string_map(about, "annotations").get("etcd.rke2.cattle.io/node-name"):
            members[name] = member
        revision = str(about.get("resourceVersion"))
        # A lab begins anew with each run, and its revisions with it.
        if re.fullmatch("[0-9]{1,18}", revision) and not cluster.rehearsal:
            revisions[name] = int(revision)
    workers = sum(node.name in nodes for node in cluster.workers)
    return {"workers": workers, "members": members, "revisions": revisions}
