"""The rule that finds a restart loop in a container that is Ready at the moment.

A container that is killed every few minutes is Ready most of the time. The rule reads only the
container's status, so it also works on a cluster that the suite sees for the first time.

A loop is a failure until the container is *cleared*, by running for long enough. Then it is a
warning, because a container that has restarted a few times during a bring-up looks the same.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Final, TypeAlias

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Level
from rke2_acceptance.cluster.queries.host.clocks import build_clock_request, parse_skew
from rke2_acceptance.cluster.queries.kube.model import OwnerReference
from rke2_acceptance.cluster.queries.kube.pods import name_workload
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import CommandResult
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.messages.text import format_age, format_count, sanitize
from rke2_acceptance.components.pods.system_components import check_pods_ready

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from rke2_acceptance.cluster.queries.findings import Findings, Wait
    from rke2_acceptance.cluster.queries.kube.pod_model import StateDetails
    from rke2_acceptance.cluster.queries.kube.pods import Container, Pod

WasDisrupted: TypeAlias = "Callable[[str, datetime], bool]"
"""Returns whether planned work was affecting a node at a time of the workstation."""

# The kubelet resets its back-off once a container has run for this long.
_BACK_OFF_RESET: Final = timedelta(minutes=10)
# The more often a container has restarted, the less a short run says.
_UPTIME_PER_RESTART: Final = timedelta(seconds=15)
_BOOT_TIME: Final = re.compile(rb"btime (\d{1,11})\s*")
_MAX_NAME_LENGTH: Final = 253


class NodeClocks(Observer):
    """Queries of the nodes' clocks, by which the kubelets stamp their containers."""

    @query
    def offsets(self, pods: Sequence[Pod]) -> Query[dict[str, timedelta]]:
        """Return how far the clock of each pod's node is ahead of the workstation's.

        A node whose clock cannot be read is taken to have the workstation's time.
        """
        nodes = {pod.node for pod in pods}
        names = sorted(nodes & {node.name for node in self.cluster.nodes})
        results = yield {name: build_clock_request(self.cluster, name) for name in names}
        offsets = dict.fromkeys(nodes, timedelta())
        for name, result in results.items():
            if skew := parse_skew(result):
                offsets[name] = timedelta(seconds=skew.ahead)
        return offsets

    @query
    def boot_time(self, name: str) -> Query[datetime | None]:
        """Return when the node booted by its own clock, or None if that cannot be read."""
        if self.cluster.is_api_only or all(node.name != name for node in self.cluster.nodes):
            return None
        result = yield self.command_on(name, "grep btime /proc/stat")
        match = _BOOT_TIME.fullmatch(result.stdout) if isinstance(result, CommandResult) else None
        return datetime.fromtimestamp(int(match[1]), UTC) if match else None


def keeps_exiting(restarts: int, last_exit: StateDetails, limit: int, now: datetime) -> bool:
    """Return whether a container has restarted too often, and a short run has recently ended."""
    ended_at = _find_end_of_short_run(restarts, last_exit, limit)
    return ended_at is not None and now - ended_at < _BACK_OFF_RESET


def _find_end_of_short_run(restarts: int, last_exit: StateDetails, limit: int) -> datetime | None:
    """Return when the last run ended, if it was short and the restarts exceed the limit."""
    if restarts <= limit or last_exit.started_at is None or last_exit.finished_at is None:
        return None
    is_short = last_exit.finished_at - last_exit.started_at < _BACK_OFF_RESET
    return last_exit.finished_at if is_short else None


def compute_time_to_clear(
    restarts: int, last_exit: StateDetails, started_at: datetime | None, now: datetime
) -> timedelta:
    """Return how much longer a looping container must run. The times are by its node's clock."""
    ended_at = last_exit.finished_at or started_at or now
    last_run = ended_at - (last_exit.started_at or ended_at)
    uptime = max(2 * last_run, restarts * _UPTIME_PER_RESTART)
    cleared_at = min((started_at or now) + uptime, ended_at + _BACK_OFF_RESET)
    return max(cleared_at - now, timedelta())


