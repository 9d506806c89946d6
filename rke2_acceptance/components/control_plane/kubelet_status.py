"""Checks what a node's kubelet reports about the node, its CNI agent and its kube-proxy."""

import re
import shlex
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.findings import NO_HINT, Diagnose, Finding, Hint
from rke2_acceptance.cluster.queries.host import clocks
from rke2_acceptance.cluster.queries.host.units import Units, parse_start_time
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.model import LONG_AGO
from rke2_acceptance.cluster.queries.kube.named_objects import format_kubectl
from rke2_acceptance.cluster.queries.kube.nodes import NodeLease, build_node_request, parse_node
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.kube.pods import parse_selected_pods
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.requests import HttpResponse, KubeGet, NoResponse, Result
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    get_read_interval,
    parse_stdout,
    require_known,
    require_success,
    value_or_unknown,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.nodes.api import build_local_readyz_command, parse_readyz
from rke2_acceptance.components.nodes.readiness import (
    Heartbeat,
    check_nodes_ready,
    parse_lease_renew_time,
)
from rke2_acceptance.components.pods.system_components import KUBE_PROXY, format_pod_state
from rke2_acceptance.drills.node_return import CNI_POD, KUBE_PROXY_POD, NODE_OBJECT, PODS
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.host.units import Unit
lazy from rke2_acceptance.cluster.queries.kube.pods import Pod

CNI_AGENT: Final = r"[^/]+/((rke2-)?canal|calico-node|cilium|kube-flannel(-ds)?)"
"""Matches `namespace/name` of the DaemonSet of every CNI that RKE2 bundles."""

# A kubelet compares its status with the Node's every 10 s, but may not write an unchanged one.
# Once it has renewed its Lease for this long, the Ready condition is its own in either case.
_STATUS_CONFIRMED_AFTER: Final = timedelta(minutes=5)


def read_api_on_server(cluster: Cluster, server: Node, request: KubeGet) -> Query[Result]:
    """Return the response of a server's own API, which needs neither a kubeconfig nor the VIP."""
    command = build_local_readyz_command(cluster, server.name, shlex.quote(request.path))
    result = yield replace(command, secret=request.secret)
    try:
        response = parse_stdout(require_success(result), parse_readyz)
    except InconclusiveError as error:
        return NoResponse(request, str(error), result.at, result.seconds)
    body = response.body.encode()
    return HttpResponse(request, response.status or 0, body, result.at, result.seconds)


class KubeletStatus(Observer):
    """Queries of what one node's kubelet has reported to the API."""

    @query
    def for_node(self, node: Node, server: Node) -> Query[dict[str, Findings | Unknown]]:
        """Return the findings about those of the node's parts that the server's API has."""
        pods, readiness = yield (
            or_unknown(self._check_pods(node, server)),
            or_unknown(self._check_ready(node, server)),
        )
        parts: dict[str, Findings | Unknown] = {}
        parts |= dict.fromkeys(PODS, pods) if isinstance(pods, Unknown) else pods
        if readiness is not None:
            parts[NODE_OBJECT] = readiness
        return parts

    def _check_pods(self, node: Node, server: Node) -> Query[dict[str, Findings]]:
        """Return the findings about the CNI agent and kube-proxy, if the node has them."""
        path = f"{PodObject.path}?fieldSelector=spec.nodeName%3D{node.name}"
        # The environment variables of a pod may be secret.
        request = KubeGet(path, self.cluster.limits.kubectl, secret=True)
        result = yield read_api_on_server(self.cluster, server, request)
        pods = objects.parse_response(result, parse_selected_pods).on_node(node.name)
        groups = {
            CNI_POD: [pod for pod in pods if re.fullmatch(CNI_AGENT, get_daemon_set(pod) or "")],
            KUBE_PROXY_POD: [pod for pod in pods if pod.mirror and KUBE_PROXY.label in pod.labels],
        }
        return {name: _check_any_pod_ready(group) for name, group in groups.items() if group}

    def _check_ready(self, node: Node, server: Node) -> Query[Findings | None]:
        """Return a finding unless the present kubelet reports Ready, or None without a Node."""
        cluster = self.cluster
        lease_request = KubeGet(NodeLease.path_of(node.name), cluster.limits.kubectl)
        node_result, lease_result, clock_result, unit = yield (
            read_api_on_server(cluster, server, build_node_request(cluster, node)),
            read_api_on_server(cluster, server, lease_request),
            clocks.build_clock_request(cluster, node.name),
            or_unknown(self.observer_for(Units).rke2_in_utc.subquery(node)),
        )
        registered = objects.parse_response_or_none(node_result, parse_node)
        if registered is None:
            return None
        renewed = objects.parse_response_or_none(lease_result, parse_lease_renew_time)
        heartbeat = Heartbeat(
            node.name,
            registered,
            get_read_interval(node_result),
            renewed,
            get_read_interval(lease_result),
            value_or_unknown(lambda: clocks.read_clock_skew(clock_result)),
            cluster.has(Part.CILIUM),
        )
        findings = check_nodes_ready([heartbeat], cluster.limits)
        if findings or renewed is None:
            return findings
        started = read_start_time(node, require_known(unit))
        reported = objects.parse_response(node_result, parse_ready_heartbeat)
        return check_reported_since_start(node, started, reported, renewed)


def _check_any_pod_ready(pods: Sequence[Pod]) -> Findings:
    """Return findings unless one of the pods is Ready. A pod can overlap with its replacement."""
    if any(pod.healthy for pod in pods):
        return ()
    return tuple(
        Finding(
            f"the pod {sanitize(str(pod), 320)} is {format_pod_state(pod)}",
            hint=Diagnose(format_kubectl("describe", "pod", str(pod))),
        )
        for pod in pods
    )


def read_start_time(node: Node, unit: Unit, hint: Hint = NO_HINT) -> datetime:
    """Return when the unit last started, or raise `InconclusiveError` with the hint."""
    try:
        return parse_start_time(unit.started or "")
    except ParseError:
        observed = f"the start time of {unit.name} is {excerpt(unit.started or '')}"
        raise InconclusiveError(Finding(observed, where=node.name, hint=hint)) from None


def check_reported_since_start(
    node: Node, started: datetime, reported: datetime, renewed: datetime, hint: Hint = NO_HINT
) -> Findings:
    """Return a finding unless the kubelet has reported Ready and renewed its Lease since `started`.

    All three times come from the node's own clock.
    """
    if renewed >= started + _STATUS_CONFIRMED_AFTER or min(reported, renewed) >= started:
        return ()
    finding = Finding(
        "Ready is stale: the kubelet has not reported since RKE2 restarted",
        where=node.name,
        details=[
            f"RKE2 started at {started:%F %T} UTC by the node's clock",
            f"the kubelet last reported at {min(reported, renewed):%F %T} UTC",
        ],
        hint=hint,
    )
    return (finding,)


def parse_ready_heartbeat(text: str) -> datetime:
    """Parse a Node object, and return when its kubelet last wrote the Ready condition."""
    ready = parse_node(text).get_condition("Ready")
    if ready is None:
        raise ParseError("the Node has no Ready condition")
    if ready.last_heartbeat_time is None or ready.last_heartbeat_time < LONG_AGO:
        raise ParseError("lastHeartbeatTime is not a timestamp")
    return ready.last_heartbeat_time


def get_daemon_set(pod: Pod) -> str | None:
    """Return the pod's DaemonSet as `namespace/name`, or None if it belongs to none."""
    if pod.controller is None or pod.controller.kind != "DaemonSet":
        return None
    return sanitize(f"{pod.namespace}/{pod.controller.name}", 320)
