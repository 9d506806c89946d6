"""What the operator reads: a row for each gate as it is decided, and the answer last."""

from __future__ import annotations

import os
from collections import Counter
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance import gates
from rke2_acceptance.applylog.counting import done
from rke2_acceptance.applylog.describe import Stated
from rke2_acceptance.applylog.redaction.redact import redact
from rke2_acceptance.applylog.visible import one_line
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.report import answer, layout
from rke2_acceptance.report.cards import findings_of, listed, named, stated
from rke2_acceptance.session.output import ending
from rke2_acceptance.session.state import REPORT_TROUBLE, SOURCE

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.session.run import Run

_NOT_RUN: Final = {Verdict.BLOCKED, Verdict.UNAUTHORIZED}


class Screen:
    """`-q` leaves the rows out; `-v` brings a row for each node, `-vv` the evidence."""

    def __init__(self, config: pytest.Config, run: Run) -> None:
        self._config, self._run, self._write = config, run, run.live.show
        self._verbose: int = config.getoption("verbose", 0)
        self._wanted = Counter(gate.id for gate, _, _ in run.selected)
        self._width = min(16, max(map(len, self._wanted)))
        self._decided: dict[str, list[GateRecord]] = {}
        reporter = config.pluginmanager.getplugin("terminalreporter")
        run.live.colour = bool(reporter and reporter.hasmarkup)

    def begin(self, target: Sequence[str]) -> None:
        """Which cluster, what is asked of it, and who answers for that."""
        run, source = self._run, self._config.stash[SOURCE]
        asked = {key: e for e, _, key in run.selected if not e.authorized or run.drilling.means(e)}
        what, noun = answer.subject(asked or self._wanted)
        what, who = (
            f"{what}, {answer.several(len(asked or self._wanted), noun)}",
            f"operator {run.operator}",
        )
        if drills := [each for each in asked.values() if each.authorized]:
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
            self._write([""])
        self.notes()

    def notes(self) -> None:
        """Say now what was noted since it was last said."""
        run = self._run
        for note in run.notes[run.told :]:
            self._write(layout.wrapped("note: ", one_line(redact(note)), typed="`" in note))
        run.told = len(run.notes)

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """A gate's row, once it is decided for every node."""
        if self._verbose > 1 and report.failed:
            self._write(
                "\n".join(
                    [report.longreprtext, *(text for _, text in report.sections)]
                ).splitlines()
            )
        record: GateRecord | None = getattr(report, "rke2", None)
        if record is None or report.when != "teardown":
            return
        drill, live = self._run.drilling.narration, self._run.live
        self._write([""] if live.footer else [])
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
        if drill and (undone := drill.undone):
            self._write(layout.wrapped(f"  {undone[0]:<{self._width + 6}}  ", redact(undone[1])))

    def _rows(self, records: Sequence[GateRecord]) -> None:
        worst = min(records, key=lambda each: answer.ORDER.index(each.verdict))
        alike = sum(each.verdict is worst.verdict for each in records)
        nodes = f"{alike} of {self._wanted[worst.gate]}" if worst.node else ""
        margin = f"  {worst.verdict}  {worst.gate}  ".ljust(self._width + 10)
        if worst.verdict.satisfies:
            self._write(layout.wrapped(margin, self._held(worst, nodes)))
        else:
            why = stated(findings_of(worst)[0]) if worst.verdict is Verdict.FAIL else "not decided"
            self._write(
                [
                    layout.clipped(
                        margin + (f"{nodes}: " if alike < len(records) else "") + why,
                        layout.width(),
                    )
                ]
            )
        remarks = listed(worst.facts.get("remarks"))
        for each in [*remarks[:3], f"and {len(remarks) - 3} more"] if remarks[4:] else remarks:
            self._write(layout.wrapped("    remark  ", one_line(str(each))))

    def _held(self, record: GateRecord, nodes: str) -> str:
        gate, said = gates.find(record.gate), Stated.of(record.facts)
        if record.verdict is Verdict.DEFERRED:
            return one_line(record.summary)
        title = one_line(record.title or "").removesuffix(".")
        if gate and gate.short:
            holder = ", ".join(answer.holders(record)) or "one node"
            title = gate.short.format(
                servers=len(self._run.cluster.control_planes), nodes=nodes, holder=holder
            )
        if record.verdict is Verdict.ATTESTED and said:
            return f"{title}: stated by {said.name} at {said.at}"
        more = answer.outage(record.facts) or ("" if nodes in title else nodes)
        return f"{title}: {more}" if more else title

    def end(self) -> None:
        """What is left to say, then the answer; nothing comes after it."""
        run, report = self._run, self._config.option.htmlpath
        for records in self._decided.values():
            self._rows(records)
        trouble = self._config.stash[REPORT_TROUBLE]
        run.notes += trouble
        self.notes()
        end = ending.of(self._config)
        worst = end.cards[0]
        blocked = [each for each in run.records if each.verdict is Verdict.BLOCKED]
        if blocked and worst.word != "BLOCKED" and not self._verbose:
            # That they wait for what is red goes without saying; a lock or a latch does not.
            others = (
                e.summary
                for e in blocked
                if not e.summary.startswith("waits") and worst.word != "FROZEN"
            )
            why = one_line(redact(next(others, "not run")))
            self._write(layout.wrapped("  BLOCKED  ", f"{named(blocked)}: {why}"))
        if {e.phase for e, _, _ in run.selected if not e.own} == set(gates.Phase):
            self._write([f"dod: {answer.rows_met(done.of(end.log))}"])
        if self._verbose:
            self._write([f"{len(run.selected)} selected: {answer.counts(run.verdicts.values())}"])
            self._write(
                f"log: {run.ledger.path} (line {e.seq}, {e.hash[:16]}…)" for e in end.log.lines[-1:]
            )
        self._write([""] if worst.records and len(blocked) < len(run.records) else [])
        self._write(layout.answer_lines(end.cards, whole=self._verbose > 0))
        self._write(
            [f"  report  {min(report, os.path.relpath(report), key=len)}"] if report else []
        )
        self._write([f"  {worst.last}"] if worst.last else [])