def describe_clearing(remaining: timedelta) -> str:
    """Return the sentence that says when to check a container that is not cleared yet."""
    # The time is rounded up, so that it is never too early.
    cleared_at = datetime.now(UTC) + remaining + timedelta(seconds=1)
    return f"if it keeps running, it is cleared at {cleared_at:%H:%M:%S}Z; run this again then"


@dataclass(frozen=True, slots=True)
class _Loop:
    """A Ready container in a restart loop, and how much longer it must run to be cleared."""

    pod: Pod
    container: Container
    remaining: timedelta

    @property
    def restarts(self) -> int:
        """Return the container's restart count."""
        return count_restarts(self.pod, self.container)

    @property
    def workload(self) -> str:
        """Return the pod's workload, as `namespace/name`."""
        name = name_workload(self.pod.name, self.pod.controller or OwnerReference())
        return f"{self.pod.namespace}/{name}"


class RestartLoops:
    """Finds restart loops, for the gates and for health."""

    def __init__(self, observer: Observer, was_disrupted: WasDisrupted) -> None:
        """Take any observer of the cluster, and what the log says of drills, rolls and restores."""
        self._clocks = observer.observer_for(NodeClocks)
        self._limits = observer.cluster.limits
        self._limit = self._limits.pod_restarts
        self._was_disrupted = was_disrupted

    def is_looping(
        self, node: str, restarts: int, last_exit: StateDetails, now: datetime, ahead: timedelta
    ) -> bool:
        """Return whether a Ready container is in a restart loop. Its exit code does not matter.

        Args:
            node: The node on which the container runs.
            restarts: Its restart count.
            last_exit: How its last run ended.
            now: The time of the workstation.
            ahead: How far the node's clock is ahead of the workstation's.
        """
        if last_exit.was_lost or not keeps_exiting(restarts, last_exit, self._limit, now + ahead):
            return False
        assert last_exit.finished_at is not None
        if self._was_disrupted(node, last_exit.finished_at - ahead):
            return False
        # An orderly shutdown stops a container, which then reports an ordinary exit code.
        booted_at = self._clocks.boot_time(node)
        return not (booted_at and last_exit.finished_at <= booted_at <= now + ahead)

    def check(
        self, pods: Iterable[Pod], list_again: Callable[[], Sequence[Pod]], wait: Wait
    ) -> Findings:
        """Return a finding for each workload with a loop, which is a warning once it is cleared.

        This waits if all containers will be cleared within `limits.reboot_residue`, but only for
        as long as none of them exits again. Without a loop, it does not call `list_again`.
        """
        first = self._find(pods)
        if not first:
            return ()
        restarts = {(loop.pod.uid, loop.container.name): loop.restarts for loop in first}
        uids = {loop.pod.uid for loop in first}
        limit = self._limits.reboot_residue
        give_up_at = datetime.now(UTC) + timedelta(seconds=limit)
        findings: Findings = ()

        def is_decided(current: Sequence[Pod]) -> bool:
            nonlocal findings
            loops = self._find(current)
            # A container is not Ready between its exit and its next start.
            watched = [pod for pod in current if pod.uid in uids and not pod.deleting]
            unready = check_pods_ready(watched, "a pod")
            findings = (*unready, *_describe_workloads(loops))
            has_exited = any(
                loop.restarts > restarts.get((loop.pod.uid, loop.container.name), loop.restarts)
                for loop in loops
            )
            remaining = max((loop.remaining for loop in loops), default=timedelta())
            is_too_late = datetime.now(UTC) + remaining > give_up_at
            return bool(unready) or has_exited or is_too_late or not remaining

        # `pods` may be from the start of the phase, so even a cleared container is read again.
        every = self._limits.nodes_ready_poll
        description = "the restarted containers have run for long enough"
        wait(list_again, is_decided, within=limit + every, every=every, description=description)
        return findings

    def _find(self, pods: Iterable[Pod]) -> list[_Loop]:
        """Return the Ready containers that are in a restart loop."""
        suspects = [
            (pod, container, container.last_exit)
            for pod in pods
            for container in (*pod.containers, *pod.sidecars)
            if container.ready
            and not pod.deleting
            and container.last_exit
            and _find_end_of_short_run(
                count_restarts(pod, container), container.last_exit, self._limit
            )
        ]
        if not suspects:
            return []
        offsets = self._clocks.offsets([pod for pod, _, _ in suspects])
        now = datetime.now(UTC)
        loops = []
        for pod, container, last_exit in suspects:
            restarts, ahead = count_restarts(pod, container), offsets[pod.node]
            if self.is_looping(pod.node, restarts, last_exit, now, ahead):
                started_at = container.started_at
                remaining = compute_time_to_clear(restarts, last_exit, started_at, now + ahead)
                loops.append(_Loop(pod, container, remaining))
        return loops


