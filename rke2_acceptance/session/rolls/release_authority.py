"""Decides whether `watch --authorize` may still release a node, and logs each release."""

from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from itertools import takewhile

from rke2_acceptance.cluster.queries.findings import Finding, Hint
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.drills.authorization import Authorization
from rke2_acceptance.operations.roll_checks.pacing import require_own_lock
from rke2_acceptance.operations.roll_checks.plans import format_word
from rke2_acceptance.operations.roll_checks.watch import list_remaining
from rke2_acceptance.procedures.rolls import rules
from rke2_acceptance.procedures.rolls.events import EventType
from rke2_acceptance.procedures.rolls.state import RELEASE_LABEL, NodeStatus
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.session.arguments.options import Terminal
from rke2_acceptance.session.changes.drills import count_down
from rke2_acceptance.session.rolls import steps
lazy from rke2_acceptance.session.rolls.runner import RollRunner


class PausedError(CheckFailedError):
    """No node may start for now, although nothing has failed."""


class ReleaseAuthority:
    """The operator's authorization, together with the lock and the flags that can end it."""

    def __init__(self, runner: RollRunner) -> None:
        run = runner.run
        self._runner = runner
        self._run = run
        self._roll_id = runner.roll.id
        self._authorization = Authorization(
            name=run.drills.authorized_by or "",
            scope=frozenset(),
            at=datetime.now(UTC),
            window=run.drills.window,
            cluster=runner.roll.identity or "",
            operator=run.operator,
        )

    def log_release(self, name: str) -> None:
        """Write the authorization for one node to the log, before that node is labelled."""
        scope = frozenset({f"watch.release[{name}]"})
        fields = replace(self._authorization, scope=scope).to_log_fields()
        self._run.write_log(LineKind.AUTHORIZATION, node=name, **fields)
        self._run.send_log_anchor()

    def require_may_release(self) -> None:
        """Raise unless the authorization is valid, no flag is set and this run has the lock."""
        authorization = self._authorization
        if datetime.now(UTC) >= authorization.expires_at:
            observed = (
                f"the authorization by {authorization.name} expired at "
                f"{authorization.expires_at:%H:%M:%S}Z, so releases are paused"
            )
            raise PausedError(Finding(observed, hint=Hint(self.format_watch_command())))
        roll = self._runner.roll
        # `next --resume` lets a reserved node go on, but one that has no label has not begun.
        if not roll.list_nodes(NodeStatus.FAILED) and roll.before_passed_at is None:
            hint = Hint(self._runner.request.format_command(rules.format_before_arguments(roll)))
            observed = "the roll is stopped until `before` passes again"
            raise CheckFailedError(Finding(observed, hint=hint))
        steps.require_no_flags(self._runner, roll)
        require_own_lock(self._run.drills.locks)

    def is_lock_taken(self) -> bool:
        """Return whether another `watch` holds the lock, and may be following the same nodes."""
        locks = self._run.drills.locks
        with suppress(InconclusiveError):
            owner = locks.read_lock_owner()
            return owner.get("roll") == self._roll_id and owner.get("run") != locks.owner["run"]
        return False

    def require_reserved(self, name: str) -> None:
        """Fail unless nothing but this run's reservations has happened since the node's."""
        roll = self._runner.state.read()
        expected = (EventType.RESERVED, self._run.ledger.run)
        events = reversed(roll.events if roll else [])
        latest = takewhile(lambda event: (event.type, event.run) == expected, events)
        if not any(event.node == name for event in latest):
            hint = Hint(self._runner.request.format_command("status"))
            observed = f"the roll was stopped or changed after {name} was reserved"
            raise CheckFailedError(Finding(observed, hint=hint))

    def format_watch_command(self) -> str:
        """Return the command that continues the roll with a new authorization."""
        name = format_word(self._authorization.name)
        return self._runner.request.format_command(f"watch --authorize={name} --window=2h")

    def announce(self) -> None:
        """Show what will be changed and a countdown, if a person watches a real cluster."""
        run = self._run
        roll = self._runner.roll
        authorization = self._authorization
        if run.mode == "real" and Terminal.is_interactive:
            remaining = len(list_remaining(roll))
            run.live.print_notice(
                f"{run.cluster.name} is a real cluster. {authorization.name} authorizes upgrading "
                f"{remaining} nodes to {roll.target} until {authorization.expires_at:%H:%M:%S}Z.\n"
                f"Each gets the label {RELEASE_LABEL} in turn, and the controller restarts it."
            )
            count_down(run.live, run.cluster.name, run.cluster.limits.authorization_countdown)
