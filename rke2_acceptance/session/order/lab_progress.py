"""Says when a run has moved the lab past phases that have not passed. The lab never goes back."""

from collections.abc import Generator
from contextlib import suppress
from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance.procedures.gates import list_steps
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.session.order.prerequisites import find_unsatisfied
from rke2_acceptance.session.state import RUN

if TYPE_CHECKING:
    from rke2_acceptance.procedures.model.gate import Step
    from rke2_acceptance.session.run_state import RunState

_MOVE: Final = pytest.StashKey["tuple[Step, Step]"]()
"""The phase at which this run found the lab, and the one to which it has moved it."""


@pytest.hookimpl(wrapper=True, specname="rke2_phase_starting")
def pytest_rke2_phase_starting(
    config: pytest.Config, phase: str
) -> Generator[None, list[str], list[str]]:
    """Remember how far the lab has moved."""
    left_phases = yield
    steps = {step.value.lower(): step for step in list_steps()}
    # Checks are no phase. They move the lab no further than phase B, which skips nothing.
    for name in left_phases if phase in steps else ():
        first = config.stash[_MOVE][0] if _MOVE in config.stash else steps[name.lower()]
        config.stash[_MOVE] = (first, steps[phase.lower()])
    return left_phases


@pytest.hookimpl(tryfirst=True)
def pytest_sessionfinish(session: pytest.Session) -> None:
    """Add the note before the reports are written."""
    stash = session.config.stash
    if _MOVE in stash and RUN in stash:
        with suppress(LedgerError):
            stash[RUN].add_note(describe_jump(stash[RUN], *stash[_MOVE]))


def describe_jump(run: RunState, first: Step, last: Step) -> str:
    """Return a note if a gate between these phases has not passed, or else an empty string."""
    keys = [
        task.key
        for task in run.graph.tasks
        if first.position < task.gate.phase.position < last.position
        and not (task.gate.drill or task.gate.is_declared)
    ]
    # A restore invalidates earlier passes, but their phases were not skipped.
    verdicts = {key: record.verdict for key, record in run.ledger.read().latest_records.items()}
    if not find_unsatisfied(keys, verdicts):
        return ""
    return (
        f"this run has moved the lab from phase {first.value} to phase {last.value}, and it never "
        "goes back; to start again, use another --reports=DIR"
    )
