"""Chooses which of the failing gates to run again first."""

from collections.abc import Iterable, Iterator, Sequence

from rke2_acceptance.procedures import gates
from rke2_acceptance.records.applylog.findings import get_record_findings
from rke2_acceptance.records.applylog.record import ACCEPTED_FIELD, LineKind
from rke2_acceptance.records.applylog.state.gate_status import StatusEvaluator
from rke2_acceptance.records.applylog.state.refusals import list_clearing_gates
from rke2_acceptance.records.standing.attestations import needs_attestation
from rke2_acceptance.records.standing.commands import build_rerun_options
from rke2_acceptance.records.standing.drill_advice import (
    build_clearing_options,
    needs_escalation,
    needs_repeat,
)
lazy from rke2_acceptance.procedures.model.gate import Gate
lazy from rke2_acceptance.procedures.model.procedure import TaskGraph
lazy from rke2_acceptance.records.applylog.record import GateRecord
lazy from rke2_acceptance.records.applylog.state.gate_status import GateStatus
lazy from rke2_acceptance.records.applylog.state.log_state import LogState


def build_options_to_repeat(
    records: Sequence[GateRecord], selected: Sequence[Gate], graph: TaskGraph
) -> list[str]:
    """Return the options that run these failed gates again, or that clear a drill's refusal."""
    if refusal := next((record for record in records if record.is_refusal), None):
        return build_clearing_options(refusal, graph)
    unattested = [record.gate for record in records if needs_attestation(record)]
    return build_rerun_options(graph, selected, list(dict.fromkeys(unattested)))


def list_gates_to_rerun(record: GateRecord, graph: TaskGraph) -> list[Gate]:
    """Return the failing gate itself, or the read-only gates that clear a drill's refusal."""
    if record.is_refusal and not needs_repeat(record, graph):
        return list_clearing_gates(record, graph)
    return [graph.get_gate(record.gate)]


def find_unblocked_failure(
    failing: Sequence[GateRecord], statuses: Sequence[GateStatus], log: LogState
) -> GateRecord | None:
    """Return the first failure whose re-run would not be BLOCKED, or None if there is none."""
    graph = log.build_graph()
    evaluator = StatusEvaluator(log, graph, for_reports=True)
    failing_ids = {
        record.gate
        for record in failing
        if not record.is_refusal and evaluator.can_block(graph.get_gate(record.gate))
    }
    open_ids = {
        status.gate.id
        for status in statuses
        if _holds_back_dependents(status) and evaluator.can_block(status.gate)
    }
    records = (*log.current.records.values(), *log.current.invalidated.values())
    recorded_ids = {record.gate for record in records}
    stale_ids = {
        status.gate.id for status in statuses if evaluator.needs_repeat_after_restore(status.key)
    }
    has_refusal = any(record.is_refusal for record in failing)

    def waits_for_refusal(record: GateRecord) -> bool:
        """Return whether the re-run is part of the restore test, which a refusal holds back."""
        gate = graph.get_gate(record.gate)
        is_restore_test = gate.phase in graph.rules.whole_steps
        return has_refusal and is_restore_test and not needs_escalation(gate, record, log)

    def waits_for(prerequisite: Gate, failure: GateRecord) -> bool:
        """Return whether an open prerequisite holds back a gate that was admitted once.

        One that has never run does so only if its phase, which was skipped then, has since begun.
        """
        if prerequisite.id not in open_ids:
            return False
        if prerequisite.id in recorded_ids:
            return True
        later_ids = {record.gate for record in records if (record.seq or 0) > (failure.seq or 0)}
        return any(gate.id in later_ids for gate in graph.list_step_gates(prerequisite.phase))

    def waits_for_new_nodes(gate: Gate) -> bool:
        """Return whether a drill needs a gate for new nodes that its run could not repeat."""
        gaps = evaluator.list_coverage_gaps(gate) if gate.needs_authorization else []
        earlier = (other for gap in gaps for other in graph.list_prerequisites(gap.gate))
        # A run repeats nothing before its drill unless the log has identified the cluster.
        cannot_repeat = bool(gaps and log.current.unidentified_line)
        return cannot_repeat or any(other.id in open_ids for other in earlier)

    for record in sorted(failing, key=waits_for_refusal):
        selected = _add_stale_prerequisites(list_gates_to_rerun(record, graph), stale_ids, graph)
        if not any(
            not failing_ids.isdisjoint(graph.get_transitive_prerequisites(gate.id))
            or any(waits_for(other, record) for other in graph.list_prerequisites(gate))
            or waits_for_new_nodes(gate)
            for gate in selected
        ):
            return record
    return None


def _add_stale_prerequisites(
    selected: Sequence[Gate], stale_ids: set[str], graph: TaskGraph
) -> list[Gate]:
    """Return the selected gates, and those that their run would repeat after a restore."""
    found = {gate.id: gate for gate in selected}
    pending = list(selected)
    while pending:
        for gate in graph.list_prerequisites(pending.pop()):
            if gate.id in stale_ids and gate.id not in found:
                found[gate.id] = gate
                pending.append(gate)
    return list(found.values())


def _holds_back_dependents(status: GateStatus) -> bool:
    """Return whether a gate that waits for this one needs an earlier run to be admitted."""
    if status.is_satisfied or status.misses_new_nodes or not status.gate.verdict_reusable:
        return False
    # A run repeats by itself the prerequisites that only the restore test has made stale.
    return bool(status.failed_prerequisite) or not status.counts_as_done


def find_gates_with_same_cause(
    record: GateRecord, failed_records: Iterable[GateRecord], log: LogState
) -> Iterator[Gate]:
    """Yield the repeatable gates of the record's phase that failed for the same cause."""
    cause, phase = get_record_findings(record)[0].cause, gates.get_gate(record.gate).phase
    for other in failed_records if cause else ():
        gate = gates.get_gate(other.gate)
        repeatable = gate.verdict_reusable and not needs_escalation(gate, other, log)
        if (
            repeatable
            and not other.is_refusal
            and gate.phase is phase
            and get_record_findings(other)[0].cause == cause
        ):
            yield gate


def has_changed_since(record: GateRecord, log: LogState) -> bool:
    """Return whether a later run gave or accepted a verdict, or removed the latch or the lock.

    It also counts if a later run found that the cluster's data is gone.
    """
    verdicts = [
        (latest.seq or 0, latest.run)
        for latest in log.latest_records.values()
        if latest.verdict.supersedes_earlier
    ]
    verdicts += ((line.seq, line.run) for line in log.lines if ACCEPTED_FIELD in line.fields)
    events = [(line.seq, line.run) for line in log.lines if line.kind is LineKind.LATCH]
    if wiped := log.current.wiped_line:
        events.append((wiped.seq, wiped.run))
    return any(seq > (record.seq or 0) and run != record.run for seq, run in verdicts + events)
