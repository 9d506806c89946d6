"""Follows a whole roll and decides the gates of each node, and paces it with `--authorize`."""

import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import partial
from typing import Any, Final

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.deadline import Deadline
from rke2_acceptance.cluster.queries.findings import Finding, Findings, Hint, format_findings
from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError, Verdict
from rke2_acceptance.common.messages.text import format_first_names, format_times, sanitize
from rke2_acceptance.drills.availability.continuous import ContinuousSampler
from rke2_acceptance.operations.roll_checks import snapshots
from rke2_acceptance.operations.roll_checks.watch import (
    PollingClient,
    ProgressTracker,
    ServerMonitor,
    assume_passed,
    list_remaining,
    query_changing_nodes,
)
from rke2_acceptance.procedures.rolls import rules
from rke2_acceptance.procedures.rolls.events import EventType
from rke2_acceptance.procedures.rolls.state import NodeStatus
from rke2_acceptance.procedures.rolls.store import RollStore
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.session.rolls import procedure, steps
from rke2_acceptance.session.rolls.pacer import Pacer, plan_pacing
from rke2_acceptance.session.rolls.runner import StepCancelledError
from rke2_acceptance.session.rolls.waits import WaitDisplay
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.drills.plan import PlanningClient
lazy from rke2_acceptance.operations.roll_checks.context import RollContext
lazy from rke2_acceptance.procedures.rolls.state import Roll
lazy from rke2_acceptance.records.applylog.record import GateRecord
lazy from rke2_acceptance.session.rolls.runner import RollRunner

_ORDER_TITLE: Final = "Servers went one at a time, and before any agent"
_MAX_LISTED_NODES: Final = 5
_CLUSTER_GATES: Final = ("next.addons", "next.workloads", "next.volumes", "next.health")
"""The gates that find what a node's change has done to the rest of the cluster."""


def run_watch(runner: RollRunner) -> bool:
    """Follow the open roll to its end, and return whether it was completed without a failure."""
    watch = Watch(runner)
    with ExitStack() as stack:
        stack.callback(watch.sampler.stop)
        stack.callback(watch.servers.stop)
        try:
            return watch.follow()
        except (CheckFailedError, InconclusiveError) as error:
            runner.report_error("watch.state", "The roll is open and can be observed", error)
            return False


def plan_watch(cluster: Cluster, client: PlanningClient, roll: Roll, *, authorized: bool) -> None:
    """Add to the plan what `watch` does besides running the steps of the roll."""
    client.add_note(
        f"every {cluster.limits.roll_poll:g} s: read the state of the roll, look for changed "
        "nodes, and connect to the ports of each server; all the time: sample the API's /readyz"
    )
    if authorized:
        plan_pacing(cluster, client, roll)
    else:
        client.add_note(f"before a node passes: also run {', '.join(_CLUSTER_GATES)}")


def _describe_progress(roll: Roll) -> str:
    """Return how many nodes have passed, and which are being changed."""
    text = f"{len(roll.list_nodes(NodeStatus.PASSED))} of {len(roll.nodes)} nodes have passed"
    changing = format_first_names(rules.list_nodes_in_transition(roll), _MAX_LISTED_NODES)
    return f"{text}, and the roll waits for {changing}" if changing else text


