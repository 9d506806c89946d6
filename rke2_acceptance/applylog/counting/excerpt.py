"""The lines of a log that a run holds in memory: the newest, and older ones that still matter."""

import sys
from collections import deque
from dataclasses import dataclass, field
from operator import attrgetter

from rke2_acceptance.applylog.counting.drill_history import GOOD, steps_of
from rke2_acceptance.applylog.health.compact import is_compact
from rke2_acceptance.applylog.record import Kind, Line

NEWEST = 4_000  # lines: ten times the whole runbook
_IN_ORDER = ("F2.enc-i", "G.3")  # gates that are judged by all their earlier records
_OfARun = tuple[list[Line], list[Line]]  # its start and end, and other lines


@dataclass(slots=True)
class Excerpt:
    """Evidence is left out; that of what counts now is in the books.

    Of older lines stay: the first, every latch, each gate's last of each verdict, the last restore,
    and the steps of a run that was killed, had trouble, or cleared up after another one.
    Of the scheduled runs in which nothing changed, only the latest stays.
    """

    most: int | None = NEWEST  # how many of the newest stay; None is all
    own: str | None = None  # the run of which every line stays
    pinned: str | None = None  # a run that stays even if nothing changed in it
    cut: bool = False  # whether lines were left out
    _newest: deque[Line] = field(default_factory=deque)
    _unchanged: list[Line] = field(default_factory=list)
    _open: dict[str, _OfARun] = field(default_factory=dict)
    _lasting: dict[object, _OfARun] = field(default_factory=dict)

    def take(self, line: Line) -> None:
        """Take the next line in."""
        fields = {sys.intern(key): each for key, each in line.fields.items() if key != "evidence"}
        if line.kind is Kind.CHECK:
            fields.pop("facts", None)
        self._newest.append(Line(line.seq, line.at, line.run, line.kind, "", line.hash, fields))
        if is_compact(line) and line.run != self.pinned:
            self._set_aside(line.run)
        # The checks that a compact line stands for are about to be set aside with it.
        if line.kind is Kind.CHECK:
            return
        while self.most and len(self._newest) > self.most and self._newest[0].run != self.own:
            self.cut = True
            self._age(self._newest.popleft())

    @property
    def lines(self) -> list[Line]:
        """Oldest first."""
        parts = [*self._lasting.values(), *self._open.values()]
        older = {line.seq: line for ends, rest in parts for line in (*ends, *rest)}
        lines = [*older.values(), *self._newest, *self._unchanged]
        return sorted(lines, key=attrgetter("seq"))

    def _set_aside(self, run: str) -> None:
        """Make this the one unchanged run that stays, so that such runs displace no others."""
        tail: list[Line] = []
        while self._newest and not (
            tail and (tail[-1].run, tail[-1].kind) == (run, Kind.RUN_START)
        ):
            tail.append(self._newest.pop())
        self._unchanged = [line for line in reversed(tail) if line.run == run]
        self._newest.extend(line for line in reversed(tail) if line.run != run)
        self._open.pop(run, None)

    def _age(self, line: Line) -> None:
        (ends, steps), said = self._open.setdefault(line.run, ([], [])), line.fields.get
        in_order = line.kind is Kind.GATE and said("gate") in _IN_ORDER
        if line.seq == 1 or line.kind is Kind.LATCH or in_order:
            self._lasting[line.seq] = ends, [line]
        elif line.kind in {Kind.GATE, Kind.CHECK, Kind.DEVIATION}:
            self._lasting[f"{said('gate')} {said('node')} {said('verdict')}"] = ends, [line]
        if line.kind is Kind.STEP:
            steps.append(line)
            if "clocks" in line.fields:
                self._lasting["restore"] = ends, steps
        elif line.kind in {Kind.RUN_START, Kind.RUN_END}:
            ends.append(line)
            if line.kind is Kind.RUN_END and _tidy(steps):
                del self._open[line.run]


def _tidy(steps: list[Line]) -> bool:
    own = all(line.fields.get("of", line.run) == line.run for line in steps)
    return own and all(step.outcome in GOOD for step in steps_of(steps))
