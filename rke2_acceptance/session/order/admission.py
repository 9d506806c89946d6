"""Lets a gate run: its phase is begun, and what it stands on is green, of every node."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import pytest
from pytest_dependency import DependencyItemStatus, DependencyManager

from rke2_acceptance.gates import REPEATED_IN, Phase
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.session.batch import body_of
from rke2_acceptance.session.marks import gate_of
from rke2_acceptance.session.order import adopting, blocked
from rke2_acceptance.session.order.prerequisites import names_needed
from rke2_acceptance.session.outcomes import Attempt, NotRun
from rke2_acceptance.session.output import terminal

if TYPE_CHECKING:
    from rke2_acceptance.gates import Gate
    from rke2_acceptance.session.run import Run

DURING: Final = pytest.StashKey[Phase]()
"""The later phase as a part of which a gate is repeated."""


def ask_again(item: pytest.Item, run: Run) -> None:
    """Before a drill that would run, ask what it stands on of the nodes that have joined since."""
    gate = gate_of(item)
    if gate is None or not gate.authorized or not run.drilling.means(gate):
        return
    counting = run.counting
    needed = map(counting.standing, names_needed(gate, None, run.cluster))
    if not all(each.holds or each.outgrown for each in needed):
        return
    for each in counting.unsure_below(gate):
        if each.outgrown:
            _repeat(each.gate, item, item, run)


def repeat_after_phase(item: pytest.Item, nextitem: pytest.Item | None, run: Run) -> None:
    """After the last selected gate of a phase, repeat earlier gates on the nodes that joined."""
    gate, next_gate = gate_of(item), nextitem and gate_of(nextitem)
    if gate is None or gate.phase not in REPEATED_IN:
        return
    if next_gate and next_gate.phase is gate.phase:
        return
    if due := run.counting.due_for_repeat(gate.phase):
        # The phase's cached answers can be half an hour old, and its waiting time used up.
        run.asker.forget()
        run.patience.renew()
    for earlier in due:
        _repeat(earlier, item, nextitem, run)


def _repeat(gate: Gate, beside: pytest.Item, nextitem: pytest.Item | None, run: Run) -> None:
    """Run an earlier gate's test as a part of the phase that `beside` belongs to."""
    session, later = beside.session, gate_of(beside)
    if later is None or session.shouldstop or session.shouldfail:
        return
    test = body_of(gate.id)
    repeat = pytest.Function.from_parent(beside.parent, name=test.__name__, callobj=test)
    repeat.stash[DURING] = later.phase
    if (gate, None, gate.id) not in run.selected:
        run.selected.append((gate, None, gate.id))
    session.testscollected += 1
    beside.ihook.pytest_runtest_protocol(item=repeat, nextitem=nextitem)


def admit(item: pytest.Item, run: Run, attempt: Attempt) -> None:
    """Let the gate run, or raise `NotRun`; the first of a phase asks the phase's batch."""
    config, gate = item.config, attempt.gate
    phase = item.stash.get(DURING, gate.phase)
    if run.phase is not phase:
        # A cluster that is adopted has all those phases behind it.
        applied = run.selected[-1][0].phase if config.option.adopt else phase
        config.hook.rke2_phase_starting(config=config, phase=applied.value.lower())
        run.begin_phase(phase)
        config.stash[terminal.SCREEN].notes()
    if gate.authorized:
        run.drilling.forbid_latched()
    recalled = run.recalls(gate)
    if why := blocked.why(run, gate, attempt.node, recalled=recalled):
        raise NotRun(Verdict.BLOCKED, why)
    if recalled:
        adopting.state(item, run, gate)
    elif gate.authorized:
        run.drilling.admit(gate)
        attempt.admitted = True
    # pytest-dependency knows nothing of earlier runs, and must not skip what is admitted.
    manager = DependencyManager.getManager(item, "session")
    for marker in item.iter_markers("dependency"):
        for key in marker.kwargs["depends"]:
            status = manager.results[key] = DependencyItemStatus()
            status.results = dict.fromkeys(status.Phases, "passed")
