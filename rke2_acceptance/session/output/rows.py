"""The rows above the answer: all of them above a green one, as many as fit above a red one.

What may have to be folded is held back. Meanwhile a terminal shows it above the live line.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.text import several
from rke2_acceptance.report import answer, layout
from rke2_acceptance.report.cards import named
from rke2_acceptance.report.findings import listed

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.session.output.live import LiveLine

FEW: Final = 8
"""So many rows leave room for a card below them."""
_MOST_HELD: Final = 32
_TAKES_DOWN: Final = frozenset({"STOP", "RESET"})


class Rows:
    """Of a run of so many gates; one that `restores` is brief, as it may end FROZEN."""

    def __init__(self, live: LiveLine, gates: int, *, restores: bool) -> None:
        self._live, self.restores = live, restores
        self._at_once = FEW if gates <= FEW and not restores else 0
        self._held: list[tuple[GateRecord, list[str]]] = []
        self._steps: list[tuple[str, list[str]]] = []

    def gate(self, record: GateRecord, lines: list[str]) -> None:
        """The row of a gate that has just been decided."""
        self._held.append((record, lines))
        self._at_once -= len(lines)
        if self._at_once >= 0 or self._held[_MOST_HELD:]:
            self.release()
        self._preview()

    def step(self, mark: str, lines: list[str]) -> None:
        """A step of the drill that is under way."""
        self.release(1 if self.restores else FEW)
        self._steps.append((mark, lines))
        if not self.restores or (mark in _TAKES_DOWN and not self._live.tty):
            self.release_steps(every=not self.restores)
        self._preview()

    def release_steps(self, *, every: bool) -> None:
        """Print the steps that are held, or only those that took something down."""
        steps, self._steps, self._live.above = self._steps, [], []
        self._live.show(e for mark, lines in steps if every or mark in _TAKES_DOWN for e in lines)

    def release(self, room: int | None = None, total: str = "") -> None:
        """Print the rows that are held; those that there is no room for share one line.

        That line ends with the run's `total`, so that its own count is not mistaken for it.
        """
        held, self._held, self._live.above = self._held, [], []
        lines = [line for _, row in held for line in row]
        if held and room is not None and len(lines) > room:
            red = [each for each in held if not each[0].verdict.satisfies][: max(0, room - 1)]
            rest = [each[0] for each in held if each not in red]
            # What is red has its card.
            lines = [*_folded(rest, total), *(row[0] for _, row in red)] if room > 0 else []
        self._live.show(lines)

    def _preview(self) -> None:
        self._live.above = [line for _, row in (*self._held, *self._steps) for line in row]
        if self._live.tty and self._live.above:
            self._live.say("")


def _folded(records: Sequence[GateRecord], total: str) -> list[str]:
    """`PASS  P1, P2 and P3; ATTESTED  P4`; only counted, where the names are too long."""
    alike = {verdict: [e for e in records if e.verdict is verdict] for verdict in answer.ORDER}
    remarks = sum(len(listed(each.facts.get("remarks"))) for each in records)
    more = f", with {several(remarks, 'remark')}" if remarks else ""
    more += f"; in total {total}" if total else ""
    names = "; ".join(f"{verdict}  {named(e, nodes=False)}" for verdict, e in alike.items() if e)
    if len(names + more) + 2 > layout.width():
        names = f"{several(len(records), 'row')} not shown"
    return [f"  {names}{more}"] if records else []
