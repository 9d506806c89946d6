"""Checks that the cluster has nothing but its control plane before a restore."""

import re
from dataclasses import dataclass
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Findings, Hint, check_all
from rke2_acceptance.cluster.queries.kube import kubectl as kube
from rke2_acceptance.cluster.queries.kube.model import Object, parse_list, require_fields
from rke2_acceptance.cluster.queries.kube.namespaces import NamespaceObject
from rke2_acceptance.cluster.queries.kube.nodes import parse_nodes
from rke2_acceptance.cluster.queries.kube.workloads import DaemonSet
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    require_executed,
    require_known,
    value_or_unknown,
)
from rke2_acceptance.common.messages.text import format_first_names
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.requests import Result

BUILT_IN_NAMESPACES: Final = frozenset({"default", "kube-node-lease", "kube-public", "kube-system"})
"""The namespaces of RKE2 v1.36 with `cni: none`, which are the four of Kubernetes itself.

The CIS profile exempts others (`cis-operator-system`, `tigera-operator`) from pod security, but
does not create them.
"""

_IN_USE_HINT = Hint(
    "no drill stops the servers of such a cluster, whatever the options; C.6 stops one server, "
    "`backup verify` tests a snapshot, and `restore` restores one"
)
_MAX_LISTED_NAMES = 8
_CNI_DIRECTORIES = ("/etc/cni/", "/opt/cni/")
_CNI_NAMES = re.compile(
    r"(?:^|-)(?:cilium|canal|calico|flannel|weave|antrea|multus|kube-router|kube-ovn|ovn)(?:-|$)"
)
_CILIUM_API_GROUP = "cilium.io"
_NO_SUCH_TYPE = re.compile(
    rf"error: the server doesn't have a resource type "
    rf"\"ciliumnodes(?:\.{re.escape(_CILIUM_API_GROUP)})?\""
)


@dataclass(frozen=True, slots=True)
class ClusterContents:
    """The names of the objects in the cluster, by kind. Each kind can be unknown separately."""

    nodes: frozenset[str] | Unknown
    cni_daemonsets: frozenset[str] | Unknown
    cilium_nodes: frozenset[str] | Unknown
    namespaces: frozenset[str] | Unknown
    volumes: frozenset[str] | Unknown


def parse_object_names(text: str) -> frozenset[str]:
    """Parse a kubectl JSON list of any objects into `Kind namespace/name` strings."""
    return frozenset(map(_format_object_name, parse_list(text, Object)))


def parse_cni_daemonsets(text: str) -> frozenset[str]:
    """Return the CNI DaemonSets in a kubectl JSON list, found by name or by CNI host mounts."""
    daemonsets = parse_list(text, DaemonSet)
    return frozenset(map(_format_object_name, filter(_is_cni_daemonset, daemonsets)))


def parse_namespace_names(text: str) -> frozenset[str]:
    """Parse `kubectl get namespaces -o json` into names, which must include kube-system."""
    names = frozenset(item.name for item in parse_list(text, NamespaceObject))
    if "kube-system" not in names:
        raise ParseError("namespace kube-system is not in the list")
    return names


def _format_object_name(item: Object) -> str:
    """Format a Kubernetes object as its kind followed by its namespace and name."""
    require_fields(item, "kind")
    return f"{item.kind} {item}"


def is_cni_name(name: str) -> bool:
    """Return whether an object is named after a well-known CNI plugin."""
    return bool(_CNI_NAMES.search(name))


def _is_cni_daemonset(item: DaemonSet) -> bool:
    """Return whether a DaemonSet's name or host mounts identify it as a CNI plugin."""
    volumes = item.spec.template.spec.volumes
    mounts_cni_directory = any(
        f"{volume.host_path.path}/".startswith(_CNI_DIRECTORIES) for volume in volumes
    )
    return is_cni_name(item.name) or mounts_cni_directory


def _parse_ciliumnode_names(result: Result) -> frozenset[str]:
    """Return the names of the CiliumNodes, or none if that resource type does not exist."""
    output = require_executed(result)
    stderr = "\n".join(kube.filter_kubectl_stderr(output, _CILIUM_API_GROUP))
    if output.rc == 1 and not output.stdout.strip() and _NO_SUCH_TYPE.fullmatch(stderr):
        return frozenset()
    return kube.parse_kubectl_result(result, parse_object_names)


class ClusterWorkloads(Observer):
    """Queries of the nodes and workloads in the cluster."""

    @query
    def contents(self, node: Node) -> Query[ClusterContents]:
        """Return the nodes, CNI, namespaces and volumes that the node's API server lists."""
        storage = "persistentvolumes,persistentvolumeclaims -A"
        kinds = "nodes", "daemonsets -A", "namespaces", storage, f"ciliumnodes.{_CILIUM_API_GROUP}"
        requests = [kube.build_kubectl_get(self.cluster, kind, node.name) for kind in kinds]
        nodes, daemonsets, namespaces, volumes, cilium = yield requests
        return ClusterContents(
            nodes=value_or_unknown(lambda: kube.parse_kubectl_result(nodes, parse_nodes).names),
            cni_daemonsets=value_or_unknown(
                lambda: kube.parse_kubectl_result(daemonsets, parse_cni_daemonsets)
            ),
            cilium_nodes=value_or_unknown(lambda: _parse_ciliumnode_names(cilium)),
            namespaces=value_or_unknown(
                lambda: kube.parse_kubectl_result(namespaces, parse_namespace_names)
            ),
            volumes=value_or_unknown(
                lambda: kube.parse_kubectl_result(volumes, parse_object_names)
            ),
        )


def check_only_control_planes(
    contents: ClusterContents, cluster: Cluster, allowed_namespaces: frozenset[str] = frozenset()
) -> Findings:
    """Return findings unless the cluster has only its servers and the expected namespaces.

    Other nodes, a CNI, volumes, and namespaces that are neither built in nor in
    `allowed_namespaces` are all reported. Any finding blocks the drill.
    """
    expected_nodes = frozenset(node.name for node in cluster.control_planes)
    return check_all(
        lambda: _check_empty(
            "nodes registered besides the servers",
            require_known(contents.nodes) - expected_nodes,
        ),
        lambda: _check_empty(
            "servers that are not registered", expected_nodes - require_known(contents.nodes)
        ),
        lambda: _check_empty("a CNI is installed", require_known(contents.cni_daemonsets)),
        lambda: _check_empty("CiliumNode objects exist", require_known(contents.cilium_nodes)),
        lambda: _check_empty("there is storage in use", require_known(contents.volumes)),
        lambda: _check_empty(
            "namespaces beyond RKE2's own",
            require_known(contents.namespaces) - BUILT_IN_NAMESPACES - allowed_namespaces,
        ),
    )


def _check_empty(description: str, names: frozenset[str]) -> Findings:
    """Return a finding that lists the names after the description, unless there are none."""
    observed = (
        f"{description}: {format_first_names([*map(excerpt, sorted(names))], _MAX_LISTED_NAMES)}"
    )
    return (Finding(observed, hint=_IN_USE_HINT),) if names else ()
