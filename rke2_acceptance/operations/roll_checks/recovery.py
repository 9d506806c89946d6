"""Checks that a node works again after its restart, and keeps working for the settling time."""

import re
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Fix,
    require_no_findings,
)
from rke2_acceptance.cluster.queries.host.units import Units
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.named_objects import format_kubectl
from rke2_acceptance.cluster.queries.kube.nodes import Nodes, build_node_request
from rke2_acceptance.cluster.queries.kube.pods import Pods
from rke2_acceptance.cluster.queries.query import Query, or_unknown
from rke2_acceptance.cluster.queries.results import Unknown, require_known
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.common.messages.text import count_and_name, sanitize
from rke2_acceptance.components.control_plane.kubelet_status import (
    CNI_AGENT,
    check_reported_since_start,
    get_daemon_set,
    parse_ready_heartbeat,
    read_start_time,
)
from rke2_acceptance.components.nodes.api import Api
from rke2_acceptance.components.nodes.readiness import NodeHeartbeat, check_nodes_ready
from rke2_acceptance.components.nodes.units import check_unit_running
from rke2_acceptance.components.pods.system_components import format_pod_state
from rke2_acceptance.operations.disruption.control_plane import check_api_server_ready
from rke2_acceptance.operations.roll_checks import etcd, versions
from rke2_acceptance.operations.roll_checks.versions import (
    check_api_version,
    check_kubelet_version,
    format_log_hint,
)
from rke2_acceptance.operations.roll_checks.waiting import (
    find_first_cause,
    wait_until,
    with_acceptances_of,
)
lazy from rke2_acceptance.cluster.queries.kube.pods import Pod
lazy from rke2_acceptance.operations.roll_checks.context import RollCheck, RollContext


def check_service(roll: RollContext) -> Query[Findings]:
    """Return a finding unless RKE2's unit is running. It is `activating` until RKE2 is ready."""
    unit = yield roll.query(Units).rke2_in_utc.subquery(roll.node)
    observed = f"On {roll.node.name}, {unit.name} is {unit.active} ({unit.sub})."
    roll.record_observed(observed, "node.service")
    return check_unit_running(unit, roll.node.name)


def check_kubelet(roll: RollContext) -> Query[Findings]:
    """Return a finding unless the node is Ready, as reported by the kubelet that it should run."""
    return find_first_cause(roll, [_check_ready_since_restart, check_kubelet_version])


def _check_ready_since_restart(roll: RollContext) -> Query[Findings]:
    """Return a finding unless the kubelet has reported Ready since RKE2 last started."""
    node = roll.node
    unit, heartbeat, node_result = yield (
        roll.query(Units).rke2_in_utc.subquery(node),
        roll.query(NodeHeartbeat).for_node.subquery(node),
        build_node_request(roll.cluster, node),
    )
    findings = check_nodes_ready([heartbeat], roll.limits)
    if heartbeat.node is None or heartbeat.node.ready_status != "True":
        return findings
    hint = format_log_hint(node)
    started = read_start_time(node, unit, hint)
    reported = objects.parse_response(node_result, parse_ready_heartbeat)
    if (renewed := heartbeat.lease_renewed_at) is None:
        return findings
    roll.record_observed(
        f"RKE2 started on {node.name} at {started:%F %T} UTC. Its kubelet {heartbeat.node.kubelet} "
        f"reports Ready, and renewed its Lease at {renewed:%F %T} UTC.",
        "node.ready",
    )
    return check_reported_since_start(node, started, reported, renewed, hint) or findings


def check_api_server(roll: RollContext) -> Query[Findings]:
    """Return a finding unless the node's API server is the target, is ready and reads Secrets."""
    return find_first_cause(roll, [check_api_version, check_api_ready, _check_secret_readable])


def check_api_ready(roll: RollContext) -> Query[Findings]:
    """Return a finding unless the node's own API server, if it has one, is ready."""
    return check_api_server_ready(roll, roll.node)


