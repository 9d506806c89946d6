"""What lives on the cluster beside its control planes: before a restore there must be nothing."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.text import format_first_names
from rke2_acceptance.queries.findings import Finding, Findings, check_all
from rke2_acceptance.queries.json_models import JsonModel, convert_json
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.kube.nodes import parse_nodes
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    require_executed,
    require_known,
    value_or_unknown,
)

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries import fields
    from rke2_acceptance.queries.requests import Result

BUILT_IN_NAMESPACES: Final = frozenset({"default", "kube-node-lease", "kube-public", "kube-system"})
"""The namespaces of RKE2 v1.36 with `cni: none`: Kubernetes' own four. Its CIS profile names
others (`cis-operator-system`, `tigera-operator`) as exempt from pod security, but makes none."""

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


class _Metadata(JsonModel, frozen=True):
    namespace: str = ""


class _Object(JsonModel, frozen=True):
    kind: str
    metadata: _Metadata


class _HostPath(JsonModel, frozen=True):
    path: str = ""


class _Volume(JsonModel, frozen=True):
    host_path: _HostPath = _HostPath()


@dataclass(frozen=True, slots=True)
class ClusterContents:
    """The names of what the API holds, each part known or not by itself."""

    nodes: frozenset[str] | Unknown
    cni_daemonsets: frozenset[str] | Unknown
    cilium_nodes: frozenset[str] | Unknown
    namespaces: frozenset[str] | Unknown
    volumes: frozenset[str] | Unknown


def parse_object_names(text: str) -> frozenset[str]:
    """A list of any objects."""
    return frozenset(_format_object_name(item) for item in kube.parse_list_items(text))


def parse_cni_daemonsets(text: str) -> frozenset[str]:
    """The DaemonSets of a CNI, told by their name or by the host's CNI folders that they mount."""
    return frozenset(
        _format_object_name(item) for item in kube.parse_list_items(text) if _is_cni_daemonset(item)
    )


def parse_namespace_names(text: str) -> frozenset[str]:
    """`kubectl get namespaces -o json`; kube-system is always there."""
    names = frozenset(kube.get_object_name(item) for item in kube.parse_list_items(text))
    if "kube-system" not in names:
        raise ParseError("namespace kube-system is not in the list")
    return names


def _format_object_name(item: fields.JsonObject) -> str:
    row = convert_json(item, _Object)
    where = row.metadata.namespace and f"{row.metadata.namespace}/"
    return f"{row.kind} {where}{kube.get_object_name(item)}"


def _is_cni_daemonset(item: fields.JsonObject) -> bool:
    spec = kube.get_object_field(
        kube.get_object_field(kube.get_object_field(item, "spec"), "template"), "spec"
    )
    volumes = convert_json(spec.get("volumes", []), list[_Volume])
    mounts = any(f"{each.host_path.path}/".startswith(_CNI_DIRECTORIES) for each in volumes)
    return bool(_CNI_NAMES.search(kube.get_object_name(item))) or mounts


def _parse_ciliumnode_names(result: Result) -> frozenset[str]:
    output = require_executed(result)
    said = "\n".join(kube.filter_kubectl_stderr(output, _CILIUM_API_GROUP))
    if output.rc == 1 and not output.stdout.strip() and _NO_SUCH_TYPE.fullmatch(said):
        return frozenset()
    return kube.parse_kubectl_result(result, parse_object_names)


class ClusterWorkloads(Observer):
    """What lives on the cluster."""

    @query
    def contents(self, node: Node) -> Query[ClusterContents]:
        """What that control plane's API holds."""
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
    """Only control planes and this run's `allowed_namespaces` namespaces are here; a finding BLOCKS the drill."""
    ours = frozenset(node.name for node in cluster.control_planes)
    return check_all(
        lambda: _check_empty(
            "registered beside the control planes", require_known(contents.nodes) - ours
        ),
        lambda: _check_empty(
            "control planes that are not registered", ours - require_known(contents.nodes)
        ),
        lambda: _check_empty("a CNI is installed", require_known(contents.cni_daemonsets)),
        lambda: _check_empty("Cilium knows nodes", require_known(contents.cilium_nodes)),
        lambda: _check_empty("there is storage in use", require_known(contents.volumes)),
        lambda: _check_empty(
            "namespaces beyond RKE2's own",
            require_known(contents.namespaces) - BUILT_IN_NAMESPACES - allowed_namespaces,
        ),
    )


def _check_empty(description: str, names: frozenset[str]) -> Findings:
    seen = f"{description}: {format_first_names([*map(excerpt, sorted(names))], _MAX_LISTED_NAMES)}"
    return (
        (Finding(seen, hint="no drill stops servers then, whatever the options"),) if names else ()
    )
