"""Chooses the gates that are due next, for `status` and for the advice after a run."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.records.applylog.state.gate_status import waits_for_restore

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.procedures.model.procedure import TaskGraph
    from rke2_acceptance.records.applylog.state.gate_status import GateStatus
    from rke2_acceptance.records.applylog.state.log_state import LogState


def list_due_gates(statuses: Sequence[GateStatus], log: LogState) -> list[GateStatus]:
    """Return the open gates of the phase to run next. Those that can wait come only at the end."""
    graph = log.build_graph()
    has_workers = log.current.has_workers
    open_phases = {
        status.gate.phase for status in statuses if not (status.counts_as_done or status.gate.drill)
    }
    # Such a phase checks these gates on the nodes that have joined since they passed.
    repeated_ids = {
        gate_id for phase in open_phases for gate_id in graph.rules.repeated_gates.get(phase, ())
    }
    timely = [
        status
        for status in statuses
        if not waits_for_restore(status, log)
        and not (status.misses_new_nodes and status.gate.id in repeated_ids)
    ]
    due = _list_first_open_gates(graph, timely, has_workers=has_workers)
    return due or _list_first_open_gates(graph, statuses, has_workers=has_workers)


def _list_first_open_gates(
    graph: TaskGraph, statuses: Sequence[GateStatus], *, has_workers: bool
) -> list[GateStatus]:
    """Return the open gates of the first phase that has any that can still be run."""
    rules = graph.rules
    for phase in sorted(
        graph.steps, key=lambda step: not rules.can_block(step, has_workers=has_workers)
    ):
        due = [
            candidate
            for candidate in statuses
            if candidate.gate.phase is phase
            and candidate.gate.id not in graph.optional_gate_ids
            and not (candidate.counts_as_done or candidate.caveat)
            and rules.can_still_run(candidate.gate, has_workers=has_workers)
        ]
        if due:
            return due
    return []
