"""What was done before this log began is stated, not run; `--adopt` measures all the rest."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance.applylog.record import LineKind
from rke2_acceptance.applylog.state.valid_records import was_measured
from rke2_acceptance.gates import GATES, Gate
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.session.arguments import invocation
from rke2_acceptance.session.marks import get_gate
from rke2_acceptance.session.outcomes import NotRunError

if TYPE_CHECKING:
    from rke2_acceptance.applylog.state.log_state import LogState
    from rke2_acceptance.session.arguments.adoption import AdoptedGate
    from rke2_acceptance.session.run import Run

ADOPTION: Final[pytest.StashKey[dict[str, AdoptedGate]]] = pytest.StashKey()
_SKIP_TEST_BODY: Final = pytest.StashKey[bool]()


def select_adopted_gates(config: pytest.Config) -> None:
    """Choose the gates of the named phases."""
    from rke2_acceptance.session.arguments.adoption import parse_adopt_options

    option = config.option
    if not option.adopt:
        raise pytest.UsageError("--adopt-details needs --adopt")
    if (
        option.authorize
        or option.gate
        or option.markexpr
        or invocation.list_command_options(config)
    ):
        raise pytest.UsageError("--adopt runs alone: drop -m, --gate, --authorize and the like")
    phases, config.stash[ADOPTION] = parse_adopt_options(option.adopt, option.adopt_details)
    option.gate = [
        g.id for g in GATES if g.phase in phases and (g.adoptable or not g.needs_authorization)
    ]


def exclude_measured_gates(session: pytest.Session, log: LogState) -> None:
    """What held here needs no statement; what only looks, and did not hold, looks again."""
    for item in list(session.items):
        gate = get_gate(item)
        if not (gate and gate.adoptable and was_measured(log.current.records.get(gate.id))):
            continue
        if log.current.records[gate.id].verdict is Verdict.PASS:
            session.items.remove(item)
        elif not gate.needs_authorization:
            del session.config.stash[ADOPTION][gate.id]


def attest_instead_of_running(item: pytest.Item, run: Run, gate: Gate) -> None:
    """Take the statement instead of the test, unless the log knows better or it says `not done`."""
    from rke2_acceptance.session.arguments.adoption import NOT_DONE

    log, adopted = run.ledger.read(), run.adoption.get(gate.id)
    for known in (*log.open_undos, log.historical.records.get(gate.id)) if adopted else ():
        if known and was_measured(known) and not known.verdict.satisfies_dependents:
            why = f"{known.key} is {known.verdict} in this log; no statement replaces that"
            raise NotRunError(Verdict.BLOCKED, why)
    said = run.require_statement()
    if adopted and adopted.details["result"] == NOT_DONE:
        why = f"{said.text} (says {said.name}); later phases go on without it"
        run.write_log(LineKind.DEVIATION, gate=gate.id, deviation=why)
        raise NotRunError(Verdict.DEFERRED, why)
    vars(item)["fixturenames"] = []
    item.stash[_SKIP_TEST_BODY] = True


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    """What is only stated is not done."""
    return pyfuncitem.stash.get(_SKIP_TEST_BODY, None)
