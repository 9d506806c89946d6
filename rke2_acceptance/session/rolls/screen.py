"""The console of a roll's command, whose gates are added step by step."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

from rke2_acceptance.applylog.redaction.redact import redact
from rke2_acceptance.report import layout
from rke2_acceptance.session.output.screen import RowBuffer, Screen
from rke2_acceptance.session.rolls.procedure import ROLL
from rke2_acceptance.session.state import ROLL_REQUEST

if TYPE_CHECKING:
    from collections.abc import Mapping

    import pytest

    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.procedure.repeatable import RepeatableStep
    from rke2_acceptance.session.run import Run

_LEFT_OUT_LABEL: Final = "  left out  "


class RollScreen(Screen):
    """Shows a row for each gate of a step. `watch` also gets a heading for each step."""

    def __init__(self, config: pytest.Config, run: Run, subject: str) -> None:
        super().__init__(config, run)
        self._request, self._subject = config.stash[ROLL_REQUEST], subject
        self._expected_counts = Counter()
        self._gate_id_width = max(
            (
                len(declared.gate.id)
                for step in ROLL.steps
                if self._request.action in {step.name, "watch"}
                for declared in step.list_gates()
            ),
            default=0,
        )
        self._row_buffer = RowBuffer(run.live, len(ROLL.list_gates()), has_restore=False)

    def _describe_selection(self) -> tuple[str, str]:
        """Return the command with its subject, and who is responsible for it."""
        run, name = self._run, self._run.drills.authorized_by
        return self._subject, f"authorized by {name}" if name else f"operator {run.operator}"

    def begin_step(self, step: RepeatableStep, node: str | None) -> None:
        """Print the heading of a step, if the run has several."""
        if self._request.action == "watch" and self._verbose >= 0:
            self.flush_rows()
            self._write(["", redact(f"{step.name}{f' {node}' if node else ''}: {step.title}")])

    def flush_rows(self) -> None:
        """Print the buffered rows and the new notes, because the result is not due yet."""
        self._row_buffer.flush_rows()
        self.print_new_notes()

    def print_left_out(self, reasons: Mapping[str, str]) -> None:
        """Print the gates that do not apply, with one line for each reason."""
        for reason in dict.fromkeys(reasons.values()) if self._verbose >= 0 else ():
            names = ", ".join(gate_id for gate_id in reasons if reasons[gate_id] == reason)
            self._write(layout.wrap_text(_LEFT_OUT_LABEL, f"{names}: {reason}"))

    def _describe_satisfied_gate(self, record: GateRecord, nodes: str) -> str:
        """Return the gate's title without a number of nodes, because a step has only one node."""
        del nodes
        return super()._describe_satisfied_gate(record, "")
