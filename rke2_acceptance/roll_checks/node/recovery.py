"""Checks that a node works again after its restart: its service, kubelet, API server and pods."""

from __future__ import annotations

import re
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.nodes.api import Api
from rke2_acceptance.components.nodes.readiness import NodeHeartbeat, check_nodes_ready
from rke2_acceptance.components.nodes.units import check_unit_running
from rke2_acceptance.components.pods.system_components import format_pod_state
from rke2_acceptance.inventory.parts import Cni
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, Fix
from rke2_acceptance.queries.host.units import Units, parse_start_time
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.model import LONG_AGO
from rke2_acceptance.queries.kube.nodes import Nodes, build_node_request, parse_node
from rke2_acceptance.queries.kube.pods import Pods
from rke2_acceptance.queries.results import ParseError, excerpt
from rke2_acceptance.roll_checks.node.versions import (
    check_api_version,
    check_kubelet_version,
    format_log_hint,
)
from rke2_acceptance.roll_checks.waiting import find_first_cause, with_acceptances_of
from rke2_acceptance.roll_checks.workloads import CNI_AGENT, format_kubectl

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.queries.kube.pods import Pod
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.roll_checks.context import RollContext

# A kubelet compares its status with the Node's every 10 s, but may not write an unchanged one.
# Once it has renewed its Lease for this long, the Ready condition is its own in either case.
_STATUS_CONFIRMED_AFTER: Final = timedelta(minutes=5)


def check_service(roll: RollContext) -> Query[Findings]:
    """Return a finding unless RKE2's unit is running. It is `activating` until RKE2 is ready."""
    unit = yield roll.query(Units).rke2_in_utc.subquery(roll.node)
    return check_unit_running(unit, roll.node.name)


def check_kubelet(roll: RollContext) -> Query[Findings]:
    """Return a finding unless the node is Ready, as reported by the kubelet that it should run."""
    return find_first_cause(roll, [_check_ready_since_restart, check_kubelet_version])


def _check_ready_since_restart(roll: RollContext) -> Query[Findings]:
    """Return a finding unless the kubelet has reported Ready since RKE2 last started.

    All three times that are compared come from the node's own clock.
    """
    node = roll.node
    unit, heartbeat, node_result = yield (
        roll.query(Units).rke2_in_utc.subquery(node),
        roll.query(NodeHeartbeat).for_node.subquery(node),
        build_node_request(roll.cluster, node),
    )
    findings = check_nodes_ready([heartbeat], roll.limits)
    if heartbeat.node is None or heartbeat.node.ready_status != "True":
        return findings
    try:
        started = parse_start_time(unit.started or "")
    except ParseError:
        observed = f"the start time of {unit.name} is {excerpt(unit.started or '')}"
        hint = format_log_hint(node)
        raise InconclusiveError(Finding(observed, where=node.name, hint=hint)) from None
    reported = objects.parse_response(node_result, parse_ready_heartbeat)
    if (renewed := heartbeat.lease_renewed_at) is None:
        return findings
    if renewed < started + _STATUS_CONFIRMED_AFTER and min(reported, renewed) < started:
        finding = Finding(
            "Ready is stale: the kubelet has not reported since RKE2 restarted",
            where=node.name,
            details=[
                f"RKE2 started at {started:%F %T} UTC by the node's clock",
                f"the kubelet last reported at {min(reported, renewed):%F %T} UTC",
            ],
            hint=format_log_hint(node),
        )
        return (finding,)
    return findings


def parse_ready_heartbeat(text: str) -> datetime:
    """Parse a Node object, and return when its kubelet last wrote the Ready condition."""
    ready = parse_node(text).get_condition("Ready")
    if ready is None:
        raise ParseError("the Node has no Ready condition")
    if ready.last_heartbeat_time is None or ready.last_heartbeat_time < LONG_AGO:
        raise ParseError("lastHeartbeatTime is not a timestamp")
    return ready.last_heartbeat_time


def check_api_server(roll: RollContext) -> Query[Findings]:
    """Return a finding unless the node's API server is the target, is ready and reads Secrets."""
    return find_first_cause(roll, [check_api_version, check_api_ready, check_secret_readable])


