"""What the operator reads: a row for each gate as it is decided, and the answer last."""

from __future__ import annotations

import os
from collections import Counter
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance import gates
from rke2_acceptance.applylog.describe import Attestation
from rke2_acceptance.applylog.escaping import to_single_line
from rke2_acceptance.applylog.redaction.redact import redact
from rke2_acceptance.applylog.state import done_progress
from rke2_acceptance.applylog.state.valid_records import RESTORE_GATE
from rke2_acceptance.inventory.text import format_count
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.report import layout
from rke2_acceptance.report import run_summary as answer
from rke2_acceptance.report.cards import format_gate_names
from rke2_acceptance.report.findings import as_list, format_finding_headline, get_record_findings
from rke2_acceptance.report.target_options import add_target_options, parse_target_options
from rke2_acceptance.session.output import run_summary
from rke2_acceptance.session.output.rows import RowBuffer
from rke2_acceptance.session.state import INVENTORY_SOURCE, REPORT_ERRORS

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.session.run import Run

_NOT_RUN: Final = {Verdict.BLOCKED, Verdict.UNAUTHORIZED}
_MAX_LINES, _MAX_LINES_WITH_DRILL, _MAX_LINES_WHEN_FROZEN = 25, 40, 15


class Screen:
    """`-q` leaves the rows out; `-v` brings a row for each node, `-vv` the evidence."""

    def __init__(self, config: pytest.Config, run: Run) -> None:
        self._config, self._run, self._write = config, run, run.live.print_results
        self._verbose: int = config.getoption("verbose", 0)
        self._expected_counts = Counter(gate.id for gate, _, _ in run.selected)
        self._gate_id_width = min(16, max(map(len, self._expected_counts)))
        self._pending_records: dict[str, list[GateRecord]] = {}
        self._runnable_gates = {
            key: e
            for e, _, key in run.selected
            if not e.needs_authorization or run.drills.is_in_scope(e)
        }
        restores = RESTORE_GATE in self._runnable_gates and self._verbose <= 0
        self._row_buffer = RowBuffer(
            run.live, len({e.id for e in self._runnable_gates.values()}), has_restore=restores
        )
        self._max_lines, run.live.on_step = _MAX_LINES, self._row_buffer.add_step
        reporter = config.pluginmanager.getplugin("terminalreporter")
        run.live.use_color = bool(reporter and reporter.hasmarkup)

    def print_header(self, header_lines: Sequence[str]) -> None:
        """Which cluster, what is asked of it, and who answers for that."""
        run, source, asked = self._run, self._config.stash[INVENTORY_SOURCE], self._runnable_gates
        what, noun = answer.describe_selection(asked or self._expected_counts)
        drills = [each for each in asked.values() if each.needs_authorization]
        count = len(run.selected if self._config.option.adopt else asked or self._expected_counts)
        noun = "drill" if drills and all(each.drill for each in asked.values()) else noun
        what, who = f"{what}, {format_count(count, noun)}", f"operator {run.operator}"
        if what.startswith("your checks"):
            what = f"{format_count(count, noun)} of your own"
        if drills:
            until = datetime.now(UTC) + timedelta(seconds=run.drills.window)
            who = f"authorized by {run.drills.authorized_by} until {until:%H:%M}Z"
            if len(asked) == 1:
                what = f"drill {drills[0].id}, {drills[0].short_title or drills[0].title}"
        cluster = f"{run.cluster.name} ({'rehearsal' if run.cluster.rehearsal else 'REAL'})"
        if self._verbose >= 0:
            self._write(layout.wrap_text("", redact(f"{cluster} | {what} | {who}")))
            # What was not typed is told.
            unseen = ("(from --" not in source, str(self._config.option.reports).startswith(".."))
            self._write(
                each
                for each, told in zip(header_lines, unseen, strict=True)
                if told or self._verbose
            )
            self._write([] if self._row_buffer.has_restore else [""])
        self.print_new_notes()

    def print_new_notes(self) -> None:
        """Say now what was noted since it was last said."""
        self._write(self._take_new_notes())

    def _take_new_notes(self) -> Iterator[str]:
        run = self._run
        new, run.printed_note_count = run.notes[run.printed_note_count :], len(run.notes)
        above = ""
        for note in new:
            margin, label, text = "note: ", "", to_single_line(redact(note))
            if text.startswith(("seen: ", "look: ")):
                label, _, text = text.partition(": ")
                margin = f"  {label if label != above else '':<8}"
            above, text = label, add_target_options(text, parse_target_options(run.command))
            yield from layout.wrap_text(margin, text, keep_commands="`" in text or label == "look")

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
        drill, live = self._run.drills.progress, self._run.live
        # Of a restore that is not whole, the card says all that is to be read now.
        brief = (record.gate == RESTORE_GATE) != record.verdict.satisfies_dependents
        if stepped := bool(live.footer):
            self._row_buffer.flush_steps(include_all=not brief)
            self._write([] if self._row_buffer.has_restore else [""])
            self._max_lines = _MAX_LINES_WITH_DRILL
        self._run.drills.progress = live.footer = None
        record = run_summary.redact_record(record)
        if self._verbose > 0:
            self._write(
                layout.wrap_text(
                    f"  {record.verdict}  {record.key}  ", to_single_line(record.summary)
                )
            )
        elif (
            not self._verbose
            and record.verdict not in _NOT_RUN
            and not record.gate.endswith(".undo")
        ):
            records = self._pending_records.setdefault(record.gate, [])
            records.append(record)
            if len(records) >= self._expected_counts[record.gate]:
                self._add_gate_row(self._pending_records.pop(record.gate))
        if (undone := drill and drill.recovery_line) or (
            stepped and record.verdict.satisfies_dependents
        ):
            self._row_buffer.flush_rows()
        if undone:
            self._write(layout.wrap_text(f"  {undone[0]:<9}  ", redact(undone[1])))

    def _add_gate_row(self, records: Sequence[GateRecord]) -> None:
        worst = min(records, key=lambda each: answer.VERDICT_ORDER.index(each.verdict))
        alike = sum(each.verdict is worst.verdict for each in records)
        nodes = f"{alike} of {self._expected_counts[worst.gate]}" if worst.node else ""
        margin = f"  {worst.verdict}  {worst.gate}  ".ljust(self._gate_id_width + 10)
        if worst.verdict.satisfies_dependents:
            lines = layout.wrap_text(margin, self._describe_satisfied_gate(worst, nodes))
        else:
            why = (
                format_finding_headline(get_record_findings(worst)[0])
                if worst.verdict is Verdict.FAIL
                else "not decided"
            )
            some = f"{nodes}: " if alike < len(records) else ""
            lines = [layout.truncate_text(margin + some + why, layout.get_terminal_width())]
        for each in layout.limit_rows(as_list(worst.facts.get("remarks")), 3):
            lines += layout.wrap_text("    remark  ", to_single_line(str(each)))
        self._row_buffer.add_gate_row(worst, lines)

    def _describe_satisfied_gate(self, record: GateRecord, nodes: str) -> str:
        gate, said = gates.find_gate(record.gate), Attestation.from_facts(record.facts)
        if record.verdict is Verdict.DEFERRED:
            return to_single_line(record.summary).replace("; next: ", "; ")
        title = to_single_line(record.title or "").removesuffix(".")
        if gate and gate.short_title:
            holder = ", ".join(answer.list_vip_holders(record)) or "one node"
            title = gate.short_title.format(
                servers=len(self._run.cluster.control_planes), nodes=nodes, holder=holder
            )
        if record.verdict is Verdict.ATTESTED and said:
            today = said.at.startswith(f"{datetime.now(UTC):%Y-%m-%d}")
            return (
                f"{title}: stated by {said.name}, {said.at[11:16] + 'Z' if today else said.at[:10]}"
            )
        more = answer.format_api_outage(record.facts) or ("" if nodes in title else nodes)
        return f"{title}: {more}" if more else title

    def print_summary(self) -> None:
        """What is left to say, then the answer; nothing comes after it."""
        run, report, end = (
            self._run,
            self._config.option.htmlpath,
            run_summary.get_run_summary(self._config),
        )
        worst, run.live.footer = end.cards[0], None
        self._row_buffer.flush_steps(include_all=worst.status != "FROZEN")
        for records in self._pending_records.values():
            self._add_gate_row(records)
        trouble = self._config.stash[REPORT_ERRORS]
        run.notes += trouble
        before = [*self._take_new_notes(), *self._format_summary_preamble(end)]
        after = [f"  report  {min(report, os.path.relpath(report), key=len)}"] if report else []
        after += [f"  {worst.footer}"] if worst.footer else []
        room = (
            (_MAX_LINES_WHEN_FROZEN if worst.status == "FROZEN" else self._max_lines)
            - run.live.printed_line_count
            - len(before + after)
        )
        told = layout.format_cards(end.cards, show_all=self._verbose > 0, max_lines=room - 1)
        # Several cards need more than a screen anyway; what passed keeps its line.
        left = max(room - len(told), 1 if end.cards[1:] else 0)
        self._row_buffer.flush_rows(
            left if worst.records else None, answer.format_verdict_counts(run.verdicts.values())
        )
        self._write([*before, *told, *after])

    def _format_summary_preamble(self, summary: run_summary.RunSummary) -> Iterator[str]:
        """What stands between the rows and the answer."""
        run, worst = self._run, summary.cards[0]
        blocked = [each for each in summary.records if each.verdict is Verdict.BLOCKED]
        if blocked and worst.status not in {"BLOCKED", "FROZEN"} and not self._verbose:
            # That they wait for what is red goes without saying; a lock or a latch does not.
            others = (
                format_finding_headline(get_record_findings(e)[0])
                for e in blocked
                if not e.summary.startswith("waits")
            )
            why = next(others, "not run, because of what follows" if worst.records else "not run")
            yield from layout.wrap_text("  BLOCKED  ", f"{format_gate_names(blocked)}: {why}")
        if {e.phase for e, _, _ in run.selected if not e.is_custom} == set(gates.Phase):
            yield f"dod: {answer.format_done_summary(done_progress.compute_done_progress(summary.log))}"
        if self._verbose:
            yield (
                f"{len(run.selected)} selected: "
                f"{answer.format_verdict_counts(run.verdicts.values())}"
            )
            for last in summary.log.lines[-1:]:
                yield f"log: {run.ledger.path} (line {last.seq}, {last.hash[:16]}…)"
        if worst.records and len(blocked) < len(run.records):
            yield ""
