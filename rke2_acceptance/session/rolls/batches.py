"""`next` in a roll with batches: it chooses an agent that fits, and waits if there is none."""

import shlex
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from rke2_acceptance.cluster.queries.deadline import Deadline
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Finding, Hint, split_into_findings
from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError, Verdict
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.operations.roll_checks import batch
from rke2_acceptance.procedures.rolls import rules
from rke2_acceptance.procedures.rolls.events import EventType
from rke2_acceptance.procedures.rolls.state import NodeStatus
from rke2_acceptance.procedures.rolls.store import describe_conflict
from rke2_acceptance.session.rolls import steps
from rke2_acceptance.session.rolls.procedure import STATE_TITLE
from rke2_acceptance.session.rolls.runner import StepCancelledError
from rke2_acceptance.session.rolls.waits import WaitDisplay
lazy from rke2_acceptance.procedures.rolls.state import Roll
lazy from rke2_acceptance.session.rolls.runner import RollRunner

_MAX_LISTED: Final = 5


def find_fitting_agent(
    runner: RollRunner, names: Sequence[str]
) -> tuple[str | None, Finding | None]:
    """Return the first of the agents that fits beside the reserved ones, or else why none does.

    This runs no gate and records nothing, so that asking is cheap and is not a failure.
    """
    roll = runner.roll
    if blocking := rules.list_blocking_nodes(roll, names[0], runner.run.cluster):
        return None, _describe_full_batch(runner, blocking)
    if not rules.list_batch_mates(roll, names[0]):
        return names[0], None
    context = runner.create_context(roll, None)
    runner.run.client.clear_cache()
    try:
        placement = run_query(context.client, batch.read_placement(context))
    except InconclusiveError as error:
        return None, split_into_findings(error)[0]
    finally:
        runner.run.client.pop_evidence()
    reasons = []
    for name in names:
        if not (findings := batch.explain_misfit(context, placement, name)):
            return name, None
        reasons.append(Finding(findings[0]))
    return None, reasons[0]


def _describe_full_batch(runner: RollRunner, reserved: Sequence[str]) -> Finding:
    """Return the finding that no further node may be reserved at this stage of the roll."""
    roll = runner.roll
    names = format_first_names(reserved, _MAX_LISTED)
    if rules.get_batch_size(roll, runner.run.cluster) > 1:
        return Finding(f"the batch is full (--parallel={roll.parallel}); reserved: {names}")
    return Finding(f"{names} is reserved, and goes alone")


