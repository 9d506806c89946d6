"""Identifies a cluster by its server CA and the UID of its kube-system namespace."""

import hashlib
import re
from typing import Any

from rke2_acceptance.cluster.queries.commands import KUBECTL, TLS
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding
from rke2_acceptance.cluster.queries.host.files import is_file_missing
from rke2_acceptance.cluster.queries.host.partial_results import unexpected_result_error
from rke2_acceptance.cluster.queries.kube import kubectl as kube
from rke2_acceptance.cluster.queries.kube.model import Metadata, parse_object
from rke2_acceptance.cluster.queries.kube.namespaces import NamespaceObject
from rke2_acceptance.cluster.queries.kube.nodes import Nodes, parse_nodes
from rke2_acceptance.cluster.queries.kube.objects import parse_response
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import HostCommand, KubeGet, Request
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    parse_stdout,
    require_executed,
    require_success,
    value_or_unknown,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node

_PEM_CERTIFICATE_HEADER = "-----BEGIN CERTIFICATE-----"
_UID_PATTERN = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")


def build_kube_system_command(cluster: Cluster, node: Node) -> HostCommand:
    """Build a command that gets the kube-system namespace on the given server, if it has an API."""
    command = f"{KUBECTL} get namespace kube-system -o json"
    host = node if node.runs_api_server else cluster.api_servers[0]
    return HostCommand(host.name, command, cluster.limits.kubectl)


def build_kube_system_request(cluster: Cluster) -> KubeGet:
    """Build the API request for the kube-system namespace."""
    return KubeGet("/api/v1/namespaces/kube-system", cluster.limits.kubectl)


def build_identity_requests(cluster: Cluster) -> list[Request]:
    """Build the requests that every phase adds to its batch to identify the cluster."""
    first = cluster.first_control_plane
    return [
        *Identity.cluster_id.first_requests(cluster, first),
        kube.build_kubectl_get(cluster, "nodes"),
    ]


class Identity(Observer):
    """Queries that identify and describe the cluster."""

    @query
    def cluster_id(self, node: Node) -> Query[str | None]:
        """Return `<SHA-256 of the server CA>:<kube-system UID>` as read on the given node.

        Return None if the node has no server CA yet, as is the case before phase B.
        """
        cat = self.command_on(node.name, f"sudo -n cat {TLS}/server-ca.crt")
        authority, namespace = yield cat, build_kube_system_command(self.cluster, node)
        if is_file_missing(require_executed(authority)):
            return None
        if authority.rc != 0 or _PEM_CERTIFICATE_HEADER not in authority.text:
            raise unexpected_result_error(
                authority, "the cluster's CA is unreadable, so no earlier verdict counts"
            )
        uid = parse_stdout(require_success(namespace), parse_kube_system_uid)
        return f"{hashlib.sha256(authority.stdout).hexdigest()}:{uid}"

    def identify(self, *, expects_cluster: bool) -> tuple[str | None, str | None]:
        """Return the cluster's identity, or else why it is unknown, or neither if there is none.

        The first server that answers decides. If it has no CA although a cluster is expected, the
        others are asked too, because the cluster is gone only if none of them has one.
        """
        errors: list[str] = []
        without_ca: list[str] = []
        for node in self.cluster.control_planes:
            try:
                identity = self.cluster_id(node)
            except InconclusiveError as error:
                errors.append(str(error))
                continue
            if identity and without_ca:
                observed = f"has no CA, although {node.name} has one"
                hint = Diagnose(f"on {without_ca[0]}: sudo ls {TLS}")
                return None, Finding(observed, where=without_ca[0], hint=hint)
            if identity or not expects_cluster:
                return identity, None
            without_ca.append(node.name)
        return None, next(iter(errors), None)

    @query
    def cluster_uid(self) -> Query[str]:
        """Return the second part of `cluster_id`, which can be read without SSH."""
        return parse_response(
            (yield build_kube_system_request(self.cluster)), parse_kube_system_uid
        )

    @query
    def authority_digest(self, node: Node) -> Query[str]:
        """Return the first part of `cluster_id`, which can be read while the API is down."""
        authority = yield self.command_on(node.name, f"sudo -n cat {TLS}/server-ca.crt")
        return hashlib.sha256(require_success(authority).stdout).hexdigest()

    def get_node_summary(self) -> dict[str, Any]:
        """Return the versions, the worker count, and each server's member name, revision and age.

        A restore changes the names and revisions, and a replaced server has a new Node. The result
        is empty if the nodes cannot be listed.
        """
        request = kube.build_kubectl_get(self.cluster, "nodes")
        try:
            return kube.parse_kubectl_result(
                self.client.send([request])[request],
                lambda text: _parse_node_summary(text, self.cluster),
            )
        except InconclusiveError:
            return {}

    def describe_cluster(self) -> tuple[str, bool]:
        """Return a description such as `6 nodes, Cilium`, and whether Cilium is installed."""
        first, limit = self.cluster.api_servers[0].name, self.cluster.limits.kubectl
        request = HostCommand(
            first, f"{KUBECTL} get daemonset cilium -n kube-system -o name", limit
        )
        cilium = getattr(self.client.send([request])[request], "rc", None) == 0
        nodes = value_or_unknown(self.observer_for(Nodes).via_kubectl)
        count = "workers" if isinstance(nodes, Unknown) else f"{len(nodes.nodes)} nodes"
        return count + ", Cilium" * cilium, cilium


def parse_kube_system_uid(text: str) -> str:
    """Return the UID from the JSON of the kube-system namespace."""
    namespace = parse_object(text, NamespaceObject)
    if namespace.name != "kube-system" or not _UID_PATTERN.fullmatch(namespace.uid):
        raise ParseError("it is not the namespace kube-system, or has no valid UID")
    return namespace.uid


def _parse_node_summary(text: str, cluster: Cluster) -> dict[str, Any]:
    """Extract the result of `Identity.get_node_summary` from a node list."""
    listed = parse_nodes(text).nodes
    nodes = {node.name: node.metadata for node in listed}
    members = {}
    revisions = {}
    created = {}
    for name in (node.name for node in cluster.control_planes):
        metadata = nodes.pop(name, Metadata())
        if member := metadata.annotations.get("etcd.rke2.cattle.io/node-name"):
            members[name] = member
            created[name] = metadata.creation_timestamp
        revision = metadata.resource_version
        # A lab is recreated for each run, so its revisions start over.
        if re.fullmatch("[0-9]{1,18}", revision) and not cluster.rehearsal:
            revisions[name] = int(revision)
    workers = sum(node.name in nodes for node in cluster.workers)
    return {
        "workers": workers,
        "members": members,
        "revisions": revisions,
        "nodes_created": created,
        "rke2_versions": sorted({node.kubelet for node in listed if node.kubelet}),
    }
