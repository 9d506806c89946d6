"""Requires a node to keep passing all of its checks for the settling time."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, require_no_findings
from rke2_acceptance.queries.host.units import Units
from rke2_acceptance.queries.kube.nodes import Nodes
from rke2_acceptance.queries.kube.pods import Pods
from rke2_acceptance.queries.query import Query, or_unknown
from rke2_acceptance.queries.results import Unknown, require_known
from rke2_acceptance.roll_checks.node import etcd, recovery, versions
from rke2_acceptance.roll_checks.waiting import find_first_cause, wait_until
from rke2_acceptance.roll_checks.workloads import format_kubectl

if TYPE_CHECKING:
    from rke2_acceptance.queries.kube.pods import Pod
    from rke2_acceptance.roll_checks.context import RollCheck, RollContext

_HEALTH_CHECKS: Final[tuple[RollCheck, ...]] = (
    # On a busy cluster, every member lags now and then.
    partial(etcd.check_voter, allow_lag=True),
    recovery.check_service,
    recovery.check_kubelet,
    versions.check_static_pods,
    recovery.check_api_ready,
    recovery.check_secret_readable,
)
_POD_CHECKS: Final[tuple[RollCheck, ...]] = (
    recovery.check_daemon_set_pods,
    recovery.check_uncordoned,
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
        findings = [_describe_restart(pod) for pod in restarted if recovery.get_daemon_set(pod)]
        static = [_describe_restart(pod) for pod in restarted if pod.mirror]
        return (*static, *recovery.drop_excused(context, findings))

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
        where=recovery.get_daemon_set(pod) or "",
        hint=Diagnose(format_kubectl("describe", "pod", str(pod))),
    )