@dataclass
class BatchReservation:
    """One `next` command, which tries again whenever other runs have changed the roll.

    Attributes:
        name: The node that the command has reserved. It stays None if no node was left.
    """

    runner: RollRunner
    name: str | None = None

    def __post_init__(self) -> None:
        request = self.runner.request
        self._requested = request.node
        self._resume = bool(request.options["resume"])
        self._may_wait = not request.options["no_wait"]
        self._limits = self.runner.run.cluster.limits
        self._first_seen = self.runner.roll
        self._decided_on = self.runner.roll

    def run(self) -> bool:
        """Reserve a node, and return whether the caller may go on."""
        runner = self.runner
        runner.on_wait = self._cancel_if_outdated
        roll_id = runner.roll.id
        deadline = self._start_deadline()
        display = WaitDisplay(runner.run, "the reserved nodes make room", label="next")
        while runner.state.roll and runner.roll.id == roll_id and runner.roll.is_open:
            self._decided_on = runner.roll
            outcome = self._attempt()
            if isinstance(outcome, bool):
                return outcome
            if not self._has_changed():
                if not self._may_wait or deadline.expired:
                    return self._report_deferred(outcome)
                display.set_observation(outcome)
                with display:
                    self._pause(display, deadline)
            if self._has_changed():
                deadline = self._start_deadline()
        return self._report_closed_roll()

    def _report_closed_roll(self) -> bool:
        """Report that another run has closed the roll, and return whether that is a success."""
        runner = self.runner
        roll = runner.state.roll
        is_completed = roll is not None and roll.events[-1].type is EventType.COMPLETED
        if is_completed and not self._requested:
            return steps.report_nothing_left(runner)
        runner.report_error("next.state", STATE_TITLE, CheckFailedError(describe_conflict(roll)))
        return False

    def _start_deadline(self) -> Deadline:
        """Return until when a reserved node may take to be changed and to pass its gates."""
        return Deadline(self._limits.roll_node + self._limits.roll_recovery)

    def _attempt(self) -> bool | Finding:
        """Return whether the caller may go on, or else why it has to try again later."""
        runner = self.runner
        roll = runner.roll
        name = self._requested or rules.find_next_node(roll)
        if name is None:
            return steps.report_nothing_left(runner)
        if self._only_waits_for_reserved_nodes(roll, name):
            candidates = [name] if self._requested else roll.list_nodes(NodeStatus.PENDING)
            if not candidates:
                names = format_first_names(roll.reserved_nodes, _MAX_LISTED)
                return Finding(f"no node is pending, but these have not passed yet: {names}")
            name, obstacle = find_fitting_agent(runner, candidates)
            if name is None:
                assert obstacle is not None
                return obstacle
        elif not self._requested:
            name = next((other for other in roll.nodes if roll.nodes[other].needs_repair), name)
        result = steps.run_next(
            runner, name, resume=self._may_resume(name), may_wait=self._may_wait
        )
        if result.outcome in {steps.Outcome.DEFERRED, steps.Outcome.CANCELLED}:
            return Finding(result.reason or "another run has changed the roll")
        self.name = name if result else None
        return bool(result)

    def _only_waits_for_reserved_nodes(self, roll: Roll, name: str) -> bool:
        """Return whether the command could pass once the reserved nodes have passed.

        Otherwise it is refused at once, as in a roll without batches.
        """
        if not roll.reserved_nodes or name not in roll.nodes:
            return False
        if self._may_resume(name) and roll.nodes[name].status is not NodeStatus.PENDING:
            return roll.nodes[name].status is NodeStatus.FAILED and bool(self._requested)
        if roll.before_passed_at is None or any(node.needs_repair for node in roll.nodes.values()):
            return False
        if not self._requested:
            return True
        unfinished = roll.list_nodes(NodeStatus.PENDING, NodeStatus.RESERVED)
        has_server_left = any(
            node.name in unfinished for node in self.runner.run.cluster.control_planes
        )
        return roll.nodes[name].status is NodeStatus.PENDING and not has_server_left

    def _may_resume(self, name: str) -> bool:
        """Return whether `--resume` applies. It takes no node from a run that has won a race."""
        return self._resume and self.runner.roll.nodes.get(name) == self._first_seen.nodes.get(name)

    def _has_changed(self) -> bool:
        """Return whether the roll, as it was last read, is not that of the latest attempt."""
        current = self.runner.state.roll
        return current is None or current.events != self._decided_on.events

    def _read(self) -> None:
        """Read the roll again. Its host may be unreachable while a node restarts."""
        try:
            self.runner.state.read()
        except InconclusiveError:
            return
        finally:
            self.runner.run.client.drop_repeated_evidence()

    def _pause(self, display: WaitDisplay, deadline: Deadline) -> None:
        """Sleep until the roll changes, or until evicted pods may have started elsewhere."""
        retry = Deadline(min(self._limits.roll_settle, deadline.remaining))
        self.runner.screen.flush_rows()
        while True:
            display.show(deadline.elapsed, deadline.timeout)
            time.sleep(self._limits.roll_poll)
            self.runner.require_running()
            self._read()
            if self._has_changed() or retry.expired:
                return

    def _cancel_if_outdated(self) -> None:
        """End a waiting gate if another run has reserved a node, which it would see going down."""
        self._read()
        current = self.runner.state.roll
        if current and not set(current.reserved_nodes) <= set(self._decided_on.reserved_nodes):
            raise StepCancelledError("another run has reserved a node")

    def _report_deferred(self, obstacle: Finding) -> bool:
        """Report that no node can go yet, which is not a failure of the roll, and return False."""
        runner = self.runner
        reserved = runner.roll.reserved_nodes
        hint = Hint(
            "\n".join(
                f"once {name} has been changed, run: "
                + runner.request.format_command(f"node {shlex.quote(name)}")
                for name in reserved[:_MAX_LISTED]
            )
        )
        finding = obstacle.copy_with(hint=hint, code=FindingCode.DEFERRED)

        def defer() -> None:
            assert runner.run.current is not None
            runner.run.current.skip(Verdict.BLOCKED, finding)

        return runner.run_check("next.state", STATE_TITLE, "", defer, self._requested)
