"""The rows above the answer: all of them above a green one, as many as fit above a red one.

What may have to be folded is held back. Meanwhile a terminal shows it above the live line.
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
"""So many rows leave room for a card below them."""
_MAX_BUFFERED_ROWS: Final = 32
_DISRUPTIVE_MARKS: Final = frozenset({"STOP", "RESET"})


class RowBuffer:
    """Of a run of so many gates; one that `has_restore` is brief, as it may end FROZEN."""

    def __init__(self, live: LiveLine, gate_count: int, *, has_restore: bool) -> None:
        self._live, self.has_restore = live, has_restore
        self._unbuffered_lines_remaining = (
            MAX_UNBUFFERED_ROWS if gate_count <= MAX_UNBUFFERED_ROWS and not has_restore else 0
        )
        self._buffered_rows: list[tuple[GateRecord, list[str]]] = []
        self._buffered_steps: list[tuple[str, list[str]]] = []

    def add_gate_row(self, record: GateRecord, lines: list[str]) -> None:
        """The row of a gate that has just been decided."""
        self._buffered_rows.append((record, lines))
        self._unbuffered_lines_remaining -= len(lines)
        if self._unbuffered_lines_remaining >= 0 or self._buffered_rows[_MAX_BUFFERED_ROWS:]:
            self.flush_rows()
        self._update_preview()

    def add_step(self, mark: str, lines: list[str]) -> None:
        """A step of the drill that is under way."""
        self.flush_rows(1 if self.has_restore else MAX_UNBUFFERED_ROWS)
        self._buffered_steps.append((mark, lines))
        if not self.has_restore or (mark in _DISRUPTIVE_MARKS and not self._live.is_tty):
            self.flush_steps(include_all=not self.has_restore)
        self._update_preview()

    def flush_steps(self, *, include_all: bool) -> None:
        """Print the steps that are held, or only those that took something down."""
        steps, self._buffered_steps, self._live.preview_lines = self._buffered_steps, [], []
        self._live.print_results(
            e for mark, lines in steps if include_all or mark in _DISRUPTIVE_MARKS for e in lines
        )

    def flush_rows(self, max_lines: int | None = None, total: str = "") -> None:
        """Print the rows that are held; those that there is no room for share one line.

        That line ends with the run's `total`, so that its own count is not mistaken for it.
        """
        held, self._buffered_rows, self._live.preview_lines = self._buffered_rows, [], []
        lines = [line for _, row in held for line in row]
        if held and max_lines is not None and len(lines) > max_lines:
            red = [each for each in held if not each[0].verdict.satisfies_dependents][
                : max(0, max_lines - 1)
            ]
            rest = [each[0] for each in held if each not in red]
            # What is red has its card.
            lines = (
                [*_collapse_rows(rest, total), *(row[0] for _, row in red)] if max_lines > 0 else []
            )
        self._live.print_results(lines)

    def _update_preview(self) -> None:
        self._live.preview_lines = [
            line for _, row in (*self._buffered_rows, *self._buffered_steps) for line in row
        ]
        if self._live.is_tty and self._live.preview_lines:
            self._live.show_progress("")


def _collapse_rows(records: Sequence[GateRecord], total: str) -> list[str]:
    """`PASS  P1, P2 and P3; ATTESTED  P4`; only counted, where the names are too long."""
    alike = {
        verdict: [e for e in records if e.verdict is verdict]
        for verdict in run_summary.VERDICT_ORDER
    }
    remarks = sum(len(as_list(each.facts.get("remarks"))) for each in records)
    more = f", with {format_count(remarks, 'remark')}" if remarks else ""
    more += f"; in total {total}" if total else ""
    names = "; ".join(
        f"{verdict}  {format_gate_names(e, include_nodes=False)}"
        for verdict, e in alike.items()
        if e
    )
    if len(names + more) + 2 > layout.get_terminal_width():
        names = f"{format_count(len(records), 'row')} not shown"
    return [f"  {names}{more}"] if records else []
