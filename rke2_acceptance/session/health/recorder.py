"""Writes the records of a run to the log, compactly if it is scheduled and nothing has changed."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.applylog.health import compact
from rke2_acceptance.applylog.record import LineKind
from rke2_acceptance.applylog.redaction.redact import REDACTOR, redact
from rke2_acceptance.session.records import build_gate_record

if TYPE_CHECKING:
    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.session.outcomes import GateAttempt
    from rke2_acceptance.session.run_state import RunState


@dataclass
class Recorder:
    """Buffers the records of a scheduled run for as long as each one is unchanged.

    Attributes:
        is_unchanged: Whether the run is scheduled and no check has changed so far.
    """

    run: RunState
    is_unchanged: bool = False
    _buffered: list[tuple[GateAttempt, GateRecord]] = field(default_factory=list)

    def record(self, attempt: GateAttempt) -> GateRecord:
        """Return the attempt's record, which is added to the run and is written or buffered."""
        run = self.run
        if self.is_unchanged and attempt.gate.is_custom:
            # Evidence is left out, so that no file is written for it.
            brief = replace(attempt, results=[])
            record = build_gate_record(brief, run.cluster, run.identity, run.ledger.folder)
            record = replace(
                record, summary=redact(record.summary), facts=REDACTOR.redact_fields(record.facts)
            )
            if compact.is_unchanged(self._find_previous(record.key), record):
                self._buffered.append((attempt, record))
                run.records.append(record)
                return record
        self.flush()
        return self._write(attempt, run.identity)

    def flush(self) -> None:
        """Write the buffered records in full, and stop buffering."""
        buffered, self._buffered, self.is_unchanged = self._buffered, [], False
        del self.run.records[len(self.run.records) - len(buffered) :]
        for attempt, record in buffered:
            self._write(attempt, record.identity)

    def flush_if_incomplete(self) -> None:
        """Record a run in full if it did not reach all of its checks."""
        if len(self._buffered) < len(self.run.selected):
            self.flush()

    def write_end(self, **fields: Any) -> None:
        """Write the `run-end` line, which includes the buffered records."""
        if not self.is_unchanged:
            self.run.write_log(LineKind.RUN_END, **fields)
            return
        records = [record for _, record in self._buffered]
        try:
            self.run.ledger.append_computed(
                LineKind.RUN_END,
                lambda log: (
                    fields
                    | {compact.UNCHANGED_FIELD: compact.encode_unchanged(records, log.checks)}
                ),
            )
        except LedgerError as error:
            self.run.log_error = str(error)

    def _find_previous(self, key: str) -> GateRecord | None:
        """Return the latest record of a check in the log, or None."""
        try:
            return self.run.ledger.read().checks.get(key)
        except LedgerError as error:
            self.run.log_error = str(error)
            return None

    def _write(self, attempt: GateAttempt, identity: str | None) -> GateRecord:
        """Build the attempt's full record, add it to the run, and write it to the log."""
        run = self.run
        record = build_gate_record(attempt, run.cluster, identity, run.ledger.folder)
        run.records.append(record)
        kind = LineKind.CHECK if attempt.gate.is_custom else LineKind.GATE
        run.write_log(kind, identity=identity, **record.to_fields())
        return record
