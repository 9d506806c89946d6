"""`--adopt`: what can be measured is measured, and the rest is stated."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance.gates import GATES, Gate
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.session.marks import gate_of
from rke2_acceptance.session.outcomes import NotRun

if TYPE_CHECKING:
    from rke2_acceptance.applylog.counting.log import Log
    from rke2_acceptance.session.arguments.adoption import Adopted
    from rke2_acceptance.session.run import Run

ADOPTION: Final[pytest.StashKey[dict[str, Adopted]]] = pytest.StashKey()
_INSTEAD: Final = ("authorize", "gate", "markexpr", "ping", "clear_latch", "release_lock")


def select(config: pytest.Config) -> None:
    """Choose the gates of the named phases.

    Raises:
        pytest.UsageError: it is not written so, or stands beside what it cannot be meant with.
    """
    from rke2_acceptance.session.arguments.adoption import parsed

    option = config.option
    if not option.adopt:
        raise pytest.UsageError("--adopt-details needs --adopt")
    if any(getattr(option, each) for each in _INSTEAD):
        raise pytest.UsageError(
            "--adopt chooses its gates itself and authorizes nothing: give it without -m, --gate, "
            "--authorize and other commands"
        )
    phases, config.stash[ADOPTION] = parsed(option.adopt, option.adopt_details)
    option.gate = [g.id for g in GATES if g.phase in phases and (g.adoptable or not g.authorized)]


def leave_the_measured(session: pytest.Session, log: Log) -> None:
    """What held here needs no statement; what only looks, and did not hold, looks again."""
    from rke2_acceptance.applylog.counting.book import measured

    for item in list(session.items):
        gate = gate_of(item)
        if not (gate and gate.adoptable and measured(log.now.records.get(gate.id))):
            continue
        if log.now.records[gate.id].verdict is Verdict.PASS:
            session.items.remove(item)
        elif not gate.authorized:
            del session.config.stash[ADOPTION][gate.id]


def state(run: Run, gate: Gate) -> None:
    """Take the statement for a gate that is not run.

    Raises:
        NotRun: BLOCKED by what this log knows of it; DEFERRED, if it is stated as not done.
    """
    from rke2_acceptance.applylog.counting.book import measured
    from rke2_acceptance.applylog.record import Kind
    from rke2_acceptance.session.arguments.adoption import NOT_DONE

    log, adopted = run.ledger.read(), run.adoption.get(gate.id)
    for known in (*log.undos, log.dated.records.get(gate.id)) if adopted else ():
        if known and measured(known) and not known.verdict.satisfies:
            why = f"{known.key} is {known.verdict} in this log; no statement replaces that"
            raise NotRun(Verdict.BLOCKED, why)
    said = run.statement()
    if adopted and adopted.details["result"] == NOT_DONE:
        why = f"{said.text} (says {said.name}); later phases go on without it"
        run.write(Kind.DEVIATION, gate=gate.id, deviation=why)
        raise NotRun(Verdict.DEFERRED, why)
