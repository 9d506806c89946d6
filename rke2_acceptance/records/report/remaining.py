"""Formats what is done and what remains for `status`, from the Definition of Done's own state."""

from collections.abc import Iterable, Iterator, Sequence

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.report import layout
from rke2_acceptance.records.report.impact import describe_impact
from rke2_acceptance.records.standing.remaining import list_remaining_steps, order_open_phases
lazy from rke2_acceptance.procedures.model.gate import Step
lazy from rke2_acceptance.records.applylog.state.gate_status import GateStatus
lazy from rke2_acceptance.records.applylog.state.log_state import LogState
lazy from rke2_acceptance.records.standing.decision import Standing


def format_phase_progress(log: LogState, standing: Standing) -> Iterator[str]:
    """Yield the finished phases, the gates due next, the later phases and what is not proved."""
    if log.undo_tracker.frozen:
        return
    graph = log.build_graph()
    statuses = standing.statuses
    chosen = [status for status in statuses if status.gate.id not in graph.optional_gate_ids]
    open_gates = standing.progress.group_open_gates(graph)
    caveats = {status.key for status in chosen if status.caveat}
    accepted = {
        status.key: status.caveat
        for status in statuses
        if status.caveat and status.record and status.record.acceptance
    }
    due: dict[Step, list[str]] = {}
    unmet: dict[str, list[str]] = {}
    finished = dict.fromkeys(status.gate.phase for status in chosen)
    for phase, proofs in open_gates.items():
        for proof in (proof for proof in proofs if proof.gate not in graph.optional_gate_ids):
            finished.pop(phase, None)
            if proof.key in accepted:
                continue
            if proof.gate in graph.procedure.removed:
                due.setdefault(phase, []).append(f"{proof.gate} (removed)")
            elif proof.key in caveats or proof.gate in graph.left_out:
                unmet.setdefault(proof.note or "", []).append(proof.gate)
            else:
                due.setdefault(phase, []).append(proof.gate)
    if finished:
        names = (_name_finished_phase(phase, chosen) for phase in finished)
        yield from layout.wrap_text("done  ", f"phase {', '.join(names)}")
    yield from _format_open_phases(due, standing, log)
    for reason, gate_ids in unmet.items():
        yield from layout.wrap_text("unmet ", f"{_join_ids(gate_ids)}: {to_single_line(reason)}")
    for key, acceptance in accepted.items():
        yield from layout.wrap_text("ACCEPTED  ", to_single_line(f"{key}: {acceptance}"))


def _name_finished_phase(phase: Step, statuses: Sequence[GateStatus]) -> str:
    """Return the name of a phase that is done, with any gates that the runbook defers."""
    deferred = [
        status.gate.id
        for status in statuses
        if status.gate.phase is phase and status.record and not status.caveat
        if status.record.verdict is Verdict.DEFERRED
    ]
    return f"{phase.value} ({_join_ids(deferred)} DEFERRED)" if deferred else phase.value


def _format_open_phases(
    open_ids: dict[Step, list[str]], standing: Standing, log: LogState
) -> Iterator[str]:
    """Yield the open gates of the phase that is due, and the other open phases in running order."""
    by_phase = order_open_phases(open_ids, standing, log)
    phases = list(by_phase)
    if phases:
        yield from layout.wrap_text(
            "due   ", f"phase {phases[0].value}: {_join_ids(by_phase[phases[0]])}"
        )
    # Without its open gates, a phase that has mostly passed would look as if it had not run.
    begun = {status.gate.phase for status in standing.statuses if status.counts_as_done}
    later = [
        f"{phase.value} (only {format_first_names(list(dict.fromkeys(by_phase[phase])), 3)})"
        if phase in begun
        else phase.value
        for phase in phases[1:]
    ]
    if later:
        yield from layout.wrap_text("later ", f"phase {', '.join(later)}")


def _join_ids(gate_ids: Iterable[str]) -> str:
    """Return the ids separated by commas, with that of a per-node gate only once."""
    return ", ".join(dict.fromkeys(gate_ids))


def format_remaining_steps(standing: Standing, log: LogState, *, is_brief: bool) -> Iterator[str]:
    """Yield a numbered list of the commands that remain, each below what a person does first."""
    steps = list_remaining_steps(standing, log)
    if len(steps) == 1:
        return
    if is_brief:
        yield f"{len(steps)} steps remain; add --all to list them"
        return
    graph = log.build_graph()
    yield ""
    yield f"{len(steps)} steps remain. Go on only if a command exits 0."
    previous_phase = None
    for number, step in enumerate(steps, start=1):
        *earlier, phase = dict.fromkeys(graph.get_gate(gate_id).phase for gate_id in step.gate_ids)
        if earlier:
            yield f"phases {', '.join(other.value for other in earlier)} and {phase.value}"
        elif phase is not previous_phase:
            yield f"phase {phase.value}, {to_single_line(graph.procedure.step_titles[phase])}"
        previous_phase = phase
        lines = [*step.preparation, *step.instructions]
        if impact := describe_impact([step.step]):
            lines.append(f"get this authorized: it {impact}")
        margin = f"  {number:>2}. "
        for line in [*lines, step.step]:
            yield from layout.wrap_text(margin, line, keep_commands=True)
            margin = " " * len(margin)
    yield ""
