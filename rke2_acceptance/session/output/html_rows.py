"""Replaces pytest-html's page with the suite's, keeping its data for programs that read it.

After a test's teardown, pytest-html builds a row for each stage that it finds interesting. A gate
gets exactly one row, which belongs to the first stage that went wrong.
"""

from __future__ import annotations

import re
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import pytest

from rke2_acceptance.applylog.describe import format_utc
from rke2_acceptance.applylog.escaping import to_single_line
from rke2_acceptance.applylog.redaction.redact import redact
from rke2_acceptance.inventory.health_checks import are_all_health_checks
from rke2_acceptance.inventory.text import format_duration
from rke2_acceptance.report.health.page import render_health_page
from rke2_acceptance.report.pages import render, templating
from rke2_acceptance.report.pages.evidence import escape_html
from rke2_acceptance.session.health.settings import LEFT_OUT_CHECKS
from rke2_acceptance.session.output import run_summary
from rke2_acceptance.session.state import CLUSTER, ROLL_REQUEST

if TYPE_CHECKING:
    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.session.run import Run

_ROW_ATTRIBUTE: Final = "rke2_row"
_NO_LOG_OUTPUT: Final = ["No log output captured."]
_PYTEST_HTML_DATA = re.compile(
    r'<p class="run-count">[^<]*</p>|<div id="data-container" [^>]*></div>'
)


class HtmlReportPlugin:
    """Implements pytest-html's hooks for a run of gates or checks."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._reports_by_test: dict[str, list[pytest.TestReport]] = {}
        self._row_report_ids: set[int] = set()
        self._captured_output: dict[str, list[tuple[str, str]]] = {}

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Choose, after teardown, the test stage whose report provides the row."""
        reports = self._reports_by_test.setdefault(report.nodeid, [])
        reports.append(report)
        if report.when != "teardown":
            return
        row_report = _choose_row_report(reports)
        self._row_report_ids.add(id(row_report))
        record: GateRecord | None = getattr(report, "rke2", None)
        if record is not None:
            vars(row_report)[_ROW_ATTRIBUTE] = run_summary.redact_record(record)
            self._captured_output[record.key] = report.sections

    @pytest.hookimpl(optionalhook=True)
    def pytest_html_report_title(self, report: Any) -> None:
        """Set the title to the names of the cluster and of the selection."""
        name = Path(self._config.option.htmlpath).stem
        report.title = f"{self._config.stash[CLUSTER].name}: {name}"

    @pytest.hookimpl(optionalhook=True)
    def pytest_html_results_table_header(self, cells: list[str]) -> None:
        """Define the sortable columns, which become the keys of each row's data."""
        keys = ("testId", "verdict", "node", "", "", "result")
        cells[:] = [key and f'<th class="sortable" data-column-type="{key}"></th>' for key in keys]

    @pytest.hookimpl(optionalhook=True)
    def pytest_html_results_table_row(self, report: Any, cells: list[str]) -> None:
        """Keep one row for each gate, and drop the rows of its other test stages."""
        if report.when != "collect" and id(report) not in self._row_report_ids:
            cells.clear()
            return
        outcome = next((cell for cell in cells if "col-result" in cell), "")
        *leading, last = _format_cells(report)
        cells[:] = [*leading, outcome.replace("col-result", "col-result hidden") + last]

    @pytest.hookimpl(optionalhook=True)
    def pytest_html_results_table_html(self, report: Any, data: list[str]) -> None:
        """Drop the row's details if there is no output, or the row already explains a skip."""
        if hasattr(report, _ROW_ATTRIBUTE) and (report.skipped or data == _NO_LOG_OUTPUT):
            data.clear()

    def replace_page(self, path: Path, run: Run) -> None:
        """Overwrite the page that pytest-html has just written with the suite's page."""
        summary = run_summary.get_run_summary(self._config)
        only_health = ROLL_REQUEST not in self._config.stash and are_all_health_checks(
            key for _, _, key in run.selected
        )
        left_out = self._config.stash.get(LEFT_OUT_CHECKS, None)
        render_health = partial(render_health_page, left_out_checks=left_out)
        page = (render_health if only_health else templating.render_run_page)(
            run.ledger.run,
            summary.log,
            summary.records,
            summary.cards,
            at=datetime.now(UTC),
            head=run.ledger.head,
            notes=list(map(redact, run.notes)),
            printed=self._captured_output,
            data=_PYTEST_HTML_DATA.findall(path.read_text("utf-8")),
        )
        if path.parent.resolve() == run.ledger.folder.resolve():
            render.write_page(run.ledger.folder, path.name, page)
        else:
            path.write_text(page, encoding="utf-8")
            path.chmod(0o600)


def _choose_row_report(reports: list[pytest.TestReport]) -> pytest.TestReport:
    """Return the first failed report, or else the first skipped one, or else that of the call."""
    for outcome in ("failed", "skipped"):
        for stage in reports:
            if stage.outcome == outcome:
                return stage
    return next((stage for stage in reports if stage.when == "call"), reports[-1])


def _format_cells(report: Any) -> list[str]:
    """Return the HTML table cells for one test's row in the pytest-html report."""
    record: GateRecord | None = getattr(report, _ROW_ATTRIBUTE, None)
    if record is None:
        texts = (report.nodeid, str(report.outcome), "", "", "", "")
        values = [to_single_line(text) for text in texts]
    else:
        values = [
            record.gate,
            record.verdict,
            record.node or "",
            to_single_line(record.summary),
            format_duration(record.seconds),
            format_utc(record.started),
        ]
    columns = ("testId", "verdict", "node", "summary", "seconds", "started")
    return [
        f'<td class="col-{name}">{escape_html(text)}</td>'
        for name, text in zip(columns, values, strict=True)
    ]