def _check_secret_readable(roll: RollContext) -> Query[Findings]:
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
    ready = [name for name, pod in by_daemon_set.items() if pod.healthy]
    roll.record_observed(
        f"{node.name} has pods of {count_and_name(by_daemon_set, 'DaemonSet')}, and reports "
        f"{len(ready)} of them as Ready.",
        "node.pods",
    )
    cni = [name for name in by_daemon_set if re.fullmatch(CNI_AGENT, name)]
    if not cni and roll.cluster.network.cni is not Cni.OTHER:
        observed = f"{node.name} has no pod of the CNI ({roll.cluster.network.cni})"
        return (
            Finding(
                observed,
                hint=Diagnose("kubectl get daemonsets -A"),
                may_be_effect=True,
                subjects=[Subject(Kind.NETWORK, node.name)],
            ),
        )
    findings = {
        name: Finding(
            f"the {'CNI ' if name in cni else ''}pod of DaemonSet {name} on {node.name} is "
            f"{format_pod_state(pod)}",
            where=name,
            hint=Diagnose(format_kubectl("describe", "pod", str(pod))),
            subjects=[Subject(Kind.POD, str(pod))],
        )
        for name, pod in by_daemon_set.items()
        if not pod.healthy
    }
    cni_findings = [findings.pop(name) for name in cni if name in findings]
    remaining = with_acceptances_of(roll, "node.pods").drop_accepted(cni_findings)
    return remaining or _drop_excused(roll, findings.values())


def _drop_excused(roll: RollContext, findings: Iterable[Finding]) -> Findings:
    """Drop the findings about DaemonSets that were accepted, or were degraded before the roll."""
    degraded = roll.state.facts.get("degraded_daemon_sets", ())
    remaining = (finding for finding in findings if finding.where not in degraded)
    return with_acceptances_of(roll, "node.pods").drop_accepted(remaining)


def check_uncordoned(roll: RollContext) -> Query[Findings]:
    """Return a finding if the node is cordoned, unless it already was before the roll."""
    name = roll.node.name
    registered = yield roll.query(Nodes).node_object.subquery(roll.node)
    if registered is None:
        return (
            Finding(
                f"{name} is not registered",
                hint=format_log_hint(roll.node),
                shows=FindingCode.NODE_NOT_READY,
                subjects=[Subject(Kind.NODE, name)],
            ),
        )
    state = "cordoned" if registered.unschedulable else "schedulable"
    roll.record_observed(f"The API reports {name} as {state}.", "node.schedulable")
    if not registered.unschedulable:
        return ()
    if name in roll.state.facts.get("cordoned", ()):
        roll.note(f"{name} is still cordoned, as it was before the roll.")
        return ()
    hint = Fix(f"once the work on it is finished: kubectl uncordon {name}")
    return (Finding(f"{name} is still cordoned", where=name, hint=hint),)


_HEALTH_CHECKS: Final[tuple[RollCheck, ...]] = (
    # On a busy cluster, every member lags now and then.
    partial(etcd.check_voter, allow_lag=True),
    check_service,
    check_kubelet,
    versions.check_static_pods,
    check_api_ready,
    _check_secret_readable,
)
_POD_CHECKS: Final[tuple[RollCheck, ...]] = (
    check_daemon_set_pods,
    check_uncordoned,
)
CORE_CHECKS: Final[tuple[RollCheck, ...]] = (
    versions.check_rke2_version,
    *_HEALTH_CHECKS,
    versions.check_api_version,
)
"""The checks that RKE2 itself works on a node, with causes before their symptoms."""
_MAX_ATTEMPTS: Final = 3


def check_node(roll: RollContext) -> Query[Findings]:
    """Return the first reason why the node would not pass the other gates of the step."""
    return find_first_cause(roll, (*CORE_CHECKS, *_POD_CHECKS))


def _check_running_node(roll: RollContext) -> Query[Findings]:
    """Check the node, except for the versions that only a restart can change.

    Restarts are detected separately, and this keeps a sample within `parallel_commands`.
    """
    return find_first_cause(roll, (*_HEALTH_CHECKS, *_POD_CHECKS))