def check_api_ready(roll: RollContext) -> Query[Findings]:
    """Return a finding unless the node's own API server, if it has one, is ready."""
    if not (node := roll.node).runs_api_server:
        return ()
    readyz = yield roll.query(Api).local_response.subquery(node, "/readyz")
    observed = f"its API server is not ready ({readyz})"
    return () if readyz.ready else (Finding(observed, where=node.name, hint=format_log_hint(node)),)


def check_secret_readable(roll: RollContext) -> Query[Findings]:
    """Return a finding unless the node's own API server, if it has one, can decrypt a Secret."""
    if not (node := roll.node).runs_api_server:
        return ()
    response = yield roll.query(Api).local_secret_status.subquery(node)
    if response.status == 200:
        return ()
    finding = Finding(
        f"its API server cannot read Secrets ({response.refusal or f'HTTP {response.status}'})",
        where=node.name,
        details=["it may lack the current encryption key"] if response.status == 500 else [],
        hint=Diagnose(
            f"restart no other server yet\n{format_log_hint(node)}\n"
            f"kubectl -n kube-system logs kube-apiserver-{node.name} --tail=50"
        ),
    )
    if response.status in {401, 403, 404}:
        raise InconclusiveError(finding)
    return (finding,)


def get_daemon_set(pod: Pod) -> str | None:
    """Return the pod's DaemonSet as `namespace/name`, or None if it belongs to none."""
    if pod.controller is None or pod.controller.kind != "DaemonSet":
        return None
    return sanitize(f"{pod.namespace}/{pod.controller.name}", 320)


def check_daemon_set_pods(roll: RollContext) -> Query[Findings]:
    """Return a finding for each DaemonSet without a Ready pod on the node, or only for the CNI."""
    node = roll.node
    pods: tuple[Pod, ...] = yield roll.query(Pods).bound_to.subquery(node)
    # If a DaemonSet has several pods here, the best one is last and represents it.
    by_daemon_set = {
        name: pod
        for pod in sorted(pods, key=lambda pod: (pod.healthy, not pod.finished))
        if (name := get_daemon_set(pod))
    }
    cni = [name for name in by_daemon_set if re.fullmatch(CNI_AGENT, name)]
    if not cni and roll.cluster.network.cni is not Cni.OTHER:
        observed = f"{node.name} has no pod of the CNI ({roll.cluster.network.cni})"
        return (Finding(observed, hint=Diagnose("kubectl get daemonsets -A")),)
    findings = {
        name: Finding(
            f"the {'CNI ' if name in cni else ''}pod of DaemonSet {name} on {node.name} is "
            f"{format_pod_state(pod)}",
            where=name,
            hint=Diagnose(format_kubectl("describe", "pod", str(pod))),
        )
        for name, pod in by_daemon_set.items()
        if not pod.healthy
    }
    cni_findings = [findings.pop(name) for name in cni if name in findings]
    remaining = with_acceptances_of(roll, "node.pods").drop_accepted(cni_findings)
    return remaining or drop_excused(roll, findings.values())


def drop_excused(roll: RollContext, findings: Iterable[Finding]) -> Findings:
    """Drop the findings about DaemonSets that were accepted, or were degraded before the roll."""
    degraded = roll.state.facts.get("degraded_daemon_sets", ())
    remaining = (finding for finding in findings if finding.where not in degraded)
    return with_acceptances_of(roll, "node.pods").drop_accepted(remaining)


def check_uncordoned(roll: RollContext) -> Query[Findings]:
    """Return a finding if the node is cordoned, unless it already was before the roll."""
    name = roll.node.name
    registered = yield roll.query(Nodes).node_object.subquery(roll.node)
    if registered is None:
        return (Finding(f"{name} is not registered", hint=format_log_hint(roll.node)),)
    if not registered.unschedulable:
        return ()
    if name in roll.state.facts.get("cordoned", ()):
        roll.note(f"{name} is still cordoned, as it was before the roll.")
        return ()
    hint = Fix(f"once the work on it is finished: kubectl uncordon {name}")
    return (Finding(f"{name} is still cordoned", where=name, hint=hint),)
