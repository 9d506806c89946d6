"""What was done before this log began is stated, not run; `--adopt` measures all the rest."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance.applylog.counting.book import measured
from rke2_acceptance.applylog.record import Kind
from rke2_acceptance.gates import GATES, Gate
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.session.arguments import choice
from rke2_acceptance.session.marks import gate_of
from rke2_acceptance.session.outcomes import NotRun

if TYPE_CHECKING:
    from rke2_acceptance.applylog.counting.log import Log
    from rke2_acceptance.session.arguments.adoption import Adopted
    from rke2_acceptance.session.run import Run

ADOPTION: Final[pytest.StashKey[dict[str, Adopted]]] = pytest.StashKey()
_LEFT_OUT: Final = pytest.StashKey[bool]()


def select(config: pytest.Config) -> None:
    """Choose the gates of the named phases."""
    from rke2_acceptance.session.arguments.adoption import parsed

    option = config.option
    if not option.adopt:
        raise pytest.UsageError("--adopt-details needs --adopt")
    if option.authorize or option.gate or option.markexpr or choice.commands(config):
        raise pytest.UsageError("--adopt runs alone: drop -m, --gate, --authorize and the like")
    phases, config.stash[ADOPTION] = parsed(option.adopt, option.adopt_details)
    option.gate = [g.id for g in GATES if g.phase in phases and (g.adoptable or not g.authorized)]


def leave_the_measured(session: pytest.Session, log: Log) -> None:
    """What held here needs no statement; what only looks, and did not hold, looks again."""
    for item in list(session.items):
        gate = gate_of(item)
        if not (gate and gate.adoptable and measured(log.now.records.get(gate.id))):
            continue
        if log.now.records[gate.id].verdict is Verdict.PASS:
            session.items.remove(item)
        elif not gate.authorized:
            del session.config.stash[ADOPTION][gate.id]


def state(item: pytest.Item, run: Run, gate: Gate) -> None:
    """Take the statement instead of the test, unless the log knows better or it says `not done`."""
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
    vars(item)["fixturenames"] = []
    item.stash[_LEFT_OUT] = True


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    """What is only stated is not done."""
    return pyfuncitem.stash.get(_LEFT_OUT, None)
