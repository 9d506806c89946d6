"""Helps to find when a cluster first met the Definition of Done.

That date is derived while the log is read, so the logs of earlier releases have one too. An
evaluation costs milliseconds and a log may have tens of thousands of runs, so only a run that may
have completed the Definition of Done is followed by one.
"""

from dataclasses import dataclass
from datetime import datetime

from rke2_acceptance.procedures import gates
from rke2_acceptance.records.applylog.record import GateRecord, LineKind, LogLine, parse_name_set


@dataclass(slots=True)
class ProgressTracker:
    """Notices the lines that may have completed the Definition of Done since its last evaluation.

    Attributes:
        progressed_at: The time of the last such line, or None if there was none.
        awaited_ids: The gates that lacked a PASS of their own at the last evaluation.
        left_out_ids: The gates that the latest run has left out.
    """

    progressed_at: datetime | None = None
    awaited_ids: frozenset[str] = frozenset()
    left_out_ids: frozenset[str] = frozenset()
    _scope: object = None
    _is_identified: bool = False

    def begin_run(self, line: LogLine, scope: object) -> None:
        """Add a run's first line. The `scope` is whatever decides which gates apply."""
        self.left_out_ids = frozenset(parse_name_set(line.fields.get("left_out")))
        if scope != self._scope:
            self._scope = scope
            self.progressed_at = line.time

    def add_line(self, line: LogLine, record: GateRecord | None) -> None:
        """Add any line, and its gate record if it has one."""
        if record:
            is_progress = self.progressed_at is not None or self._may_complete(record)
        elif line.kind is LineKind.IDENTITY:
            was_identified = self._is_identified
            self._is_identified = bool(line.fields.get("identity"))
            is_progress = self._is_identified and not was_identified
        else:
            is_progress = line.kind in {LineKind.STEP, LineKind.LATCH}
        if is_progress:
            self.progressed_at = line.time

    def _may_complete(self, record: GateRecord) -> bool:
        """Return whether the record can be the last one that was missing."""
        if not record.measured_verdict.satisfies_dependents:
            return False
        if not self.awaited_ids or record.gate in self.awaited_ids:
            return True
        # A drill or a gated restore can prove what another gate has not.
        gate = gates.find_gate(record.gate)
        return gate is None or bool(gate.drill)
