"""Admits a gate once its phase has started and its prerequisites have passed on every node."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import pytest
from pytest_dependency import DependencyItemStatus, DependencyManager

from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.procedure.gate import Step
from rke2_acceptance.session.checks.with_suite import import_gate_test
from rke2_acceptance.session.marks import ADMIT, explain_unplannable, get_gate
from rke2_acceptance.session.order import adopting, blocked
from rke2_acceptance.session.outcomes import GateAttempt, NotRunError
from rke2_acceptance.session.output import terminal

if TYPE_CHECKING:
    from rke2_acceptance.gates import Gate
    from rke2_acceptance.session.run import Run

REPEAT_PHASE: Final = pytest.StashKey[Step]()
"""The later phase during which a gate is repeated."""


def repeat_before_drill(item: pytest.Item, run: Run) -> None:
    """Repeat a drill's prerequisites if nodes have joined since they passed.

    Nothing is repeated for a drill that is unauthorized or blocked for another reason.
    """
    gate = get_gate(item)
    if gate is None or not gate.needs_authorization or not run.drills.is_in_scope(gate):
        return
    statuses = run.gate_statuses
    prerequisites = map(statuses.get_status, run.graph.list_prerequisite_keys(gate))
    if not all(status.is_satisfied or status.misses_new_nodes for status in prerequisites):
        return
    for status in statuses.list_coverage_gaps(gate):
        if status.misses_new_nodes:
            _repeat_gate(status.gate, item, item, run)


def repeat_after_phase(item: pytest.Item, nextitem: pytest.Item | None, run: Run) -> None:
    """After the last selected gate of a phase, repeat earlier gates on the nodes that joined."""
    gate, next_gate = get_gate(item), nextitem and get_gate(nextitem)
    if gate is None or gate.phase not in run.graph.rules.repeated_gates:
        return
    if next_gate and next_gate.phase is gate.phase:
        return
    if due := run.gate_statuses.list_gates_to_repeat(gate.phase):
        # The phase's cached results can be half an hour old, and its waiting time used up.
        run.client.clear_cache()
        run.timeouts.reset()
    for earlier in due:
        _repeat_gate(earlier, item, nextitem, run)


def _repeat_gate(
    gate: Gate, current_item: pytest.Item, nextitem: pytest.Item | None, run: Run
) -> None:
    """Run an earlier gate's test as a part of the phase that `current_item` belongs to."""
    session, later = current_item.session, get_gate(current_item)
    if later is None or session.shouldstop or session.shouldfail:
        return
    test = import_gate_test(session.config, gate.id)
    repeat = pytest.Function.from_parent(current_item.parent, name=test.__name__, callobj=test)
    repeat.stash[REPEAT_PHASE] = later.phase
    if (gate, None, gate.id) not in run.selected:
        run.selected.append((gate, None, gate.id))
    session.testscollected += 1
    current_item.ihook.pytest_runtest_protocol(item=repeat, nextitem=nextitem)


def admit_gate(item: pytest.Item, run: Run, attempt: GateAttempt) -> None:
    """Allow the gate to run, or raise `NotRunError`. A phase's first gate sends its batch."""
    if ADMIT in item.stash:
        item.stash[ADMIT]()
        return
    config, gate = item.config, attempt.gate
    phase = item.stash.get(REPEAT_PHASE, gate.phase)
    if run.phase is not phase:
        # On an adopted cluster, all selected phases have already been applied.
        applied = run.selected[-1][0].phase if config.option.adopt else phase
        config.hook.rke2_phase_starting(config=config, phase=applied.value.lower())
        run.begin_phase(phase)
        config.stash[terminal.SCREEN].print_new_notes()
    if gate.needs_authorization:
        run.drills.require_no_latch()
    attest_only = run.is_attested_instead_of_run(gate)
    if reason := blocked.find_blocking_reason(run, gate, attempt.node, attest_only=attest_only):
        raise NotRunError(Verdict.BLOCKED, reason)
    if attest_only:
        adopting.attest_instead_of_running(item, run, gate)
    elif gate.needs_authorization:
        if run.drills.is_in_scope(gate) and (reason := explain_unplannable(item)):
            raise NotRunError(Verdict.UNAUTHORIZED, reason)
        run.drills.require_authorized(gate)
        attempt.drill_admitted = True
    # pytest-dependency knows nothing of earlier runs, and must not skip an admitted gate.
    manager = DependencyManager.getManager(item, "session")
    for marker in item.iter_markers("dependency"):
        for key in marker.kwargs["depends"]:
            status = manager.results[key] = DependencyItemStatus()
            status.results = dict.fromkeys(status.Phases, "passed")