class Watch:
    """One run of `watch`. It keeps no state that a later run would need."""

    def __init__(self, runner: RollRunner) -> None:
        run = runner.run
        self._runner, self._roll_id, self.limits = runner, runner.roll.id, run.cluster.limits
        self._client = PollingClient(run.client)
        # A second store, because reading through the runner's would change what a step decides on.
        self._store = RollStore(run.cluster, self._client)
        self._tracker = ProgressTracker()
        self._next_poll = Deadline(0)
        self._is_violation_recorded = False
        self._retried: set[str] = set()
        self._baseline: dict[str, Any] = {}
        self.servers = ServerMonitor(run.cluster, run.client.bastion)
        self.sampler = ContinuousSampler(
            run.client, partial(run.write_log, LineKind.SAMPLE, gate="watch")
        )

    def follow(self) -> bool:
        """Decide node after node and then `after`, and return whether all of that passed."""
        runner = self._runner
        pacer = Pacer(runner, self._poll) if runner.run.drills.authorized_by else None
        if pacer and not pacer.start():
            return False
        if not pacer:
            self._baseline.update(runner.state.store.read_baseline(runner.roll))
        self.servers.start()
        while (roll := self._read_roll()).is_open:
            self._poll(roll)
            if self._list_violations():
                return self._check_order()
            if (name := rules.find_next_node(roll)) is None:
                self._wait_for_snapshot()
                # Another run may have checked a node again, which does not end the wait.
                if self._read_roll().events != roll.events:
                    continue
                if (is_complete := self._finish()) or not self._prepare_retry("after"):
                    return is_complete
                continue
            if pacer:
                runner.on_wait = partial(self._poll_during_step, None, pacer)
                has_passed = pacer.upgrade_batch(frozenset(self._tracker.at_target))
            else:
                has_passed = self._follow_next_node()
            if not has_passed and not self._prepare_retry(name):
                # A broken rule is often the reason why the node failed.
                return bool(self._list_violations()) and self._check_order()
        return self._check_order()

    def _prepare_retry(self, subject: str) -> bool:
        """Return whether to repeat a step that was only inconclusive, and forget its verdicts.

        The way in may reboot during a gate that does not wait. Each subject is repeated only once.
        """
        runner = self._runner
        problems = [record for record in runner.run.records if record.verdict is not Verdict.PASS]
        if (
            {record.verdict for record in problems} - {Verdict.BLOCKED} != {Verdict.UNKNOWN}
            or runner.roll.list_nodes(NodeStatus.FAILED)
            or subject in self._retried
        ):
            return False
        self._retried.add(subject)
        runner.run.add_note(f"{problems[0].key} was inconclusive, so its step is repeated once")
        runner.screen.flush_rows()
        for record in problems:
            runner.forget(record.gate, record.node)
        return True

    def _follow_next_node(self) -> bool:
        """Wait until a node has been changed, run its gates, and return whether to go on."""
        runner, roll = self._runner, self._runner.roll
        expected = rules.find_next_node(roll)
        assert expected is not None

        def find_node() -> str | None:
            return self._tracker.find_node_to_check(self._create_context(roll))

        if not self._wait_for(find_node, f"{expected} or another node is changed"):
            waited = f"no node has been changed for {self.limits.roll_idle:g} s (roll_idle)"
            runner.run.add_note(f"{waited}, so {expected} is checked as it is")
        if self._list_violations() or self._read_roll().events != roll.events:
            return True
        name = find_node() or expected
        runner.on_wait = partial(self._poll_during_step, name)
        result = steps.run_node(runner, name, self._check_cluster)
        return bool(result) or result.outcome is steps.Outcome.CANCELLED

    def _check_cluster(self, node_context: RollContext) -> list[GateRecord]:
        """Run the cluster's gates for a node that has recovered, and return their failures.

        Whoever performs the roll may never call `next`, and may go on as soon as the node passes.
        """
        runner = self._runner
        roll = node_context.state
        name = node_context.node.name
        context = runner.create_context(assume_passed(roll, name), name)
        context = replace(context, baseline=self._baseline, saved=node_context.saved)

        def excuse_changing_nodes() -> None:
            with suppress(InconclusiveError):
                changing = run_query(self._client, query_changing_nodes(self._create_context(roll)))
                context.state.nodes = assume_passed(roll, name, changing).nodes

        def on_wait() -> None:
            self._poll_during_step(name)
            excuse_changing_nodes()

        excuse_changing_nodes()
        runner.on_wait = on_wait
        expanded = procedure.next_node.expand(roll, runner.run.cluster, context.node)
        return runner.run_gates(expanded.select(_CLUSTER_GATES), context)

    def _wait_for_snapshot(self) -> None:
        """Wait until the snapshot that `after` needs exists, or until the roll moves on."""
        runner, roll, is_announced = self._runner, self._runner.roll, False

        def has_snapshot() -> bool:
            nonlocal is_announced
            findings = self._create_context(roll).evaluate(snapshots.check_snapshot_after)
            if findings and not is_announced:
                is_announced, finding = True, Finding(findings[0])
                runner.run.add_note(f"every node has passed, but {finding}")
                runner.screen.flush_rows()
            return not findings

        cluster = runner.run.cluster
        if cluster.has(Part.ETCD) and snapshots.changes_a_server(roll, cluster):
            self._wait_for(has_snapshot, "a new snapshot exists")

    def _finish(self) -> bool:
        """Run `after` unless someone else has, and return whether the roll is complete."""
        runner = self._runner
        if not self._check_order():
            return False
        runner.on_wait = partial(self._poll_during_step, None)
        if not self._read_roll().is_open:
            return True
        result = steps.run_after(runner)
        if result.outcome is steps.Outcome.CANCELLED:
            return not self._read_roll().is_open
        return bool(result)

    def _wait_for(self, condition: Callable[[], object], description: str) -> bool:
        """Poll until the condition holds or the roll moves on, and return False on a timeout."""
        runner, deadline = self._runner, Deadline(self.limits.roll_idle)
        runner.screen.flush_rows()
        with WaitDisplay(runner.run, description) as display:
            while not deadline.expired:
                runner.require_running()
                try:
                    if condition():
                        return True
                    display.set_observation(_describe_progress(runner.roll))
                except InconclusiveError as error:
                    display.set_observation(error)
                display.show(deadline.elapsed, deadline.timeout)
                time.sleep(self.limits.roll_poll)
                roll = self._peek()
                self._poll(roll or runner.roll)
                if self._list_violations() or (roll and roll.events != runner.roll.events):
                    return True
            return False

    def _poll_during_step(self, name: str | None, pacer: Pacer | None = None) -> None:
        """Keep observing while a gate waits, and end the step if it has become pointless."""
        if not self._next_poll.expired:
            return
        roll = self._peek()
        self._poll(roll or self._runner.roll, is_in_step=True)
        if roll and (roll.id != self._roll_id or not roll.is_open):
            raise StepCancelledError("the roll was closed")
        if roll and name in roll.skipped:
            raise StepCancelledError(f"another run has skipped {name}")
        if roll and name and roll.nodes[name].status is NodeStatus.PASSED:
            raise StepCancelledError(f"{name} has passed in another run")
        if pacer:
            pacer.observe_batch()

    def _poll(self, roll: Roll, *, is_in_step: bool = False) -> None:
        """Look at the nodes once, and stop the roll at once if a rule has been broken."""
        self.sampler.start()
        self.servers.skipped = frozenset(roll.skipped)
        servers = {node.name for node in self._runner.run.cluster.control_planes}
        # During a step only the order matters, which cannot go wrong once the servers have passed.
        if not is_in_step or servers.intersection(list_remaining(roll)):
            # Without a view nothing is learned, and the sampler logs that time as not observed.
            with suppress(InconclusiveError):
                self._tracker.observe(self._create_context(roll))
        if (violations := self._list_violations()) and not self._is_violation_recorded:
            with suppress(CheckFailedError, InconclusiveError):
                self._record_violations(violations)
        self._next_poll = Deadline(self.limits.roll_poll)

    def _list_violations(self) -> Findings:
        """Return a finding for each rule that this run has seen broken."""
        before = self._runner.request.format_command(
            rules.format_before_arguments(self._runner.roll)
        )
        hint = Hint(
            f"stop whatever changes the nodes, wait until they are back, and then run: {before}"
        )
        findings = []
        if down := self.servers.overlap:
            details = [sanitize(f"{name}, {down[name]}", 120) for name in sorted(down)]
            observed = f"{len(down)} servers were down at once: {', '.join(sorted(down))}"
            findings.append(Finding(observed, details=details, hint=hint))
        if early := format_first_names(self._tracker.early_agents, _MAX_LISTED_NODES):
            late = format_first_names(self._tracker.late_servers, _MAX_LISTED_NODES)
            observed = f"an agent went before a server: {early} changed before {late}"
            findings.append(Finding(observed, hint=hint))
        return tuple(findings)

    def _record_violations(self, violations: Findings) -> None:
        """Add the event after which no node is released until `before` has passed again."""
        reason = "; ".join(Finding(violation).observed for violation in violations)
        self._runner.record(EventType.VIOLATION, reason=reason, agents=self._tracker.early_agents)
        self._is_violation_recorded = True
        self._runner.run.live.print_notice(f"VIOLATION  {reason}")

    def _check_order(self) -> bool:
        """Give the verdict on the rules that concern the whole roll, and return if it passed."""

        def check() -> None:
            if violations := self._list_violations():
                if not self._is_violation_recorded and self._runner.roll.is_open:
                    with suppress(CheckFailedError, InconclusiveError):
                        self._record_violations(violations)
                raise CheckFailedError(format_findings(violations))
            if not self.servers.rounds:
                raise InconclusiveError("the ports of the servers could never be observed")
            self._runner.run.record_fact(
                "observed",
                f"The servers' ports were probed {format_times(self.servers.rounds)}. Two servers "
                "were never seen down at once, and no agent was seen to change before a server.",
            )

        return self._runner.run_check("watch.order", _ORDER_TITLE, "", check)

    def _read_roll(self) -> Roll:
        """Return the roll, which is open or completed, or raise `CheckFailedError`."""
        roll = self._runner.state.read()
        self._runner.run.client.pop_evidence()
        if roll is None or roll.id != self._roll_id:
            raise CheckFailedError(f"the roll {self._roll_id} is no longer the cluster's roll")
        if (last := roll.events[-1]).type is EventType.ABANDONED:
            reason = sanitize(f"{last.operator}: {last.data.get('reason')}", 300)
            raise CheckFailedError(Finding(f"the roll was abandoned by {reason}"))
        if not roll.nodes.keys() <= {node.name for node in self._runner.run.cluster.nodes}:
            hint = Hint("start `watch` again, with the inventory that has the new node")
            raise CheckFailedError(Finding("another run has added a node to the roll", hint=hint))
        return roll

    def _peek(self) -> Roll | None:
        """Return the cluster's latest roll, or None if it cannot be read right now."""
        with suppress(InconclusiveError):
            return self._store.read()
        return None

    def _create_context(self, roll: Roll) -> RollContext:
        """Return a context for polling, whose requests are not kept as evidence."""
        return replace(self._runner.create_context(roll, None), client=self._client)
