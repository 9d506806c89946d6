"""The lines of a log that a run holds in memory: the newest, and older ones that still matter."""

from __future__ import annotations

import sys
from collections import deque
from dataclasses import dataclass, field
from typing import Final

from rke2_acceptance.applylog.counting.drill_history import GOOD, steps_of
from rke2_acceptance.applylog.record import Kind, Line

NEWEST: Final = 4_000
"""Lines: ten times the whole runbook."""

_IN_ORDER: Final = ("F2.enc-i", "G.3")
"""Gates that are judged by all their earlier records."""


@dataclass(slots=True)
class _Run:
    ends: list[Line] = field(default_factory=list)
    steps: list[Line] = field(default_factory=list)


@dataclass(slots=True)
class Excerpt:
    """Evidence is left out; that of what counts now is in the books.

    Of older lines stay: the first, every latch, each gate's last of each verdict, the last restore,
    and the steps of a run that was killed, had trouble, or cleared up after another one.

    Attributes:
        most: how many of the newest stay; None is all.
        own: the run of which every line stays.
        cut: whether lines were left out.
    """

    most: int | None = NEWEST
    own: str | None = None
    cut: bool = False
    _newest: deque[Line] = field(default_factory=deque)
    _open: dict[str, _Run] = field(default_factory=dict)
    _lasting: dict[object, tuple[list[Line], list[Line]]] = field(default_factory=dict)

    def take(self, line: Line) -> None:
        """Take the next line in."""
        fields = {sys.intern(key): each for key, each in line.fields.items() if key != "evidence"}
        if line.kind is Kind.CHECK:
            fields.pop("facts", None)
        self._newest.append(Line(line.seq, line.at, line.run, line.kind, "", line.hash, fields))
        if self.most and len(self._newest) > self.most and self._newest[0].run != self.own:
            self.cut = True
            self._age(self._newest.popleft())

    @property
    def lines(self) -> list[Line]:
        """Oldest first."""
        parts = [*self._lasting.values(), *((run.ends, run.steps) for run in self._open.values())]
        older = {line.seq: line for ends, rest in parts for line in (*ends, *rest)}
        return [*(older[seq] for seq in sorted(older)), *self._newest]

    def _age(self, line: Line) -> None:
        run, said = self._open.setdefault(line.run, _Run()), line.fields.get
        in_order = line.kind is Kind.GATE and said("gate") in _IN_ORDER
        if line.seq == 1 or line.kind is Kind.LATCH or in_order:
            self._lasting[line.seq] = run.ends, [line]
        elif line.kind in {Kind.GATE, Kind.CHECK, Kind.DEVIATION}:
            self._lasting[f"{said('gate')} {said('node')} {said('verdict')}"] = run.ends, [line]
        if line.kind is Kind.STEP:
            run.steps.append(line)
            if "clocks" in line.fields:
                self._lasting["restore"] = run.ends, run.steps
        elif line.kind in {Kind.RUN_START, Kind.RUN_END}:
            run.ends.append(line)
            if line.kind is Kind.RUN_END and _tidy(run.steps):
                del self._open[line.run]


def _tidy(steps: list[Line]) -> bool:
    own = all(line.fields.get("of", line.run) == line.run for line in steps)
    return own and all(step.outcome in GOOD for step in steps_of(steps))