def count_restarts(pod: Pod, container: Container) -> int:
    """Return the container's restart count."""
    return dict(pod.restart_counts)[container.name]


def describe_loop(container: str, pod: str, restarts: int, last_exit: StateDetails) -> str:
    """Return the sentence that reports a container for which `is_looping` is true."""
    assert last_exit.started_at is not None
    assert last_exit.finished_at is not None
    duration = format_age(last_exit.finished_at - last_exit.started_at)
    reason = f" ({sanitize(last_exit.reason, _MAX_NAME_LENGTH)})" if last_exit.reason else ""
    return (
        f"container {sanitize(container, _MAX_NAME_LENGTH)} of pod "
        f"{sanitize(pod, _MAX_NAME_LENGTH)} is Ready, but seems to be crash-looping: it has "
        f"{format_count(restarts, 'restart')}, and its last run ended after {duration} with "
        f"status {last_exit.exit_code or 0}{reason}"
    )


def format_logs_hint(pod: Pod, container: Container) -> Diagnose:
    """Return the command that shows the log of the container's last run."""
    name = sanitize(container.name, _MAX_NAME_LENGTH)
    pod_name = sanitize(pod.name, _MAX_NAME_LENGTH)
    namespace = sanitize(pod.namespace, _MAX_NAME_LENGTH)
    # The plain log of a container that does not run is already that of its last attempt.
    # The examination spells the command in the same way, so that a card shows it only once.
    previous = "" if container.reason else " --previous"
    return Diagnose(f"kubectl -n {namespace} logs{previous} -c {name} {pod_name}")


def _describe_workloads(loops: Iterable[_Loop]) -> Findings:
    """Return one finding for each workload, about the container that is cleared last."""
    groups: dict[str, list[_Loop]] = {}
    for loop in sorted(loops, key=lambda loop: -loop.remaining):
        groups.setdefault(loop.workload, []).append(loop)
    return tuple(_build_finding(group[0], others=len(group) - 1) for group in groups.values())


def _build_finding(loop: _Loop, others: int) -> Finding:
    """Return the finding about a container, which counts the others of its workload."""
    pod, container = loop.pod, loop.container
    assert container.last_exit is not None
    message = describe_loop(container.name, pod.name, loop.restarts, container.last_exit)
    if others:
        message += f"; the same goes for {format_count(others, 'other container')} of its workload"
    hint = format_logs_hint(pod, container)
    if not loop.remaining:
        return Finding(message, hint=hint, level=Level.WARN)
    return Finding(
        message,
        details=[describe_clearing(loop.remaining)],
        hint=hint,
        identity=[f"{loop.workload} is in a restart loop"],
        may_be_effect=True,
        subjects=[Subject(Kind.RESTARTS, loop.workload)],
    )
