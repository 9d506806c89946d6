"""Gives each gate one row in pytest-html's table, with what it expected and observed.

After a test's teardown, pytest-html builds a row for each stage that it finds interesting. A gate
gets exactly one row, which belongs to the first stage that went wrong.
"""

import re
from collections.abc import Generator, Sequence
from dataclasses import dataclass
from typing import Any, Final

import pytest
from pytest_html import extras

from rke2_acceptance.common.messages.text import format_duration
from rke2_acceptance.procedures import gates
from rke2_acceptance.records.applylog.describe import format_utc
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.redaction.redact import redact
from rke2_acceptance.records.report.pages.evidence import escape_html
from rke2_acceptance.records.report.pages.observations import list_expected, list_observed
from rke2_acceptance.records.report.pages.templating import format_paragraphs
from rke2_acceptance.session.output import run_summary
lazy from rke2_acceptance.records.applylog.record import GateRecord

_NO_LOG_OUTPUT: Final = ["No log output captured."]
_RESULT_CELL: Final = re.compile(r'<td class="col-result">(\w+)</td>')
_FILTER_LABEL: Final = re.compile(r'(data-test-result="(\w+)"[^<>]*>\s*<span class="\2">)\d+ [^<]*')
# Programs read these cells, hidden ones too. The sortable ones become keys of the row's data.
_HEADER: Final = (
    '<th class="sortable" data-column-type="testId">Gate</th>',
    '<th class="sortable" data-column-type="verdict">Verdict</th>',
    '<th class="sortable" data-column-type="node">Node</th>',
    '<th class="col-summary">Summary</th>',
    '<th class="col-seconds">Duration</th>',
    "<th>Started</th>",
    '<th class="sortable col-result" data-column-type="result">Result</th>',
    "<th>Expected</th>",
    "<th>Observed</th>",
    '<th class="col-links">Links</th>',
)


@dataclass(frozen=True, slots=True)
class _Row:
    """The text of a row, before it is escaped."""

    key: str
    gate: str
    verdict: str
    node: str = ""
    summary: str = ""
    seconds: str = ""
    started: str = ""
    expected: Sequence[str] = ()
    observed: Sequence[str] = ()


class ResultRowsPlugin:
    """Implements pytest-html's hooks for its table of results.

    The hooks are wrappers, so that other plugins extend the suite's columns, and so that whatever
    they add is redacted.

    Attributes:
        keys: The keys of the gates that have a row. An interrupted gate may have none.
        captured_output: The sections of output that pytest captured, by gate key.
    """

    def __init__(self) -> None:
        self.keys: set[str] = set()
        self.captured_output: dict[str, list[tuple[str, str]]] = {}
        self._reports_by_test: dict[str, list[pytest.TestReport]] = {}
        self._rows_by_report_id: dict[int, _Row] = {}
        self._evidence_extras: dict[str, dict[str, str | None]] = {}
        self._verdicts_by_result: dict[str, set[str]] = {}

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Choose, after teardown, the test stage whose report provides the row."""
        reports = self._reports_by_test.setdefault(report.nodeid, [])
        reports.append(report)
        if report.when != "teardown":
            return
        row_report = _choose_row_report(reports)
        record: GateRecord | None = getattr(report, "rke2", None)
        if record is None:
            row = _build_row_without_record(row_report)
        else:
            row = _build_row(run_summary.redact_record(record))
            self.captured_output[row.key] = report.sections
            extra = self._evidence_extras.setdefault(row.key, extras.html(""))
            vars(report)["extras"] = [*getattr(report, "extras", ()), extra]
        self._rows_by_report_id[id(row_report)] = row
        self.keys.add(row.key)

    def set_evidence(self, key: str, markup: str) -> None:
        """Fill the extra that was reserved in a gate's row, if the gate has a row.

        This waits for the end of the run, because all gates share one limit on the page's size.
        """
        if key in self._evidence_extras:
            self._evidence_extras[key]["content"] = markup

    def rename_filters(self, page: str) -> str:
        """Return the page with each of pytest-html's filters named after the verdicts it selects.

        Its own labels count rows instead of gates, and call a BLOCKED gate skipped.
        """

        def rename(match: re.Match[str]) -> str:
            verdicts = sorted(self._verdicts_by_result.get(match[2], [match[2]]))
            return match[1] + escape_html(", ".join(verdicts))

        return _FILTER_LABEL.sub(rename, page)

    @pytest.hookimpl(optionalhook=True, wrapper=True)
    def pytest_html_results_table_header(self, cells: list[str]) -> Generator[None, object, object]:
        """Define the columns."""
        cells[:] = _HEADER
        return (yield from _redact_additions(cells))

    @pytest.hookimpl(optionalhook=True, wrapper=True)
    def pytest_html_results_table_row(
        self, report: Any, cells: list[str]
    ) -> Generator[None, object, object]:
        """Keep one row for each gate, and drop the rows of its other test stages."""
        row = self._rows_by_report_id.get(id(report))
        result_cell, *_, links_cell = cells
        cells[:] = _format_cells(row or _build_row_without_record(report), result_cell, links_cell)
        if row and (match := _RESULT_CELL.fullmatch(result_cell)):
            self._verdicts_by_result.setdefault(match[1].lower(), set()).add(row.verdict)
        result = yield from _redact_additions(cells)
        if row is None and report.when != "collect":
            cells.clear()
        return result

    @pytest.hookimpl(optionalhook=True, wrapper=True)
    def pytest_html_results_table_html(
        self, report: Any, data: list[str]
    ) -> Generator[None, object, object]:
        """Drop the row's log if there is no output, or the row already explains a skip."""
        row = self._rows_by_report_id.get(id(report))
        if row and row.observed and (report.skipped or data == _NO_LOG_OUTPUT):
            data.clear()
        original = list(data)
        result = yield from _redact_additions(data)
        if data and data != original:
            # The style sheet folds a log away unless it has this mark.
            data.append('<span class="from-plugin"></span>')
        return result


