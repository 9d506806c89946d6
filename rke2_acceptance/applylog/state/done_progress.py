"""The Definition of Done, computed from the log."""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum

from rke2_acceptance.applylog.describe import Attestation
from rke2_acceptance.applylog.escaping import to_single_line
from rke2_acceptance.applylog.record import GateRecord
from rke2_acceptance.applylog.state.gate_status import GateStatus, list_gate_statuses
from rke2_acceptance.applylog.state.log_state import LogState
from rke2_acceptance.gates import done_criteria
from rke2_acceptance.inventory.verdicts import Verdict


class CriterionState(StrEnum):
    """Where a row stands. Only `met` is green."""

    MET = "met"
    DEFERRED = "deferred"
    UNMET = "unmet"
    GAP = "explicit gap"
    DOCUMENTED = "documented, not exercised"


@dataclass(frozen=True, slots=True)
class GateEvidence:
    """One gate of a row, for one node where it is decided per node."""

    key: str
    record: GateRecord | None = None  # the last that was said of it
    is_satisfied: bool = False  # it is satisfied, for this cluster, and nothing worse came since
    note: str | None = None  # why it does not hold, or what is to be known of it

    @property
    def gate(self) -> str:
        """The id of its gate."""
        return self.key.partition("[")[0]

    @property
    def date_text(self) -> str:
        """The date it has: of a measurement, or of a statement and whose it is; empty for none."""
        if self.record is None:
            return ""
        said, adopted = Attestation.from_facts(self.record.facts), self.record.adopted
        if said and (adopted or self.record.verdict is Verdict.ATTESTED):
            then = "; ".join(f"{k}: {adopted[k]}" for k in ("date", "result") if k in adopted)
            minute = re.sub(r"(\d{4}-\d\d-\d\d)T(\d\d:\d\d):\d\dZ", r"\1 \2Z", said.at)
            return f"{minute} by {said.name}" + (f" [{to_single_line(then)}]" if then else "")
        return f"{self.record.started:%Y-%m-%d %H:%M}Z"

    def __str__(self) -> str:
        if self.record is None:
            return f"{self.key} not decided"
        said = f"{self.key} {self.record.verdict} {self.date_text}"
        return f"{said} ({self.note})" if self.note and not self.is_satisfied else said


@dataclass(frozen=True, slots=True)
class CriterionResult:
    """One row of the Definition of Done and its evidence."""

    criterion: done_criteria.Criterion
    state: CriterionState
    evidence: tuple[GateEvidence, ...]

    @property
    def unsatisfied(self) -> tuple[GateEvidence, ...]:
        """What keeps it from being met."""
        return tuple(proof for proof in self.evidence if not proof.is_satisfied)


@dataclass(frozen=True, slots=True)
class DoneProgress:
    """The Definition of Done. `unsatisfied` is each gate that is no evidence, and each open undo."""

    items: tuple[CriterionResult, ...]
    unsatisfied: tuple[GateEvidence, ...]

    @property
    def complete(self) -> bool:
        """Whether every gate holds; the rows that no gate can meet stay what they are."""
        return not self.unsatisfied and all(
            item.state is not CriterionState.UNMET for item in self.items
        )


def compute_done_progress(log: LogState) -> DoneProgress:
    """What of the Definition of Done the log shows."""
    return build_done_progress(list_gate_statuses(log), log.open_undos)


def build_done_progress(
    statuses: Iterable[GateStatus], undos: Iterable[GateRecord]
) -> DoneProgress:
    """What of it is shown, by where each gate stands and which undos failed."""
    by_gate: dict[str, list[GateEvidence]] = {}
    for each in statuses:
        proof = GateEvidence(
            each.key, each.record, each.counts_as_done, each.invalid_reason or each.caveat
        )
        by_gate.setdefault(each.gate.id, []).append(proof)
    items = tuple(_evaluate_criterion(row, by_gate) for row in done_criteria.DONE_CRITERIA)
    every = [proof for proofs in by_gate.values() for proof in proofs if not proof.is_satisfied]
    every += [GateEvidence(record.key, record) for record in undos]
    return DoneProgress(items, tuple(every))


def _evaluate_criterion(
    criterion: done_criteria.Criterion, by_gate: Mapping[str, Sequence[GateEvidence]]
) -> CriterionResult:
    # A gate this suite does not decide keeps its row open.
    proofs = tuple(
        proof for gate in criterion.gates for proof in by_gate.get(gate, [GateEvidence(gate)])
    )
    if criterion.kind is not done_criteria.CriterionKind.GATES:
        return CriterionResult(criterion, CriterionState[criterion.kind.name], proofs)
    if not proofs or not all(proof.is_satisfied for proof in proofs):
        return CriterionResult(criterion, CriterionState.UNMET, proofs)
    put_off = any(proof.record and proof.record.verdict is Verdict.DEFERRED for proof in proofs)
    return CriterionResult(
        criterion, CriterionState.DEFERRED if put_off else CriterionState.MET, proofs
    )
