"""Remembers what a run has found out about the prerequisites of a user's gates.

Without it, each gate on each node would evaluate every earlier gate on every node again.
"""

from dataclasses import dataclass, field
from typing import Self

from rke2_acceptance.procedures.gates import find_gate
from rke2_acceptance.records.applylog.record import LineKind
lazy from rke2_acceptance.records.applylog.record import LogLine
lazy from rke2_acceptance.records.applylog.state.gate_status import GateStatus
lazy from rke2_acceptance.records.applylog.state.log_state import LogState


@dataclass
class PrerequisiteCache:
    """Conclusions that hold until the log gains a line that could change one of them.

    Attributes:
        last_seq: The last line of the log that has been taken into account.
        gate_ids: The gates on which the conclusions rest, including indirect prerequisites.
        open_statuses: By gate, the statuses that are not done.
        satisfied_keys: The direct prerequisites of the gates that were admitted.
        blocking_reasons: By what a gate waits for, why it is blocked, or None if it is not.
    """

    last_seq: int = 0
    gate_ids: set[str] = field(default_factory=set)
    open_statuses: dict[str, list[GateStatus]] = field(default_factory=dict)
    satisfied_keys: set[str] = field(default_factory=set)
    blocking_reasons: dict[tuple[object, ...], str | None] = field(default_factory=dict)

    def refresh(self, log: LogState, run_id: str) -> Self:
        """Return this cache if it is still valid for the log, and otherwise an empty one."""
        lines = log.excerpt.list_lines_after(self.last_seq)
        is_valid = all(line.run == run_id and self._is_about_other_gate(line) for line in lines)
        cache = self if is_valid else type(self)()
        cache.last_seq = max((line.seq for line in lines), default=self.last_seq)
        return cache

    def _is_about_other_gate(self, line: LogLine) -> bool:
        """Return whether the line only concerns a user's gate on which no conclusion rests."""
        gate = find_gate(str(line.fields.get("gate")))
        if gate is None or not gate.is_declared or gate.id in self.gate_ids:
            return False
        return line.kind in {LineKind.GATE, LineKind.STEP, LineKind.DEVIATION}
