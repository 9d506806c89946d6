"""Gives a user's test what a built-in one arranges for itself, such as the lock of a drill."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance.applylog.declarations import DIGEST_FACT
from rke2_acceptance.applylog.escaping import to_single_line
from rke2_acceptance.applylog.redaction.redact import redact
from rke2_acceptance.drills.locks import DrillRefusedError
from rke2_acceptance.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.queries.milestones import LOCKING, RUNNING_TEST, SETTLED
from rke2_acceptance.session.arguments.invocation import uses_suite_fixture
from rke2_acceptance.session.interrupt_hooks import get_run
from rke2_acceptance.session.marks import get_gate_key, get_gate_or_check
from rke2_acceptance.session.own_gates import inspection

if TYPE_CHECKING:
    from rke2_acceptance.session.outcomes import GateAttempt
    from rke2_acceptance.session.run import Run

_UNWRITABLE_LOG_MESSAGE: Final = "the apply log cannot be written, so the drill was not started"
_STARTED_DRILL: Final[pytest.StashKey[GateAttempt]] = pytest.StashKey()


def get_logged_key(item: pytest.Item) -> str:
    """Return the test's key as the log and the latch have it. Its parameters may be secrets."""
    return to_single_line(redact(get_gate_key(item)))


def move_alarmed_hosts_first(items: list[pytest.Item], run: Run) -> None:
    """Let each drill begin with the host on which it did not pass, which blocks its other hosts."""
    if not any(gate.drill and gate.is_user_code for gate, _, _ in run.selected):
        return
    alarms = run.ledger.read().alarms.by_key
    first_positions: dict[str, int] = {}
    for position, item in enumerate(list(items)):
        if gate := get_gate_or_check(item):
            first = first_positions.setdefault(gate.id, position)
            if get_logged_key(item) in alarms:
                items.insert(first, items.pop(position))


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Prepare an admitted test, after pytest has obeyed its skip markers and before its fixtures.

    Raises:
        InconclusiveError: The gate has no body or no attestation, or its drill cannot start.
    """
    run = get_run(item)
    attempt = run.current if run else None
    if run is None or attempt is None:
        return
    gate = attempt.gate
    if gate.is_declared and gate.attested:
        # The test may take `statement` without calling it.
        run.require_statement()
    if not (gate.attested or attempt.attested):
        if gate.code_digest:
            attempt.facts[DIGEST_FACT] = gate.code_digest
        inspection.require_body(item)
    if attempt.drill_admitted and gate.is_user_code:
        if not uses_suite_fixture(item, "drill_context"):
            _start_plain_drill(item, run, attempt)
        elif get_logged_key(item) not in run.ledger.read().alarms.by_key:
            # `run_drill` logs its own steps. It matters here only if it replaces a plain test.
            return
        item.stash[_STARTED_DRILL] = attempt


def _start_plain_drill(item: pytest.Item, run: Run, attempt: GateAttempt) -> None:
    """Take the lock, and raise the alarm in advance, so that it stands however the run ends."""
    log = partial(run.log_step, gate=attempt.gate.id)
    locks = run.drills.locks
    log(LOCKING, state="sending", host=run.cluster.admin_host)
    try:
        locks.lock()
    except DrillRefusedError as refusal:
        attempt.skip(Verdict.BLOCKED, str(refusal))
    if not log(LOCKING, state="done", host=run.cluster.admin_host):
        raise InconclusiveError(_UNWRITABLE_LOG_MESSAGE)
    locks.set_drill_latch(get_logged_key(item), run.ledger.run)
    if not log(RUNNING_TEST, state="sending", host=_get_host(attempt)):
        raise InconclusiveError(_UNWRITABLE_LOG_MESSAGE)
    run.client.pop_evidence()


def finish_drill(item: pytest.Item, run: Run) -> None:
    """Log the end of a plain drill, and end its alarm if it has passed, including its teardown."""
    attempt = item.stash.get(_STARTED_DRILL, None)
    if attempt is None:
        return
    gate = attempt.gate
    # Later gates must not be judged by what was read before the drill.
    run.client.clear_cache()
    passed = {key for key, verdict in run.verdicts.items() if verdict is Verdict.PASS}
    state = "done" if attempt.key in passed else "failed"
    if not run.log_step(RUNNING_TEST, gate=gate.id, state=state, host=_get_host(attempt)):
        return
    if attempt.key in passed:
        _clear_latch(item, run)
    if all(key in passed for other, _, key in run.selected if other.id == gate.id):
        run.log_step(SETTLED, gate=gate.id, state="done")


def _clear_latch(item: pytest.Item, run: Run) -> None:
    """Remove the latch that a drill has set for itself, or add a note that it remains."""
    key = get_logged_key(item)
    locks = run.drills.locks
    try:
        if locks.is_latch_of_drill(key):
            locks.clear_latch()
    except InconclusiveError as error:
        run.add_note(f"{key} passed, but its latch remains; clear it with --clear-latch: {error}")
    finally:
        run.client.pop_evidence()


def _get_host(attempt: GateAttempt) -> str:
    """Return the name of the host on which the test runs, which is empty if it has none."""
    return attempt.node.name if attempt.node else attempt.host or ""
