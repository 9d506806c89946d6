"""Queries of the nodes, pods, workloads and volume claims that a roll compares."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Final
from urllib.parse import quote

from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.lists import read_pages, request_list
from rke2_acceptance.queries.kube.model import ObjectT, decode_page
from rke2_acceptance.queries.kube.nodes import RegisteredNode
from rke2_acceptance.queries.kube.pod_model import PodObject
from rke2_acceptance.queries.kube.storage import Claim
from rke2_acceptance.queries.kube.workloads import WORKLOAD_KINDS, Workload
from rke2_acceptance.queries.requests import KubeGet

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.queries.requests import Result
    from rke2_acceptance.roll_checks.context import RollContext


CNI_AGENT: Final = r"[^/]+/((rke2-)?canal|calico-node|cilium|kube-flannel(-ds)?)"
"""Matches `namespace/name` of the DaemonSet of every CNI that RKE2 bundles."""


def read_list(result: Result, kind: type[ObjectT]) -> dict[str, ObjectT]:
    """Return the objects of a list by `namespace/name`, except those that are being deleted."""
    listing = objects.parse_response(result, lambda text: decode_page(text, kind))
    return {sanitize(str(item.metadata), 320): item for item in listing.items if not item.deleting}


def query_list(cluster: Cluster, path: str, kind: type[ObjectT]) -> Query[dict[str, ObjectT]]:
    """Request the list at `path`, and return it as `read_list` does."""
    return read_list((yield objects.build_list_request(cluster, path)), kind)


def query_claims(cluster: Cluster) -> Query[dict[str, Claim]]:
    """Return the PersistentVolumeClaims, except the ephemeral ones that belong to a pod."""
    claims: dict[str, Claim] = yield query_list(cluster, Claim.path, Claim)
    return {
        name: claim
        for name, claim in claims.items()
        if not any(owner.kind == "Pod" for owner in claim.metadata.owner_references)
    }


def query_workloads(cluster: Cluster) -> Query[dict[str, Workload]]:
    """Return the workloads of all namespaces, by keys such as `Deployment namespace/name`."""
    lists = yield [query_list(cluster, kind.path, kind) for kind in WORKLOAD_KINDS]
    return {f"{item.kind_name} {name}": item for items in lists for name, item in items.items()}


def read_nodes(roll: RollContext) -> Query[dict[str, RegisteredNode]]:
    """Return the Node objects by name."""
    first_page = yield request_list(roll.cluster, RegisteredNode.path)
    return {node.name: node for node in read_pages(roll.client, first_page, RegisteredNode)}


def read_pods(roll: RollContext, node: str | None = None) -> Query[list[PodObject]]:
    """Return the pods that have not finished, on all nodes or on one."""
    request = request_list(roll.cluster, PodObject.path)
    if node:
        selector = quote(f"spec.nodeName={node}", safe="")
        request = KubeGet(f"{request.path}&fieldSelector={selector}", request.limit)
    first_page = yield request
    return [pod for pod in read_pages(roll.client, first_page, PodObject) if not pod.finished]


def format_kubectl(verb: str, kind: str, name: str) -> str:
    """Return the kubectl command for an object that is named as `namespace/name`."""
    namespace, _, name = sanitize(name, 320).partition("/")
    return shlex.join(["kubectl", "-n", namespace, verb, kind.lower(), name])
