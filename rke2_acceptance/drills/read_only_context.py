"""The read-only part of a drill's context: querying, waiting and reacting to signals.

Throughout a drill, a check that fails raises `CheckFailedError`. A query that cannot be made, or a
change whose outcome is unknown, raises `InconclusiveError`.
"""

import itertools
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from operator import not_
from typing import Any, Protocol

from rke2_acceptance.cluster.queries.deadline import Deadline
from rke2_acceptance.cluster.queries.findings import check_all, format_findings, require_no_findings
from rke2_acceptance.cluster.queries.polling import poll_until, remember_last_poll
from rke2_acceptance.cluster.queries.results import require_success
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.drills.clocks import ClockExcludingPauses
from rke2_acceptance.drills.disruptive_commands import CommandEffect, list_effects
from rke2_acceptance.drills.health import DisruptionKind, HealthChecks
from rke2_acceptance.drills.locks import DrillRefusedError, StopRequestedError
from rke2_acceptance.drills.node_return import (
    PODS,
    SERVICES,
    NodeState,
    check_nodes_returned,
    describe_unawaited_parts,
)
from rke2_acceptance.drills.units import DrillUnits
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.requests import Client, HostCommand
lazy from rke2_acceptance.drills.authorization import Authorization
lazy from rke2_acceptance.drills.locks import DrillLocks

INTERRUPT_WITHOUT_UNDO = "stop at the next safe point without undoing anything"


class StepLogger(Protocol):
    """A function that writes one `step` line to the apply log."""

    def __call__(self, title: str, /, **fields: Any) -> bool:
        """Log a step or its outcome, and return False if the log cannot be written."""
        ...


