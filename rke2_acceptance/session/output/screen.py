"""What the operator reads: a row for each gate as it is decided, and the answer last."""

from __future__ import annotations

import os
from collections import Counter
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance import gates
from rke2_acceptance.applylog.counting import done
from rke2_acceptance.applylog.counting.book import RESTORE
from rke2_acceptance.applylog.describe import Stated
from rke2_acceptance.applylog.redaction.redact import redact
from rke2_acceptance.applylog.visible import one_line
from rke2_acceptance.inventory.text import several
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.report import answer, layout
from rke2_acceptance.report.cards import named
from rke2_acceptance.report.command_line import add_target, target_of
from rke2_acceptance.report.findings import findings_of, listed, stated
from rke2_acceptance.session.output import ending
from rke2_acceptance.session.output.rows import Rows
from rke2_acceptance.session.state import REPORT_TROUBLE, SOURCE

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.session.run import Run

_NOT_RUN: Final = {Verdict.BLOCKED, Verdict.UNAUTHORIZED}
_LINES, _WITH_A_DRILL, _FROZEN = 25, 40, 15


class Screen:
    """`-q` leaves the rows out; `-v` brings a row for each node, `-vv` the evidence."""

    def __init__(self, config: pytest.Config, run: Run) -> None:
        self._config, self._run, self._write = config, run, run.live.show
        self._verbose: int = config.getoption("verbose", 0)
        self._wanted = Counter(gate.id for gate, _, _ in run.selected)
        self._width = min(16, max(map(len, self._wanted)))
        self._decided: dict[str, list[GateRecord]] = {}
        self._asked = {
            key: e for e, _, key in run.selected if not e.authorized or run.drilling.means(e)
        }
        restores = RESTORE in self._asked and self._verbose <= 0
        self._above = Rows(run.live, len({e.id for e in self._asked.values()}), restores=restores)
        self._room, run.live.on_step = _LINES, self._above.step
        reporter = config.pluginmanager.getplugin("terminalreporter")
        run.live.colour = bool(reporter and reporter.hasmarkup)

    def begin(self, target: Sequence[str]) -> None:
        """Which cluster, what is asked of it, and who answers for that."""
        run, source, asked = self._run, self._config.stash[SOURCE], self._asked
        what, noun = answer.subject(asked or self._wanted)
        drills = [each for each in asked.values() if each.authorized]
        count = len(run.selected if self._config.option.adopt else asked or self._wanted)
        noun = "drill" if drills and all(each.drill for each in asked.values()) else noun
        what, who = f"{what}, {several(count, noun)}", f"operator {run.operator}"
        if what.startswith("your checks"):
            what = f"{several(count, noun)} of your own"
        if drills:
            until = datetime.now(UTC) + timedelta(seconds=run.drilling.window)
            who = f"authorized by {run.drilling.name} until {until:%H:%M}Z"
            if len(asked) == 1:
                what = f"drill {drills[0].id}, {drills[0].short or drills[0].title}"
        cluster = f"{run.cluster.name} ({'rehearsal' if run.cluster.rehearsal else 'REAL'})"
        if self._verbose >= 0:
            self._write(layout.wrapped("", redact(f"{cluster} | {what} | {who}")))
            # What was not typed is told.
            unseen = ("(from --" not in source, str(self._config.option.reports).startswith(".."))
            self._write(
                each for each, told in zip(target, unseen, strict=True) if told or self._verbose
            )
            self._write([] if self._above.restores else [""])
        self.notes()

    def notes(self) -> None:
        """Say now what was noted since it was last said."""
        self._write(self._noted())

    def _noted(self) -> Iterator[str]:
        run = self._run
        new, run.told = run.notes[run.told :], len(run.notes)
        above = ""
        for note in new:
            margin, label, text = "note: ", "", one_line(redact(note))
            if text.startswith(("seen: ", "look: ")):
                label, _, text = text.partition(": ")
                margin = f"  {label if label != above else '':<8}"
            above, text = label, add_target(text, target_of(run.command))
            yield from layout.wrapped(margin, text, typed="`" in text or label == "look")

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """A gate's row, once it is decided for every node."""
        if self._verbose > 1 and report.failed:
            # What a test printed is indented, so that none of it can pass for a verdict.
            printed = (f"  | {e}" for _, text in report.sections for e in text.splitlines())
            self._write([*report.longreprtext.splitlines(), *printed])
        record: GateRecord | None = getattr(report, "rke2", None)
        if record is None or report.when != "teardown":
            return
        drill, live = self._run.drilling.narration, self._run.live
        # Of a restore that is not whole, the card says all that is to be read now.
        brief = (record.gate == RESTORE) != record.verdict.satisfies
        if stepped := bool(live.footer):
            self._above.release_steps(every=not brief)
            self._write([] if self._above.restores else [""])
            self._room = _WITH_A_DRILL
        self._run.drilling.narration = live.footer = None
        record = ending.redacted(record)
        if self._verbose > 0:
            self._write(
                layout.wrapped(f"  {record.verdict}  {record.key}  ", one_line(record.summary))
            )
        elif (
            not self._verbose
            and record.verdict not in _NOT_RUN
            and not record.gate.endswith(".undo")
        ):
            records = self._decided.setdefault(record.gate, [])
            records.append(record)
            if len(records) >= self._wanted[record.gate]:
                self._rows(self._decided.pop(record.gate))
        if (undone := drill and drill.undone) or (stepped and record.verdict.satisfies):
            self._above.release()
        if undone:
            self._write(layout.wrapped(f"  {undone[0]:<9}  ", redact(undone[1])))

    def _rows(self, records: Sequence[GateRecord]) -> None:
        worst = min(records, key=lambda each: answer.ORDER.index(each.verdict))
        alike = sum(each.verdict is worst.verdict for each in records)
        nodes = f"{alike} of {self._wanted[worst.gate]}" if worst.node else ""
        margin = f"  {worst.verdict}  {worst.gate}  ".ljust(self._width + 10)
        if worst.verdict.satisfies:
            lines = layout.wrapped(margin, self._held(worst, nodes))
        else:
            why = stated(findings_of(worst)[0]) if worst.verdict is Verdict.FAIL else "not decided"
            some = f"{nodes}: " if alike < len(records) else ""
            lines = [layout.clipped(margin + some + why, layout.width())]
        for each in layout.first(listed(worst.facts.get("remarks")), 3):
            lines += layout.wrapped("    remark  ", one_line(str(each)))
        self._above.gate(worst, lines)

    def _held(self, record: GateRecord, nodes: str) -> str:
        gate, said = gates.find(record.gate), Stated.of(record.facts)
        if record.verdict is Verdict.DEFERRED:
            return one_line(record.summary).replace("; next: ", "; ")
        title = one_line(record.title or "").removesuffix(".")
        if gate and gate.short:
            holder = ", ".join(answer.holders(record)) or "one node"
            title = gate.short.format(
                servers=len(self._run.cluster.control_planes), nodes=nodes, holder=holder
            )
        if record.verdict is Verdict.ATTESTED and said:
            today = said.at.startswith(f"{datetime.now(UTC):%Y-%m-%d}")
            return (
                f"{title}: stated by {said.name}, {said.at[11:16] + 'Z' if today else said.at[:10]}"
            )
        more = answer.outage(record.facts) or ("" if nodes in title else nodes)
        return f"{title}: {more}" if more else title

    def end(self) -> None:
        """What is left to say, then the answer; nothing comes after it."""
        run, report, end = self._run, self._config.option.htmlpath, ending.of(self._config)
        worst, run.live.footer = end.cards[0], None
        self._above.release_steps(every=worst.word != "FROZEN")
        for records in self._decided.values():
            self._rows(records)
        trouble = self._config.stash[REPORT_TROUBLE]
        run.notes += trouble
        before = [*self._noted(), *self._besides(end)]
        after = [f"  report  {min(report, os.path.relpath(report), key=len)}"] if report else []
        after += [f"  {worst.last}"] if worst.last else []
        room = (
            (_FROZEN if worst.word == "FROZEN" else self._room)
            - run.live.lines
            - len(before + after)
        )
        told = layout.answer_lines(end.cards, whole=self._verbose > 0, room=room - 1)
        # Several cards need more than a screen anyway; what passed keeps its line.
        left = max(room - len(told), 1 if end.cards[1:] else 0)
        self._above.release(left if worst.records else None, answer.counts(run.verdicts.values()))
        self._write([*before, *told, *after])

    def _besides(self, end: ending.Ending) -> Iterator[str]:
        """What stands between the rows and the answer."""
        run, worst = self._run, end.cards[0]
        blocked = [each for each in end.records if each.verdict is Verdict.BLOCKED]
        if blocked and worst.word not in {"BLOCKED", "FROZEN"} and not self._verbose:
            # That they wait for what is red goes without saying; a lock or a latch does not.
            others = (
                stated(findings_of(e)[0]) for e in blocked if not e.summary.startswith("waits")
            )
            why = next(others, "not run, because of what follows" if worst.records else "not run")
            yield from layout.wrapped("  BLOCKED  ", f"{named(blocked)}: {why}")
        if {e.phase for e, _, _ in run.selected if not e.own} == set(gates.Phase):
            yield f"dod: {answer.rows_met(done.of(end.log))}"
        if self._verbose:
            yield f"{len(run.selected)} selected: {answer.counts(run.verdicts.values())}"
            for last in end.log.lines[-1:]:
                yield f"log: {run.ledger.path} (line {last.seq}, {last.hash[:16]}…)"
        if worst.records and len(blocked) < len(run.records):
            yield ""
