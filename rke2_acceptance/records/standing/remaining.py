"""Puts the steps and the phases that remain in order, beginning with the standing's next step."""

from dataclasses import replace

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.model.gate import Gate, Step
from rke2_acceptance.records.applylog.state.gate_status import list_gate_statuses
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.standing.advice import (
    Advice,
    advise_on_run,
    find_step_to_adopt,
    list_open_problems,
)
from rke2_acceptance.records.standing.commands import make_command_formatter
from rke2_acceptance.records.standing.decision import Standing
from rke2_acceptance.records.standing.drill_advice import needs_escalation
from rke2_acceptance.records.standing.due_gates import list_due_runs


def list_remaining_steps(standing: Standing, log: LogState) -> list[Advice]:
    """Return the next step and all that follow it.

    Nothing follows an adoption, an undo or a failed drill, because their outcome decides what does.
    Nothing follows while the cluster is unidentified, because what is due depends on what is found.
    """
    first = standing.next_step
    statuses = standing.statuses
    if first is None:
        return []
    if log.current.unidentified_line:
        return [first]
    graph = log.build_graph()
    if not first.gate_ids or any(
        needs_escalation(graph.get_gate(record.gate), record, log)
        for record in list_open_problems(statuses, log)
    ):
        return [first]
    steps = [first]
    format_command = make_command_formatter(log, for_gates=True)
    for run in list_due_runs(statuses, log):
        rest = [status for status in run.statuses if status.gate.id not in first.gate_ids]
        step = advise_on_run(run, log, format_command)
        # The command that repeats one failed gate may select its whole phase.
        if not rest or step.step == first.step:
            continue
        if len(rest) < len(run.statuses):
            step = advise_on_run(replace(run, statuses=rest), log, format_command)
        steps.append(step)
    return steps


def list_steps_instead_of_drill(log: LogState) -> list[str]:
    """Return what to run in place of a drill that is too late, and which other drills are due."""
    format_command = make_command_formatter(log)
    statuses = list_gate_statuses(log)
    done_ids = {status.gate.id for status in statuses if status.counts_as_done}
    steps = log.rules.list_alternatives(format_command, done_ids)
    runs = [] if find_step_to_adopt(log) else list_due_runs(statuses, log)
    due = (status.gate for run in runs for status in run.statuses)
    if drill_ids := list(dict.fromkeys(gate.id for gate in due if gate.drill)):
        first = advise_on_run(runs[0], log, format_command)
        summary = f"these drills are still due: {', '.join(drill_ids)}"
        if first.step in steps:
            return [summary, *steps]
        steps += (f"{summary}. The next step is:", *first.preparation, *first.instructions)
        steps.append(first.step)
    return steps


def order_open_phases(
    open_ids: dict[Step, list[str]], standing: Standing, log: LogState
) -> dict[Step, list[str]]:
    """Return the open gates of each phase, with the phases in the order in which to run them."""
    statuses = standing.statuses
    by_phase: dict[Step, list[str]] = {}
    for run in list_due_runs(statuses, log):
        # A drill that is done may be repeated as proof for another phase, which is the open one.
        if not all(status.gate.drill and status.counts_as_done for status in run.statuses):
            by_phase.setdefault(run.phase, [status.gate.id for status in run.statuses])
    phases = list(by_phase)
    # No command is advised for these phases. Each keeps its place in the runbook, unless the
    # command of a later phase repeats its open gates.
    for phase in (phase for phase in open_ids if phase not in by_phase):
        repeating = (
            other
            for other in by_phase
            if set(open_ids[phase]).issubset(log.rules.repeated_gates.get(other, ()))
        )
        position = next(repeating, phase).position
        following = (index for index, other in enumerate(phases) if other.position > position)
        phases.insert(next(following, len(phases)), phase)
    by_phase |= open_ids
    # The advice puts the repair of a failing gate before the runbook's order. On a wiped cluster,
    # it passes over a gate that can only be deferred.
    failing = {record.gate for record in list_open_problems(statuses, log)}
    if (failing or log.current.wiped_line) and standing.next_step:
        advised = set(standing.next_step.gate_ids)
        advised = advised if log.current.wiped_line else advised & failing
        phases.sort(key=lambda phase: advised.isdisjoint(by_phase[phase]))
    return {phase: by_phase[phase] for phase in phases}


def find_waiting_phase(gate: Gate, log: LogState) -> Step | None:
    """Return the phase that waits for the gate, or None if none does or it has been started."""
    graph = log.build_graph()
    phase = graph.find_blocked_step(gate)
    if phase is None or log.rules.is_past(phase, has_workers=log.current.has_workers):
        return None
    if log.current.wiped_line:
        return phase
    gate_ids = {other.id for other in graph.list_step_gates(phase) if other.verdict_reusable}
    has_started = any(
        record.gate in gate_ids and record.verdict in {Verdict.PASS, Verdict.ATTESTED}
        for record in log.historical.records.values()
    )
    return None if has_started else phase
