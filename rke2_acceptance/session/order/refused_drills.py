"""Recognizes a drill that the suite has refused before any change, so that it erases nothing."""

from __future__ import annotations

from itertools import takewhile
from typing import TYPE_CHECKING

from rke2_acceptance.cluster.queries.milestones import HEALTH_BEFORE, LOCKING, RUNNING_TEST
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError, Verdict
from rke2_acceptance.drills.locks import StopRequestedError
from rke2_acceptance.records.applylog.declarations import DIGEST_FACT
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state.drills import SENDING

if TYPE_CHECKING:
    from rke2_acceptance.session.outcomes import GateAttempt
    from rke2_acceptance.session.run_state import RunState


def keeps_earlier_verdict(run: RunState, attempt: GateAttempt) -> bool:
    """Return whether the attempt is a refused drill whose earlier PASS or attestation stands."""
    gate = attempt.gate
    if not (gate.drill and attempt.drill_admitted) or gate.phase in run.graph.rules.whole_steps:
        return False
    try:
        log = run.ledger.read()
    except LedgerError as error:
        run.log_error = str(error)
        return False
    if not log.current.has_pass_or_attestation(attempt.key):
        return False
    # A drill with a verdict for each host may already have disrupted another one.
    own_lines = (line for line in reversed(log.lines) if line.run == run.ledger.run)
    lines = takewhile(lambda line: line.kind is not LineKind.GATE, own_lines)
    steps = {
        (str(line.fields.get("step")), str(line.fields.get("state")))
        for line in lines
        if line.fields.get("gate") == gate.id
    }
    if any(state == SENDING and title not in {LOCKING, RUNNING_TEST} for title, state in steps):
        return False
    return _is_refused_by_suite(run, attempt, was_unhealthy=(HEALTH_BEFORE, "failed") in steps)


def _is_refused_by_suite(run: RunState, attempt: GateAttempt, *, was_unhealthy: bool) -> bool:
    """Return whether a check of the suite has ended the drill, and not a person or their code."""
    error = attempt.errors.get("call")
    if attempt.interrupted or isinstance(error, StopRequestedError) or len(attempt.errors) > 1:
        return False
    is_from_check = isinstance(error, CheckFailedError | InconclusiveError)
    if not attempt.gate.is_user_code:
        # An edited test may have sent changes that the log does not show.
        return is_from_check and DIGEST_FACT not in attempt.facts
    if run.drill_activity is None or run.drill_activity.may_have_left_changes:
        return False
    if attempt.not_run:
        return attempt.not_run.verdict is Verdict.BLOCKED
    return is_from_check and was_unhealthy
