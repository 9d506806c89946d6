"""Discovers a cluster through its API alone, for a run that has only a kubeconfig."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from email.utils import parsedate_to_datetime
from typing import Final

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json
from rke2_acceptance.cluster.queries.kube.lists import read_pages, request_list
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.kube.objects import (
    FORBIDDEN_CAUSE,
    is_forbidden,
    parse_response,
)
from rke2_acceptance.cluster.queries.kube.workloads import WORKLOAD_KINDS
from rke2_acceptance.cluster.queries.requests import HttpResponse, KubeGet
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_first_names, sanitize
from rke2_acceptance.components.nodes.identity import (
    build_kube_system_request,
    parse_kube_system_uid,
)
from rke2_acceptance.operations.discovery.discover import Discovery, apply_server_settings
from rke2_acceptance.operations.discovery.nodes import build_nodes_without_logins
from rke2_acceptance.operations.health import certificate_events, detection
from rke2_acceptance.operations.health.permissions import explain_refusal
from rke2_acceptance.operations.health.scaling import list_autoscaled_nodes
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import Client, Result

_PROXY_PROBE_PATH: Final = "/api/v1/nodes/rke2-acceptance-access-check/proxy/healthz"
"""Authorization comes before the lookup, so a node that does not exist answers at once."""
_MIN_CLOCK_OFFSET: Final = timedelta(seconds=2)
"""The header `Date` has whole seconds, so it cannot show a smaller difference."""


class _GroupVersion(JsonModel, frozen=True):
    version: str


class _Group(JsonModel, frozen=True):
    name: str
    preferred_version: _GroupVersion


class _GroupList(JsonModel, frozen=True):
    groups: list[_Group]


def discover_through_api(seed: Cluster, client: Client) -> Discovery:
    """Return the cluster behind the seed's kubeconfig.

    A seed from an inventory keeps its nodes and parts, and the checks compare the cluster with it.
    The user need only be allowed to list the Nodes, as a Rancher Cluster Member is. The UID is
    empty if it may not be read.

    Raises:
        InconclusiveError: The API cannot be read, or the cluster is not RKE2.
    """
    assert seed.api_login is not None
    requests = [
        KubeGet("/apis", seed.limits.kubectl),
        KubeGet(_PROXY_PROBE_PATH, seed.limits.kubectl),
        build_kube_system_request(seed),
        request_list(seed, RegisteredNode.path),
    ]
    later = [request_list(seed, kind.path) for kind in WORKLOAD_KINDS if seed.discovered]
    results = client.send([*requests, *later, certificate_events.build_events_request(seed)])
    group_list, proxy, namespace, node_page = (results[request] for request in requests)
    groups = parse_response(group_list, as_json(_GroupList)).groups
    login = replace(
        seed.api_login,
        may_proxy=not is_forbidden(proxy),
        may_read_uid=not is_forbidden(namespace),
        groups={group.name: group.preferred_version.version for group in groups},
        clock_offset=measure_clock_offset(group_list),
    )
    cluster = replace(seed, api_login=login)
    try:
        reported = list(read_pages(client, node_page, RegisteredNode))
        uid = parse_response(namespace, parse_kube_system_uid) if login.may_read_uid else ""
        _require_rke2(reported)
        checks = certificate_events.list_checks_with_evidence(cluster, client, reported)
        cluster = replace(cluster, api_login=replace(login, checks_with_evidence=checks))
        if not cluster.discovered:
            if not uid:
                _require_a_listed_node(cluster, reported)
            return Discovery(cluster, uid)
        return _describe_cluster(cluster, reported, uid, client)
    except InconclusiveError as error:
        raise InconclusiveError(_explain_error(error, cluster, client)) from None


def _explain_error(error: InconclusiveError, cluster: Cluster, client: Client) -> Finding:
    """Return the error's finding, which lists all missing permissions if it is a refusal."""
    return explain_refusal(Finding(str(error), level=Level.UNKNOWN), cluster, client)


def _require_a_listed_node(cluster: Cluster, reported: Sequence[RegisteredNode]) -> None:
    """Raise `InconclusiveError` unless a node of the inventory is in the cluster.

    Without the UID, only this keeps another cluster's results out of the inventory's log.
    """
    addresses = {node.name: set(detection.list_known_addresses(node)) for node in reported}
    for node in cluster.nodes:
        if node.name in addresses and addresses[node.name].issuperset(map(str, node.ip_addresses)):
            return
    raise InconclusiveError(
        Finding(
            f"the kubeconfig leads to another cluster than the inventory of {cluster.name}",
            details=["none of its Nodes has the name and the address of a node in the inventory"],
            fix=[Fix("Choose another context, or leave out --inventory.")],
        )
    )


def measure_clock_offset(result: Result) -> timedelta:
    """Return how far the response's `Date` is outside the time that its request took."""
    headers = result.headers if isinstance(result, HttpResponse) else ()
    for text in (value for name, value in headers if name.lower() == "date"):
        with suppress(TypeError, ValueError, OverflowError):
            offset = parsedate_to_datetime(text) - result.at
            duration = timedelta(seconds=result.seconds)
            if not -_MIN_CLOCK_OFFSET <= offset <= duration + _MIN_CLOCK_OFFSET:
                return offset - duration / 2
    return timedelta()


def _require_rke2(reported: Sequence[RegisteredNode]) -> None:
    """Raise `InconclusiveError` unless RKE2 runs one of the cluster's servers."""
    servers = [node for node in reported if node.role is Role.CONTROL_PLANE]
    if any(node.has_settings for node in servers):
        return
    observed = "this is not an RKE2 cluster, so RKE2's checks would judge it wrongly"
    if any("+rke2" in node.kubelet for node in reported):
        observed = "none of the cluster's Nodes is an RKE2 server that reports its settings"
    versions = sorted({sanitize(node.kubelet, 40) for node in reported if node.kubelet})
    detail = (
        f"its kubelets run {format_first_names(versions, 3)}" if versions else "it has no nodes"
    )
    raise InconclusiveError(
        Finding(
            observed,
            details=[detail],
            diagnose=["kubectl config get-contexts", "kubectl get nodes -o wide"],
            fix=[Fix("If you meant another cluster, choose its context with --context.")],
        )
    )


def _describe_cluster(
    seed: Cluster, reported: Sequence[RegisteredNode], uid: str, client: Client
) -> Discovery:
    """Return the cluster with the nodes, settings and parts that its objects show."""
    server = min(
        (node for node in reported if node.role is Role.CONTROL_PLANE and node.has_settings),
        key=lambda node: (not node.runs_api_server, not node.is_ready, node.name),
    )
    cluster, configured_cni = apply_server_settings(seed, reported, server.name)
    cluster = replace(cluster, nodes=build_nodes_without_logins(reported))
    try:
        installed = detection.detect_installed(cluster, client)
    except InconclusiveError as error:
        if Finding(str(error)).cause != FORBIDDEN_CAUSE:
            raise
        # The error keeps the checks of all parts selected, because any of them may be installed.
        cluster = replace(cluster, discovery_errors=(_explain_error(error, cluster, client),))
        installed = detection.Installed((), frozenset(), None)
    cni = installed.get_cni(configured_cni)
    parts = installed.get_parts(cni)
    cluster = replace(cluster, network=replace(cluster.network, cni=cni), parts=parts)
    autoscaled = installed.autoscaled or list_autoscaled_nodes(reported, ())
    return Discovery(cluster, uid, autoscaled=autoscaled)
