"""Recognizes a drill that was refused or interrupted before any change, which erases nothing."""

from itertools import takewhile

from rke2_acceptance.cluster.queries.milestones import (
    ARMING,
    DISARMING,
    HEALTH_BEFORE,
    PREPARATIONS,
    RUNNING_TEST,
)
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError, Verdict
from rke2_acceptance.drills.locks import StopRequestedError
from rke2_acceptance.records.applylog.declarations import DIGEST_FACT
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state.drills import SENDING
from rke2_acceptance.session.outcomes import RunInterruptedError
lazy from rke2_acceptance.session.changes.drills import DrillManager
lazy from rke2_acceptance.session.outcomes import GateAttempt
lazy from rke2_acceptance.session.run_state import RunState


def keeps_earlier_verdict(run: RunState, attempt: GateAttempt) -> bool:
    """Return whether the attempt is a refused drill whose earlier PASS or attestation stands."""
    steps = _find_steps_of_repeated_drill(run, attempt) if attempt.drill_admitted else None
    if steps is None or not _get_sent_titles(steps) <= {*PREPARATIONS, RUNNING_TEST}:
        return False
    return _is_refused_by_suite(run, attempt, was_unhealthy=(HEALTH_BEFORE, "failed") in steps)


def was_cancelled(run: RunState, attempt: GateAttempt, drills: DrillManager) -> bool:
    """Return whether a signal has ended a repeated drill before its fault, and no timer is left.

    A user's drill or an edited test may have sent changes that the log does not show.
    """
    gate = attempt.gate
    if gate.is_user_code or gate.code_digest or len(attempt.errors) != 1:
        return False
    (error,) = attempt.errors.values()
    # A STOP file raises the same error as a signal does at a safe point.
    is_signal = isinstance(error, StopRequestedError) and drills.signal_handler.received_signal
    if not (is_signal or isinstance(error, RunInterruptedError)):
        return False
    if (steps := _find_steps_of_repeated_drill(run, attempt)) is None:
        return False
    sent = _get_sent_titles(steps)
    has_timer = not sent.isdisjoint({ARMING, DISARMING}) and (DISARMING, "done") not in steps
    return sent <= {*PREPARATIONS, ARMING, DISARMING} and not has_timer


def _find_steps_of_repeated_drill(
    run: RunState, attempt: GateAttempt
) -> set[tuple[str, str]] | None:
    """Return the titles and states of a drill's steps, or None if it has no verdict to keep."""
    gate = attempt.gate
    if not gate.drill or gate.phase in run.graph.rules.whole_steps:
        return None
    try:
        log = run.ledger.read()
    except LedgerError as error:
        run.log_error = str(error)
        return None
    if not log.current.has_pass_or_attestation(attempt.key):
        return None
    # A drill with a verdict for each host may already have disrupted another one.
    own_lines = (line for line in reversed(log.lines) if line.run == run.ledger.run)
    lines = takewhile(lambda line: line.kind is not LineKind.GATE, own_lines)
    return {
        (str(line.fields.get("step")), str(line.fields.get("state")))
        for line in lines
        if line.fields.get("gate") == gate.id
    }


def _get_sent_titles(steps: set[tuple[str, str]]) -> set[str]:
    """Return the titles of the steps that may have changed something."""
    return {title for title, state in steps if state == SENDING}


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
