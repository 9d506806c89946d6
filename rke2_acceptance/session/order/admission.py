"""Lets a gate run: its phase is begun, and what it stands on is green, of every node."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import pytest
from pytest_dependency import DependencyItemStatus, DependencyManager

from rke2_acceptance.gates import Phase
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.session.batch import body_of
from rke2_acceptance.session.marks import gate_of
from rke2_acceptance.session.order import adopting, blocked
from rke2_acceptance.session.order.prerequisites import names_needed
from rke2_acceptance.session.outcomes import Attempt, NotRun
from rke2_acceptance.session.output import terminal

if TYPE_CHECKING:
    from rke2_acceptance.session.run import Run

DURING: Final = pytest.StashKey[Phase]()
"""The phase of the drill for which a gate is asked again."""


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
        if not each.outgrown or item.session.shouldstop:
            continue
        test = body_of(each.key)
        again = pytest.Function.from_parent(item.parent, name=test.__name__, callobj=test)
        again.stash[DURING] = gate.phase
        if (each.gate, None, each.key) not in run.selected:
            run.selected.append((each.gate, None, each.key))
        item.session.testscollected += 1
        item.ihook.pytest_runtest_protocol(item=again, nextitem=item)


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
