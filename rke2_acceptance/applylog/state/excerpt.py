"""The lines of a log that a run holds in memory: the newest, and older ones that still matter."""

import sys
from collections import deque
from dataclasses import dataclass, field
from operator import attrgetter

from rke2_acceptance import gates
from rke2_acceptance.applylog.health.compact import is_compact
from rke2_acceptance.applylog.record import LineKind, LogLine
from rke2_acceptance.applylog.state.drill_history import SUCCESS_OUTCOMES, parse_steps

MAX_RECENT_LINES = 4_000  # ten times as many as the whole runbook writes
_RunLines = tuple[list[LogLine], list[LogLine]]  # a run's start and end, and its other lines


@dataclass(slots=True)
class LogExcerpt:
    """The newest lines of a log and the older ones that still matter, without their evidence.

    `ValidRecords` keeps the evidence of the current verdicts. The older lines that are kept are the
    first line, every latch, each gate's last line for each verdict, the last restore, and the steps
    of runs that were killed, had a failed step or cleaned up after another run. Of the scheduled
    runs in which nothing changed, only the latest is kept.
    """

    max_recent_lines: int | None = MAX_RECENT_LINES  # None keeps every line.
    current_run: str | None = None  # the run whose lines are all kept
    pinned_run: str | None = None  # a run that is kept even if nothing changed in it
    truncated: bool = False  # whether lines were left out
    _recent: deque[LogLine] = field(default_factory=deque)
    _unchanged: list[LogLine] = field(default_factory=list)
    _unsettled_runs: dict[str, _RunLines] = field(default_factory=dict)
    _retained: dict[object, _RunLines] = field(default_factory=dict)

    def add_line(self, line: LogLine) -> None:
        """Add the next line of the log, and archive the oldest ones if there are too many."""
        fields = {sys.intern(key): value for key, value in line.fields.items() if key != "evidence"}
        if line.kind is LineKind.CHECK:
            fields.pop("facts", None)
        self._recent.append(LogLine(line.seq, line.at, line.run, line.kind, "", line.hash, fields))
        if is_compact(line) and line.run != self.pinned_run:
            self._replace_unchanged_run(line.run)
        # The checks that a compact line stands for are about to be set aside with it.
        if line.kind is LineKind.CHECK:
            return
        while (
            self.max_recent_lines
            and len(self._recent) > self.max_recent_lines
            and self._recent[0].run != self.current_run
        ):
            self.truncated = True
            self._archive_line(self._recent.popleft())

    @property
    def lines(self) -> list[LogLine]:
        """Return all retained lines, oldest first."""
        parts = [*self._retained.values(), *self._unsettled_runs.values()]
        older = {line.seq: line for ends, rest in parts for line in (*ends, *rest)}
        lines = [*older.values(), *self._recent, *self._unchanged]
        return sorted(lines, key=attrgetter("seq"))

    def _replace_unchanged_run(self, run: str) -> None:
        """Make this the one unchanged run that stays, so that such runs displace no others."""
        tail: list[LogLine] = []
        while self._recent and not (
            tail and (tail[-1].run, tail[-1].kind) == (run, LineKind.RUN_START)
        ):
            tail.append(self._recent.pop())
        self._unchanged = [line for line in reversed(tail) if line.run == run]
        self._recent.extend(line for line in reversed(tail) if line.run != run)
        self._unsettled_runs.pop(run, None)

    def _archive_line(self, line: LogLine) -> None:
        """Retain a line that is no longer recent if it still matters, and otherwise drop it."""
        (ends, steps), get_field = (
            self._unsettled_runs.setdefault(line.run, ([], [])),
            line.fields.get,
        )
        gate_id = str(get_field("gate")) if line.kind is LineKind.GATE else ""
        needs_full_history = gate_id in gates.get_rules(gate_id).full_history_gates
        if line.seq == 1 or line.kind is LineKind.LATCH or needs_full_history:
            self._retained[line.seq] = ends, [line]
        elif line.kind in {LineKind.GATE, LineKind.CHECK, LineKind.DEVIATION}:
            self._retained[f"{get_field('gate')} {get_field('node')} {get_field('verdict')}"] = (
                ends,
                [line],
            )
        if line.kind is LineKind.STEP:
            steps.append(line)
            if "clocks" in line.fields:
                self._retained["restore"] = ends, steps
        elif line.kind in {LineKind.RUN_START, LineKind.RUN_END}:
            ends.append(line)
            if line.kind is LineKind.RUN_END and _ended_cleanly(steps):
                del self._unsettled_runs[line.run]


def _ended_cleanly(steps: list[LogLine]) -> bool:
    """Return whether all of a run's steps succeeded and none was about another run."""
    all_from_this_run = all(line.fields.get("of", line.run) == line.run for line in steps)
    return all_from_this_run and all(
        step.outcome in SUCCESS_OUTCOMES for step in parse_steps(steps)
    )
