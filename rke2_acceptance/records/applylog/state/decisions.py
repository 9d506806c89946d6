"""Tracks when each attestation, deviation and edit of a gate last changed.

Every run logs again those that it relies on, and a long log keeps only the last of the repeated
lines. The kept lines therefore cannot show what has changed since an approval.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from msgspec.structs import astuple, replace

from rke2_acceptance.cluster.queries.runbook_limits import RAISED_LIMITS_FACT
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.model.extension import get_id_prefix
from rke2_acceptance.records.applylog.declarations import is_edited_pass
from rke2_acceptance.records.applylog.describe import ATTESTATION_FACT, Attestation
from rke2_acceptance.records.applylog.record import ACCEPTED_FIELD, LineKind, LogLine, dict_or_empty
lazy from rke2_acceptance.procedures.model.declarations import Declarations

DEVIATION_PREFIX: Final = "deviation: "
_EDITED: Final = "new, changed or removed test"
_MEASURED: Final = (Verdict.PASS, Verdict.FAIL)


@dataclass(slots=True)
class DecisionTracker:
    """The content of each decision, and the line that last changed it."""

    _contents: dict[tuple[str, str], object] = field(default_factory=dict)
    _changed_at: dict[tuple[str, str], int] = field(default_factory=dict)
    _deviation_runs: dict[str, dict[str, str]] = field(default_factory=dict)  # by gate and change

    def add_line(self, line: LogLine) -> None:
        """Note each decision of the line that differs from the previous one."""
        for subject, change, content in _list_decisions(line):
            self._update(subject, change, content, line.seq)
            if line.kind is LineKind.DEVIATION:
                self._deviation_runs.setdefault(subject, {})[change] = line.run
        if line.kind is LineKind.GATE and line.fields.get("verdict") in _MEASURED:
            self._forget_ended_deviations(str(line.fields.get("gate")), line.run)

    def add_declarations(self, declared: Declarations, seq: int) -> None:
        """Note each gate whose test differs from the one that was declared before that line."""
        # An edit that was taken back is a change too.
        digests: dict[str, object] = {
            gate_id: None for gate_id, change in self._contents if change == _EDITED
        }
        digests |= dict(declared.edits)
        phase_prerequisites = {phase.name.lower(): phase.after for phase in declared.phases}
        for gate in declared.gates:
            inherited = phase_prerequisites.get(get_id_prefix(gate.id))
            digests[gate.id] = astuple(replace(gate, location="")), inherited
        for gate_id, digest in digests.items():
            self._update(gate_id, _EDITED, digest, seq)

    def group_changes_since(self, seq: int) -> dict[str, list[str]]:
        """Return the subjects of each kind of change after that line, oldest first."""
        changes: dict[str, list[str]] = {}
        for subject, change in sorted(self._changed_at, key=self._changed_at.__getitem__):
            if self._changed_at[subject, change] > seq:
                changes.setdefault(change, []).append(subject or "the run")
        return changes

    def _forget_ended_deviations(self, gate_id: str, run: str) -> None:
        """Forget the deviations without which the gate has run, so that their return is new."""
        for change, last_run in self._deviation_runs.get(gate_id, {}).items():
            if last_run != run:
                self._contents.pop((gate_id, change), None)

    def _update(self, subject: str, change: str, content: object, seq: int) -> None:
        """Store the content and its line, unless the decision is unchanged."""
        if self._contents.get((subject, change)) != content:
            self._contents[subject, change] = content
            self._changed_at[subject, change] = seq


def _list_decisions(line: LogLine) -> Iterator[tuple[str, str, object]]:
    """Yield the subject, the description and the content of each decision in a line."""
    subject, facts = str(line.fields.get("gate") or ""), dict_or_empty(line.fields.get("facts"))
    # An edit is listed as such, and a later PASS of the edited test is no further decision.
    if line.kind is LineKind.DEVIATION and not is_edited_pass(line):
        if node := line.fields.get("node"):
            subject = f"{subject}[{node}]"
        change = f"{DEVIATION_PREFIX}{line.fields.get('deviation')}"
        # No run repeats an acceptance, so another one is new even if it has the same words.
        yield subject, change, line.seq if ACCEPTED_FIELD in line.fields else True
    elif line.kind is LineKind.GATE:
        verdict = line.fields.get("verdict")
        if ATTESTATION_FACT in facts and (attestation := Attestation.from_facts(facts)):
            content = (attestation.text, attestation.name, facts.get("adopted"), verdict)
            yield subject, "new attestation", content
        if verdict == Verdict.PASS:
            raised = facts.get(RAISED_LIMITS_FACT)
            yield subject, "a deviation from a limit is new or has ended", raised