def _redact_additions(fragments: list[str]) -> Generator[None, object, object]:
    """Let the other plugins run a hook, and redact the HTML that they add to the list."""
    already_redacted = set(fragments)
    result = yield
    fragments[:] = [
        fragment if fragment in already_redacted else redact(fragment)
        for fragment in map(str, fragments)
    ]
    return result


def _choose_row_report(reports: list[pytest.TestReport]) -> pytest.TestReport:
    """Return the first failed report, or else the first skipped one, or else that of the call."""
    for outcome in ("failed", "skipped"):
        for stage in reports:
            if stage.outcome == outcome:
                return stage
    return next((stage for stage in reports if stage.when == "call"), reports[-1])


def _build_row(record: GateRecord) -> _Row:
    """Return the row of a gate or a check that has a verdict."""
    return _Row(
        key=record.key,
        gate=record.gate,
        verdict=record.verdict,
        node=record.node or "",
        summary=record.summary,
        seconds=format_duration(record.seconds),
        started=format_utc(record.started),
        expected=list_expected(record),
        observed=list_observed(record),
    )


def _build_row_without_record(report: pytest.TestReport | pytest.CollectReport) -> _Row:
    """Return the row of a drill that is not due, or of a test that is neither gate nor check."""
    properties = {name: str(value) for name, value in getattr(report, "user_properties", ())}
    gate = gates.find_gate(properties.get("gate", ""))
    if gate is None or not report.skipped:
        return _Row(key=report.nodeid, gate=report.nodeid, verdict=report.outcome)
    summary = properties.get("summary", "")
    return _Row(
        key=gate.id,
        gate=gate.id,
        verdict=properties.get("verdict", report.outcome),
        summary=summary,
        expected=[gate.title],
        observed=[summary],
    )


def _format_cells(row: _Row, result_cell: str, links_cell: str) -> list[str]:
    """Return a row's HTML cells, including the two of pytest-html's own that are kept."""
    verdict = escape_html(row.verdict)
    return [
        _format_cell("testId", row.gate),
        f'<td class="col-verdict badge {verdict}" id="gate-{escape_html(row.key)}">{verdict}</td>',
        _format_cell("node", row.node),
        _format_cell("summary", row.summary),
        _format_cell("seconds", row.seconds),
        _format_cell("started", row.started),
        result_cell,
        f'<td class="col-expected">{format_paragraphs(row.expected)}</td>',
        f'<td class="col-observed">{format_paragraphs(row.observed)}</td>',
        # Browsers refuse to navigate to a data URL, but they do download one.
        links_cell.replace(' href="data:', ' download href="data:'),
    ]


def _format_cell(column: str, text: str) -> str:
    """Return a cell with one line of escaped text."""
    return f'<td class="col-{column}">{escape_html(to_single_line(text))}</td>'
