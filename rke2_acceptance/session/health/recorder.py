"""Writes the records of a run to the log, compactly if it is scheduled and nothing has changed."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.applylog.health import compact
from rke2_acceptance.applylog.record import Kind
from rke2_acceptance.applylog.redaction.redact import REDACTOR, redact
from rke2_acceptance.session.records import record_of

if TYPE_CHECKING:
    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.session.outcomes import Attempt
    from rke2_acceptance.session.run import Run


@dataclass
class Recorder:
    """Holds back the records of a scheduled run for as long as each one is unchanged.

    Attributes:
        is_unchanged: Whether the run is scheduled and no check has changed so far.
    """

    run: Run
    is_unchanged: bool = False
    _held: list[tuple[Attempt, GateRecord]] = field(default_factory=list)

    def record(self, attempt: Attempt) -> GateRecord:
        """Return the attempt's record, which is added to the run and is written or held back."""
        run = self.run
        if self.is_unchanged and attempt.gate.own:
            # Evidence is left out, so that no file is written for it.
            brief = replace(attempt, answers=[])
            record = record_of(brief, run.cluster, run.identity, run.ledger.folder)
            record = replace(
                record, summary=redact(record.summary), facts=REDACTOR.fields(record.facts)
            )
            if compact.is_unchanged(self._find_previous(record.key), record):
                self._held.append((attempt, record))
                run.records.append(record)
                return record
        self.flush()
        return self._write(attempt, run.identity)

    def flush(self) -> None:
        """Write the held records in full, and every later one at once."""
        held, self._held, self.is_unchanged = self._held, [], False
        del self.run.records[len(self.run.records) - len(held) :]
        for attempt, record in held:
            self._write(attempt, record.identity)

    def flush_if_incomplete(self) -> None:
        """Record a run in full if it did not reach all of its checks."""
        if len(self._held) < len(self.run.selected):
            self.flush()

    def write_end(self, **fields: Any) -> None:
        """Write the `run-end` line, which includes the held records."""
        if not self.is_unchanged:
            self.run.write(Kind.RUN_END, **fields)
            return
        records = [record for _, record in self._held]
        try:
            self.run.ledger.append_computed(
                Kind.RUN_END,
                lambda log: fields | {compact.UNCHANGED: compact.encode(records, log.checks)},
            )
        except LedgerError as error:
            self.run.broken_log = str(error)

    def _find_previous(self, key: str) -> GateRecord | None:
        try:
            return self.run.ledger.read().checks.get(key)
        except LedgerError as error:
            self.run.broken_log = str(error)
            return None

    def _write(self, attempt: Attempt, identity: str | None) -> GateRecord:
        run = self.run
        record = record_of(attempt, run.cluster, identity, run.ledger.folder)
        run.records.append(record)
        kind = Kind.CHECK if attempt.gate.own else Kind.GATE
        run.write(kind, identity=identity, **record.fields())
        return record