class _RestartDetector:
    """A check that remembers when RKE2 started and the node became Ready, and notices a change."""

    def __init__(self) -> None:
        self._first_seen: dict[str, object] = {}
        self.restarts: Findings = ()

    def __call__(self, roll: RollContext) -> Query[Findings]:
        """Return a finding if RKE2 has restarted or Ready was lost, even between two samples."""
        node = roll.node
        unit, registered = yield (
            roll.query(Units).rke2_in_utc.subquery(node),
            or_unknown(roll.query(Nodes).node_object.subquery(node)),
        )
        observed: dict[str, object] = {"RKE2 restarted": (unit.started, unit.restarts)}
        if registered and not isinstance(registered, Unknown):
            ready = registered.get_condition("Ready")
            observed["the node stopped being Ready"] = ready and (ready.status, ready.since)
        for event, value in observed.items():
            if self._first_seen.setdefault(event, value) != value and not self.restarts:
                finding = Finding(
                    f"{event} during the settling time",
                    where=node.name,
                    expected=f"expected it to stay up for {roll.limits.roll_settle:g} s",
                    hint=versions.format_log_hint(node),
                )
                self.restarts = (finding,)
        if not self.restarts:
            require_known(registered)
        return self.restarts


def require_settled(roll: RollContext) -> None:
    """Raise unless the node passes every sample for `roll_settle` seconds without a restart.

    Other interruptions start the settling time again, but only twice. They can be harmless: the
    charts of the first server replace DaemonSet pods, and a jump host may be unreachable briefly.
    """
    detector = _RestartDetector()
    for _ in range(_MAX_ATTEMPTS):
        wait_until(roll, f"{roll.node.name} is healthy", check_node)
        interruption = _watch(roll, detector)
        require_no_findings(detector.restarts)
        if not interruption:
            return
    require_no_findings(
        require_known(interruption), f"the settling time was interrupted {_MAX_ATTEMPTS} times"
    )


def _watch(roll: RollContext, detector: _RestartDetector) -> Findings | Unknown:
    """Sample the node for the settling time, and return the first sample that does not pass."""
    restart_counts: dict[str, int] = {}

    def check_containers(context: RollContext) -> Query[Findings]:
        # A container that is crash-looping can be Ready at every sample.
        pods: tuple[Pod, ...] = yield context.query(Pods).bound_to.subquery(context.node)
        restarted = [
            pod for pod in pods if pod.restarts > restart_counts.setdefault(pod.uid, pod.restarts)
        ]
        findings = [_describe_restart(pod) for pod in restarted if get_daemon_set(pod)]
        static = [_describe_restart(pod) for pod in restarted if pod.mirror]
        return (*static, *_drop_excused(context, findings))

    def sample(*, refresh: bool) -> Findings | Unknown:
        try:
            return roll.evaluate(detector, _check_running_node, check_containers, refresh=refresh)
        except InconclusiveError as error:
            return Unknown(str(error))

    # The settling time starts from the cached results, with which the other gates have passed.
    first = [sample(refresh=False)]
    # The wait is for a failure, so its timeout means success.
    with suppress(CheckFailedError):
        return roll.wait(
            lambda: first.pop() if first else sample(refresh=True),
            bool,
            within=roll.limits.roll_settle,
            every=roll.limits.roll_poll,
            description=f"{roll.node.name} has stayed healthy for the settling time",
        )
    return ()


def _describe_restart(pod: Pod) -> Finding:
    """Return the finding that a container of a static pod or a DaemonSet's pod has restarted."""
    return Finding(
        f"a container of the pod {sanitize(str(pod), 320)} has restarted",
        where=get_daemon_set(pod) or "",
        hint=Diagnose(format_kubectl("describe", "pod", str(pod))),
        subjects=[Subject(Kind.POD, str(pod))],
    )
