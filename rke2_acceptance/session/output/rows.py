"""The rows above the run's result: all of them if it passed, and otherwise as many as fit.

Rows that may have to be collapsed are buffered. A terminal previews them above the progress line.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.text import format_count
from rke2_acceptance.report import layout, run_summary
from rke2_acceptance.report.cards import format_gate_names
from rke2_acceptance.report.findings import as_list

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.session.output.live import LiveLine

MAX_UNBUFFERED_ROWS: Final = 8
"""The number of rows that still leaves enough space for a card below them."""
_MAX_BUFFERED_ROWS: Final = 32
_DISRUPTIVE_MARKS: Final = frozenset({"STOP", "RESET"})


class RowBuffer:
    """Buffers the rows of gates and drill steps until it is known how many fit on the screen.

    With `has_restore`, the output is kept brief, because the run may end FROZEN.
    """

    def __init__(self, live: LiveLine, gate_count: int, *, has_restore: bool) -> None:
        self._live, self.has_restore = live, has_restore
        self._unbuffered_lines_remaining = (
            MAX_UNBUFFERED_ROWS if gate_count <= MAX_UNBUFFERED_ROWS and not has_restore else 0
        )
        self._buffered_rows: list[tuple[GateRecord, list[str]]] = []
        self._buffered_steps: list[tuple[str, list[str]]] = []

    def add_gate_row(self, record: GateRecord, lines: list[str]) -> None:
        """Add the row of a gate that has just received its verdict."""
        self._buffered_rows.append((record, lines))
        self._unbuffered_lines_remaining -= len(lines)
        if self._unbuffered_lines_remaining >= 0 or self._buffered_rows[_MAX_BUFFERED_ROWS:]:
            self.flush_rows()
        self._update_preview()

    def add_step(self, mark: str, lines: list[str]) -> None:
        """Add a step of the running drill."""
        self.flush_rows(1 if self.has_restore else MAX_UNBUFFERED_ROWS)
        self._buffered_steps.append((mark, lines))
        if not self.has_restore or (mark in _DISRUPTIVE_MARKS and not self._live.is_tty):
            self.flush_steps(include_all=not self.has_restore)
        self._update_preview()

    def flush_steps(self, *, include_all: bool) -> None:
        """Print all buffered steps, or only those that stopped or reset something."""
        steps, self._buffered_steps, self._live.preview_lines = self._buffered_steps, [], []
        self._live.print_results(
            line
            for mark, lines in steps
            if include_all or mark in _DISRUPTIVE_MARKS
            for line in lines
        )

    def flush_rows(self, max_lines: int | None = None, total: str = "") -> None:
        """Print the buffered rows, and collapse those that exceed `max_lines` into one line.

        That line ends with the run's `total`, so that its count is not mistaken for the total.
        """
        buffered, self._buffered_rows, self._live.preview_lines = self._buffered_rows, [], []
        lines = [line for _, row in buffered for line in row]
        if buffered and max_lines is not None and len(lines) > max_lines:
            failed = [entry for entry in buffered if not entry[0].verdict.satisfies_dependents][
                : max(0, max_lines - 1)
            ]
            rest = [entry[0] for entry in buffered if entry not in failed]
            # A gate that did not pass also has a card, so its row can be shortened or dropped.
            lines = (
                [*_collapse_rows(rest, total), *(row[0] for _, row in failed)]
                if max_lines > 0
                else []
            )
        self._live.print_results(lines)

    def _update_preview(self) -> None:
        """Show the buffered rows and steps above the progress line."""
        self._live.preview_lines = [
            line for _, row in (*self._buffered_rows, *self._buffered_steps) for line in row
        ]
        if self._live.is_tty and self._live.preview_lines:
            self._live.show_progress("")


def _collapse_rows(records: Sequence[GateRecord], total: str) -> list[str]:
    """Return one line such as `PASS  P1 and P2; ATTESTED  P4`, or a count if that is too long."""
    by_verdict = {
        verdict: [record for record in records if record.verdict is verdict]
        for verdict in run_summary.VERDICT_ORDER
    }
    warning_count = sum(len(as_list(record.facts.get("remarks"))) for record in records)
    suffix = f", with {format_count(warning_count, 'warning')}" if warning_count else ""
    suffix += f"; in total {total}" if total else ""
    names = "; ".join(
        f"{verdict}  {format_gate_names(group, include_nodes=False)}"
        for verdict, group in by_verdict.items()
        if group
    )
    if len(names + suffix) + 2 > layout.get_terminal_width():
        names = f"{format_count(len(records), 'row')} not shown"
    return [f"  {names}{suffix}"] if records else []