@dataclass
class ReadOnlyContext:
    """Everything that one drill needs in order to query the cluster and to report progress.

    Attributes:
        cluster: The cluster as the inventory describes it.
        run: The id of the run, which is part of the names of transient units.
        gate: The id of the gate.
        client: Sends requests to the hosts.
        clear_cache: Discards cached results, so that unreachable hosts are tried again too.
        locks: The lock, the latch and the STOP file on the admin host.
        authorization: The authorization under which the drill runs.
        log: Writes a step to the apply log.
        get_pending_signal: Returns the name of a signal that was received, or None.
        show_progress: Updates the progress line.
        record_deviation: Records how the drill's commands differ from the runbook's.
        add_note: Adds a note that the operator sees at the end of the run.
        checks: The health checks that run before and after the drill.
        show_line: Prints a permanent line on the console without logging it.
        quote_failed_starts: Prints why RKE2 exits on some nodes, given the seconds of the wait.
        record_fact: Adds a named value to the gate's line in the log, and to its report.
        list_hosts_behind: Returns the hosts whose SSH connection passes through the named node.
        list_ssh_addresses: Returns the addresses to which the suite connects, including jump hosts.
        accepted: The reasons of `--accept` by obstacle, or None if this drill can accept none.
        awaited_earlier: By node name, the healthy parts before an earlier attempt at this drill
            from which the cluster did not recover.
        baseline: The parts of each node that must be healthy again after the current fault.
        has_custom_drill: Whether the drill is a `CommandDrill` or a user's own subclass of `Drill`.
        interrupt_message: Describes what Ctrl-C would do at this moment.
    """

    cluster: Cluster
    run: str
    gate: str
    client: Client
    clear_cache: Callable[[], None]
    locks: DrillLocks
    authorization: Authorization
    log: StepLogger
    get_pending_signal: Callable[[], str | None]
    show_progress: Callable[[str], None]
    record_deviation: Callable[[str], None]
    add_note: Callable[[str], None]
    checks: HealthChecks = field(default_factory=HealthChecks)
    show_line: Callable[[str], None] = field(default=lambda _line: None, kw_only=True)
    quote_failed_starts: Callable[[Sequence[Node], float], None] = field(
        default=lambda _nodes, _elapsed: None, kw_only=True
    )
    record_fact: Callable[[str, Any], None] = field(
        default=lambda _name, _value: None, kw_only=True
    )
    list_hosts_behind: Callable[[str], Iterable[str]] = field(
        default=lambda _name: (), kw_only=True
    )
    list_ssh_addresses: Callable[[], Iterable[str]] = field(default=tuple, kw_only=True)
    accepted: Mapping[str, str] | None = field(default=None, kw_only=True)
    awaited_earlier: Mapping[str, frozenset[str]] = field(default_factory=dict, kw_only=True)
    baseline: dict[Node, frozenset[str]] = field(default_factory=dict, init=False)
    has_custom_drill: bool = field(default=False, init=False)
    interrupt_message: str = "stop safely and undo"
    _step_numbers: Iterator[int] = field(default_factory=lambda: itertools.count(1))
    _recovery_deadline: Deadline | None = None

    def measure_baseline(self, nodes: Iterable[Node]) -> None:
        """Record which parts are healthy on every server, and on the agents among these nodes."""
        agents = self._select_agents(nodes)
        placeholder = dict.fromkeys(agents, NodeState())
        read = partial(self.checks.read_states, self.cluster, self.client, agents)
        states = self.or_placeholder(read, placeholder)
        if any(state.unknown_parts for state in states.values()):
            self.clear_cache()
            states = read()
        self.baseline = {}
        for node, state in states.items():
            # A repeat must not pass with a pod that the first attempt has broken.
            earlier = self.awaited_earlier.get(node.name, frozenset())
            self.baseline[node] = state.healthy_parts | earlier.intersection(PODS, state.parts)
            for note in describe_unawaited_parts(node, state, self.baseline[node]):
                self.add_note(f"{self.gate}: {note}")

    def check_services_returned(self) -> Findings:
        """Return findings unless RKE2, the API servers and etcd are as healthy as before."""
        agents = self._select_agents(self.baseline)
        states = self.checks.read_service_states(self.cluster, self.client, agents)
        services = {node: parts.intersection(SERVICES) for node, parts in self.baseline.items()}
        return check_nodes_returned(states, services)

    def check_nodes_returned(self) -> Findings:
        """Return a finding for each node that is less healthy than before the fault."""
        agents = self._select_agents(self.baseline)
        states = self.checks.read_states(self.cluster, self.client, agents)
        return check_nodes_returned(states, self.baseline)

    def _select_agents(self, nodes: Iterable[Node]) -> list[Node]:
        """Return the inventory's agents that are among these nodes."""
        names = {node.name for node in nodes}
        return [agent for agent in self.cluster.workers if agent.name in names]

    def require_only_control_planes(self) -> None:
        """Check that the cluster consists of nothing but its control plane.

        Raises:
            DrillRefusedError: The cluster has more than that. No option overrides this.
            InconclusiveError: The cluster could not be queried.
        """
        if findings := self.evaluate(
            lambda: self.checks.check_only_control_planes(self.cluster, self.client)
        ):
            raise DrillRefusedError(format_findings(findings))

    def require_no_restore_guard(self, *nodes: Node) -> None:
        """Check that no restore would keep RKE2 from starting again on these nodes.

        Raises:
            DrillRefusedError: One of the nodes has the start guard of a restore.
            InconclusiveError: None was found, but a node could not be queried.
        """
        self._refuse_on_findings(self.checks.check_no_restore_guard, nodes)

    def require_may_go_down(self, nodes: Sequence[Node], kind: DisruptionKind) -> None:
        """Check that the nodes may go down in this way, and would return. No recovery asks this.

        Raises:
            DrillRefusedError: An obstacle was measured.
            InconclusiveError: It is unknown whether data or the suite's way in would be lost.
        """
        findings = self.checks.check_disruption(self, nodes, kind)
        # A plan cannot know which results the measurement has left in the cache.
        self.clear_cache()
        if findings:
            reason = ", because its undo would restart RKE2" if kind.is_in_undo else ""
            raise DrillRefusedError(format_findings(findings, f"the drill is refused{reason}"))

    def require_safe_killall(self, node: Node, command: str) -> None:
        """Check that a command does not run an `rke2-killall.sh` that could delete RKE2's data.

        Raises:
            DrillRefusedError: The command runs that script, and the node's script is not safe.
            InconclusiveError: The node could not be queried.
        """
        if CommandEffect.KILLALL in list_effects(command):
            self._refuse_on_findings(self.checks.check_killall, [node])

    def _refuse_on_findings(
        self, check: Callable[[Cluster, Client, Node], Findings], nodes: Iterable[Node]
    ) -> None:
        """Run the check for each node, and raise `DrillRefusedError` if there are findings."""
        checks = [partial(check, self.cluster, self.client, node) for node in nodes]
        if findings := self.evaluate(lambda: check_all(*checks)):
            raise DrillRefusedError(format_findings(findings))

    @property
    def units(self) -> DrillUnits:
        """Return the observer for the systemd units that drills stop or create."""
        return DrillUnits(self.cluster, self.client)

    @contextmanager
    def recovering(self, timeout: float, description: str = "the undo") -> Iterator[None]:
        """Return a context manager for a recovery, during which signals interrupt no wait.

        Args:
            timeout: Seconds that all waits inside the block may take together. A nested block has
                its own timeout.
            description: The name of the recovery in the message about Ctrl-C.
        """
        outer = self._recovery_deadline
        outer_message = self.interrupt_message if outer else INTERRUPT_WITHOUT_UNDO
        clock = ClockExcludingPauses()
        self._recovery_deadline = Deadline(timeout, clock)
        self.interrupt_message = f"stop after {description}, which cannot be interrupted"
        try:
            with clock.ticking():
                yield
        finally:
            self._recovery_deadline = outer
            self.interrupt_message = outer_message

    @property
    def remaining_recovery_time(self) -> float | None:
        """Return the seconds that are left for the recovery, or None outside a recovery."""
        if self._recovery_deadline is None:
            return None
        return self._recovery_deadline.remaining

    def raise_if_interrupted(self) -> None:
        """Raise `StopRequestedError` if a signal was received, except during a recovery."""
        if self._recovery_deadline is None and (signal := self.get_pending_signal()):
            raise StopRequestedError(f"interrupted by {signal} during {self.gate}")

    def or_placeholder[T](self, read: Callable[[], T], placeholder: T) -> T:
        """Return the result of `read`, or the placeholder under `--plan`.

        Args:
            read: Queries the cluster. In a real run, its exceptions propagate.
            placeholder: The value with which the drill continues when nothing is contacted.
        """
        del placeholder
        return read()

    def read_stdout(self, request: HostCommand, placeholder: str = "") -> str:
        """Run a command, bypassing the cache, and return its standard output.

        Args:
            request: The command, which must not change anything.
            placeholder: The value to return under `--plan`.

        Raises:
            InconclusiveError: The command could not be run or did not exit 0.
        """
        results = self.client.refresh([request])
        return self.or_placeholder(lambda: require_success(results[request]).text, placeholder)

    def evaluate(self, check: Callable[[], Findings]) -> Findings:
        """Run the check once and return its findings. Under `--plan` there are none.

        Raises:
            InconclusiveError: The check was inconclusive.
        """
        return self.or_placeholder(check, ())

    def require(self, *checks: Callable[[], Findings], failure_message: str = "") -> None:
        """Run each check once, and raise if any of them has findings.

        Args:
            checks: Functions that return findings.
            failure_message: The consequence of a failure, which is shown before the findings.

        Raises:
            CheckFailedError: A check has findings.
            InconclusiveError: There are no findings, but a check was inconclusive.
        """
        require_no_findings(self.evaluate(lambda: check_all(*checks)), failure_message)

    def retry_once[T](self, read: Callable[[], T]) -> T:
        """Return the result of `read`, retrying once if it is inconclusive.

        The second attempt reconnects to a host that was unreachable.

        Raises:
            InconclusiveError: The second attempt was inconclusive too.
        """
        try:
            return read()
        except InconclusiveError:
            self.clear_cache()
            return read()

    def reverify_if_stale(
        self,
        description: str,
        verify: Callable[[], None],
        *,
        last_verified: float | None,
        max_age: float,
    ) -> None:
        """Verify a precondition again if it was not verified recently, and log the result.

        Args:
            description: The name of the precondition in the log.
            verify: Raises if the precondition is not met.
            last_verified: The `time.monotonic()` of the last verification, or None if there was
                none.
            max_age: Seconds for which a verification stays valid.

        Raises:
            AssertionError: The precondition is not met.
            InconclusiveError: It could not be verified in two attempts.
        """
        title, reason = f"prove {description} again", "this run has not verified it"
        if last_verified is not None:
            if (age := time.monotonic() - last_verified) <= max_age:
                return
            reason = f"verified {age:.0f} s ago, but the limit is {max_age:g} s"
        try:
            self.retry_once(verify)
        except (AssertionError, InconclusiveError) as error:
            self.log(title, state="failed", why=f"{reason}; {error}")
            raise
        self.log(title, state="done", why=reason)

    def wait_until_passes(
        self,
        check: Callable[[], Findings],
        description: str,
        *,
        within: float,
        starting: Iterable[Node] = (),
    ) -> None:
        """Poll a check with fresh queries until it has no findings.

        Args:
            check: Returns findings. Those of the last attempt are reported at the timeout.
            description: The condition, worded to follow "waiting until".
            within: The timeout in seconds. In a recovery, the remaining recovery time limits it.
            starting: The nodes whose RKE2 is awaited. If it exits there, its fatal line is quoted.

        Raises:
            CheckFailedError: The check still has findings at the timeout.
            InconclusiveError: The last attempt was inconclusive.
            StopRequestedError: A signal was received outside a recovery.
        """
        nodes = tuple(starting)

        def on_wait(condition: str, elapsed: float, limit: float) -> None:
            self.raise_if_interrupted()
            if nodes:
                self.quote_failed_starts(nodes, elapsed)
            self.show_progress(
                f"{self.gate}: waiting until {condition}: {elapsed:.0f} s of {limit:.0f} s"
            )

        poll = remember_last_poll(check, tuple)

        def observe() -> str:
            self.clear_cache()
            return format_findings(poll())

        recovery = self._recovery_deadline
        if recovery is not None:
            within = min(within, recovery.remaining)
        interval = self.cluster.limits.vip_poll
        poll_until(
            observe,
            not_,
            within=within,
            every=interval,
            description=description,
            on_wait=on_wait,
            clock=recovery.now if recovery else time.monotonic,
        )

    def wait_and_report(
        self,
        check: Callable[[], Findings],
        description: str,
        *,
        within: float,
        starting: Iterable[Node] = (),
    ) -> None:
        """Wait as `wait_until_passes` does, and then print `description` on the console.

        Use this when no other line shows that the condition was met.
        """
        self.wait_until_passes(check, description, within=within, starting=starting)
        self.show_line(description)

    def pause(self, seconds: float, description: str) -> None:
        """Sleep while the availability sampler keeps running.

        Args:
            seconds: How long to sleep.
            description: The reason, for the progress line.

        Raises:
            StopRequestedError: A signal was received outside a recovery.
        """
        deadline = time.monotonic() + seconds
        while (remaining := deadline - time.monotonic()) > 0:
            self.raise_if_interrupted()
            self.show_progress(f"{self.gate}: {description}: {remaining:.0f} s left")
            time.sleep(min(remaining, 0.2))

    def require_throughout(
        self, check: Callable[[], Findings], description: str, *, seconds: float
    ) -> None:
        """Let time pass as `pause` does, and repeat a check during it and at its end.

        Raises:
            CheckFailedError: The check had findings.
            InconclusiveError: The check was inconclusive twice in a row.
            StopRequestedError: A signal was received outside a recovery.
        """
        deadline = time.monotonic() + seconds
        while (remaining := deadline - time.monotonic()) > 0:
            self.show_progress(f"{self.gate}: {description}: {remaining:.0f} s left")
            time.sleep(min(remaining, self.cluster.limits.vip_poll))
            self.raise_if_interrupted()
            self.require(lambda: self.retry_once(check))

    @contextmanager
    def undo_on_error(
        self, undo: Callable[[BaseException | None], None], when: str
    ) -> Iterator[None]:
        """Return a context manager that calls `undo` if its block raises, and then re-raises.

        Args:
            undo: Reverts the block's changes. It receives the exception, or None under `--plan`.
            when: The condition under which the undo runs, as `--plan` shows it.
        """
        del when
        try:
            yield
        except BaseException as failure:
            undo(failure)
            raise
