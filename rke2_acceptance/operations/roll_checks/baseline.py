"""Queries what a roll compares, and records it before the roll for `next` and `after`.

The baseline has these keys, and contains no annotation and no Secret:

- `nodes`: for each node, its `labels`, `taints` and `versions`, and whether it was `ready`.
- `workloads`: for each workload, the numbers of desired and of available pods.
- `workload_records`: what else tells a workload's damage from its owner's changes.
- `charts`: for each of RKE2's charts, its revision and the time of its Job.
- `claims`: for each bound PersistentVolumeClaim, the name of its volume.
- `claim_uids`: the UID of each of those claims. Earlier releases did not record it.
"""

import re
from typing import Final
from urllib.parse import quote

from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.lists import read_pages, request_list
from rke2_acceptance.cluster.queries.kube.named_objects import read_list
from rke2_acceptance.cluster.queries.kube.nodes import Nodes, RegisteredNode
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.kube.storage import Claim
from rke2_acceptance.cluster.queries.ownership import is_network_test_namespace
from rke2_acceptance.cluster.queries.requests import KubeGet
from rke2_acceptance.components.nodes.installation import get_image_version, normalize_version
from rke2_acceptance.operations.health.checks.versions import StaticPods
from rke2_acceptance.operations.roll_checks.charts import record_charts
from rke2_acceptance.operations.roll_checks.workload_states import (
    query_workload_states,
    store_in_baseline,
)
from rke2_acceptance.procedures.rolls.state import RELEASE_LABEL
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Taint
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.kube.model import Object
lazy from rke2_acceptance.cluster.queries.kube.workloads import Workload
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.operations.roll_checks.context import RollContext

# The suite, the upgrade controller, RKE2, Kubernetes, kube-vip and hardware discovery change these.
_MANAGED_LABEL: Final = re.compile(
    rf"{RELEASE_LABEL}|node-role\.kubernetes\.io/master|([^/]+\.)?(upgrade\.cattle\.io"
    r"|rke2?\.cattle\.io|rke2\.io|beta\.kubernetes\.io|feature\.node\.kubernetes\.io"
    r"|nvidia\.com|kube-vip\.io|kubevirt\.io)/.*"
)
# These follow a node's conditions and its cordon, which other gates check.
_MANAGED_TAINT: Final = re.compile(r"node\.(kubernetes|cilium)\.io/.*|\w+ClusterAutoscaler")


def query_list[ObjectT: Object](
    cluster: Cluster, path: str, kind: type[ObjectT]
) -> Query[dict[str, ObjectT]]:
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


def query_workloads(roll: RollContext) -> Query[dict[str, Workload]]:
    """Return the workloads of all namespaces, by keys such as `Deployment namespace/name`."""
    states = yield from query_workload_states(roll)
    return {key: state.controller for key, state in states.items() if state.controller}


def read_nodes(roll: RollContext) -> Query[dict[str, RegisteredNode]]:
    """Return the Node objects by name."""
    first_page = yield request_list(roll.cluster, RegisteredNode.path)
    return {node.name: node for node in read_pages(roll.client, first_page, RegisteredNode)}


def read_pods(roll: RollContext, node: str | None = None) -> Query[list[PodObject]]:
    """Return the pods that have not finished, on all nodes or on one, except for test pods."""
    request = request_list(roll.cluster, PodObject.path)
    if node:
        selector = quote(f"spec.nodeName={node}", safe="")
        request = KubeGet(f"{request.path}&fieldSelector={selector}", request.limit)
    first_page = yield request
    return [
        pod
        for pod in read_pages(roll.client, first_page, PodObject)
        if not pod.finished and not is_network_test_namespace(pod.namespace)
    ]


def get_labels(node: RegisteredNode) -> dict[str, str]:
    """Return the labels that a roll must not change."""
    return {item.key: item.value for item in node.labels if not is_managed_label(item.key)}


def is_managed_label(key: str) -> bool:
    """Return whether a well-known controller sets and removes this label of a node."""
    return _MANAGED_LABEL.fullmatch(key) is not None


def format_taint(taint: Taint) -> str:
    """Return a taint as `kubectl taint` takes it."""
    return f"{taint.key}{taint.value and f'={taint.value}'}:{taint.effect}"


def get_taints(node: RegisteredNode) -> list[str]:
    """Return the taints that a roll must not change, as `kubectl taint` takes them."""
    return sorted(
        format_taint(taint) for taint in node.taints if not _MANAGED_TAINT.fullmatch(taint.key)
    )


def query_versions(roll: RollContext) -> Query[dict[str, list[str]]]:
    """Return for each node the distinct versions of its kubelet and its static pods."""
    nodes, pods = yield roll.query(Nodes).via_api.subquery(), roll.query(StaticPods).pods.subquery()
    versions = {node.name: {normalize_version(node.kubelet)} for node in nodes.nodes}
    for pod in pods.pods:
        if pod.node in versions and pod.images and (version := get_image_version(pod.images[0])):
            versions[pod.node].add(version)
    return {name: sorted(found) for name, found in versions.items()}


def record_baseline(roll: RollContext) -> Query[Findings]:
    """Fill the baseline of a new roll. A roll that is resumed keeps the one that it has."""
    if not roll.is_opening:
        return ()
    nodes, versions, workloads, claims, charts = yield (
        roll.query(Nodes).via_api.subquery(),
        query_versions(roll),
        query_workload_states(roll),
        query_claims(roll.cluster),
        record_charts(roll),
    )
    roll.baseline["charts"] = charts
    roll.baseline["nodes"] = {
        node.name: {
            "labels": get_labels(node),
            "taints": get_taints(node),
            "versions": versions[node.name],
            "ready": node.ready_status == "True",
        }
        for node in nodes.nodes
    }
    store_in_baseline(roll, workloads)
    roll.baseline["claims"] = {
        name: claim.spec.volume_name
        for name, claim in claims.items()
        if claim.status.phase == "Bound"
    }
    roll.baseline["claim_uids"] = {name: claims[name].uid for name in roll.baseline["claims"]}
    # The `node` step does not load the baseline, so what it needs is saved with the roll.
    roll.saved["cordoned"] = [node.name for node in nodes.nodes if node.unschedulable]
    unready_nodes = sum(node.ready_status != "True" for node in nodes.nodes)
    roll.saved["degraded_daemon_sets"] = [
        key.partition(" ")[2]
        for key, state in workloads.items()
        if key.startswith("DaemonSet ") and state.available + unready_nodes < state.desired
    ]
    roll.facts.update({key: len(roll.baseline[key]) for key in ("nodes", "workloads", "claims")})
    return ()
