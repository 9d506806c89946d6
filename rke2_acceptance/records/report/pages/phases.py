"""Summarizes each phase as one dated entry of the cumulative log."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.messages.text import format_count
from rke2_acceptance.procedures import gates
from rke2_acceptance.records.applylog.describe import ATTESTATION_FACT, Attestation
from rke2_acceptance.records.applylog.state.done_progress import compute_done_progress
from rke2_acceptance.records.report.findings import unique_nonempty
lazy from rke2_acceptance.procedures.model.gate import Step
lazy from rke2_acceptance.procedures.model.procedure import TaskGraph
lazy from rke2_acceptance.records.applylog.record import GateRecord
lazy from rke2_acceptance.records.applylog.state.gate_status import GateStatus
lazy from rke2_acceptance.records.applylog.state.log_state import LogState
lazy from rke2_acceptance.records.report.pages.sections import RunHistory


@dataclass(frozen=True, slots=True)
class PhaseEntry:
    """One phase, with the current status of its gates."""

    phase: Step
    title: str
    statuses: Sequence[GateStatus]
    history: RunHistory
    is_done: bool
    proving_records: Sequence[GateRecord] = ()  # the drills that have proved its adopted gates

    @property
    def records(self) -> list[GateRecord]:
        """Return the latest record of each gate that has one."""
        return [status.record for status in self.statuses if status.record]

    @property
    def state(self) -> str | None:
        """Return the word on its badge, or None if none of its gates has run."""
        verdicts = {record.verdict for record in self.records}
        for verdict in (Verdict.FAIL, Verdict.UNKNOWN, Verdict.ACCEPTED):
            if verdict in verdicts:
                return verdict
        if self.is_done:
            return "DONE"
        return "INCOMPLETE" if verdicts else None

    @property
    def last_checked(self) -> datetime | None:
        """Return when one of its gates last started."""
        return max((record.started for record in self.records), default=None)

    @property
    def dating_record(self) -> GateRecord | None:
        """Return the record that completed the phase, or the latest one if it is not done.

        Checking a phase again does not change the date on which it was completed, but a phase is
        never dated before the drills that are its evidence now.
        """
        records = self.records
        if self.is_done:
            drills = [status.record for status in self.statuses if status.gate.drill]
            records = [*map(self._find_first_satisfied, records), *filter(None, drills)]
            records += self.proving_records
        return max(records, key=lambda record: record.started, default=None)

    @property
    def authorizers(self) -> list[str]:
        """Return the names of those who authorized its drills."""
        return unique_nonempty(map(self.history.find_authorizer, self.records))

    @property
    def attesters(self) -> list[str]:
        """Return the names of those who attested its gates."""
        facts = (record.facts for record in self.records if ATTESTATION_FACT in record.facts)
        attestations = filter(None, map(Attestation.from_facts, facts))
        return unique_nonempty(attestation.name for attestation in attestations)

    def format_done_count(self) -> str:
        """Return a text such as `2 of 6 gates done`. A gate is done once it is on every node."""
        gate_ids = {status.gate.id for status in self.statuses}
        open_ids = {status.gate.id for status in self.statuses if not status.counts_as_done}
        return f"{len(gate_ids - open_ids)} of {format_count(len(gate_ids), 'gate')} done"

    def _find_first_satisfied(self, record: GateRecord) -> GateRecord:
        """Return the gate's first record that let the runbook go on with this cluster."""
        for earlier in self.history.records_by_key.get(record.key, ()):
            # A precondition is deferred before there is a cluster to identify.
            is_same_cluster = earlier.identity == record.identity or (
                earlier.identity is None and earlier.verdict is Verdict.DEFERRED
            )
            if earlier.measured_verdict.satisfies_dependents and is_same_cluster:
                return earlier
        return record


def list_phase_entries(
    log: LogState, graph: TaskGraph, statuses: Sequence[GateStatus], history: RunHistory
) -> list[PhaseEntry]:
    """Return an entry for each phase that applies to the cluster, in running order."""
    open_gates = compute_done_progress(log).group_open_gates(graph)
    return [
        PhaseEntry(
            phase,
            graph.procedure.step_titles[phase],
            [status for status in statuses if status.gate.phase is phase],
            history,
            is_done=phase not in open_gates,
            proving_records=[
                log.historical.records[graph.rules.proving_drills[status.gate.id]]
                for status in statuses
                if status.gate.phase is phase and status.later_proof
            ],
        )
        for phase in graph.steps
    ]


def format_phase_names(graph: TaskGraph, records: Iterable[GateRecord]) -> str:
    """Name the phases of these records. A single phase is named with its title."""
    present = {gate.phase for record in records if (gate := gates.find_gate(record.gate))}
    phases = [phase for phase in graph.steps if phase in present]
    if len(phases) == 1:
        return f"phase {phases[0].value}, {graph.procedure.step_titles[phases[0]]}"
    return f"phases {', '.join(phase.value for phase in phases)}" if phases else ""
