"""The run's report: our page, with pytest-html's data in it for those who read it by program.

pytest-html builds its rows after a test's teardown, one per part that it finds interesting; a gate
has exactly one, carried by the part that went wrong first.
"""

from __future__ import annotations

import re
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import pytest

from rke2_acceptance.applylog.describe import format_duration, format_utc
from rke2_acceptance.applylog.escaping import to_single_line
from rke2_acceptance.applylog.redaction.redact import redact
from rke2_acceptance.inventory.health.catalog import are_all_health_checks
from rke2_acceptance.report.health.page import render_health_page
from rke2_acceptance.report.pages import render, templating
from rke2_acceptance.report.pages.evidence import escape_html
from rke2_acceptance.session.output import run_summary
from rke2_acceptance.session.state import CLUSTER

if TYPE_CHECKING:
    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.session.run import Run

_ROW_ATTRIBUTE: Final = "rke2_row"
_NO_LOG_OUTPUT: Final = ["No log output captured."]
_PYTEST_HTML_DATA = re.compile(
    r'<p class="run-count">[^<]*</p>|<div id="data-container" [^>]*></div>'
)


class HtmlReportPlugin:
    """pytest-html's hooks, for a run that decides gates."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._reports_by_test: dict[str, list[pytest.TestReport]] = {}
        self._row_report_ids: set[int] = set()
        self._captured_output: dict[str, list[tuple[str, str]]] = {}

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """After teardown, choose the part that carries the row."""
        parts = self._reports_by_test.setdefault(report.nodeid, [])
        parts.append(report)
        if report.when != "teardown":
            return
        bearer = _choose_row_report(parts)
        self._row_report_ids.add(id(bearer))
        record: GateRecord | None = getattr(report, "rke2", None)
        if record is not None:
            vars(bearer)[_ROW_ATTRIBUTE] = run_summary.redact_record(record)
            self._captured_output[record.key] = report.sections

    @pytest.hookimpl(optionalhook=True)
    def pytest_html_report_title(self, report: Any) -> None:
        """Name the cluster and the selection."""
        name = Path(self._config.option.htmlpath).stem
        report.title = f"{self._config.stash[CLUSTER].name}: {name}"

    @pytest.hookimpl(optionalhook=True)
    def pytest_html_results_table_header(self, cells: list[str]) -> None:
        """What is sortable becomes a key of each row's data."""
        keys = ("testId", "verdict", "node", "", "", "result")
        cells[:] = [key and f'<th class="sortable" data-column-type="{key}"></th>' for key in keys]

    @pytest.hookimpl(optionalhook=True)
    def pytest_html_results_table_row(self, report: Any, cells: list[str]) -> None:
        """One row a gate, whatever parts of its test there are."""
        if report.when != "collect" and id(report) not in self._row_report_ids:
            cells.clear()
            return
        outcome = next((cell for cell in cells if "col-result" in cell), "")
        *own, last = _format_cells(report)
        cells[:] = [*own, outcome.replace("col-result", "col-result hidden") + last]

    @pytest.hookimpl(optionalhook=True)
    def pytest_html_results_table_html(self, report: Any, data: list[str]) -> None:
        """No word about a log that does not exist, nor about a skip that the row explains."""
        if hasattr(report, _ROW_ATTRIBUTE) and (report.skipped or data == _NO_LOG_OUTPUT):
            data.clear()

    def replace_page(self, path: Path, run: Run) -> None:
        """Put our page where pytest-html has just written its own."""
        end = run_summary.get_run_summary(self._config)
        only_health = are_all_health_checks(key for _, _, key in run.selected)
        page = (render_health_page if only_health else templating.render_run_page)(
            run.ledger.run,
            end.log,
            end.records,
            end.cards,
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
    for outcome in ("failed", "skipped"):
        for part in reports:
            if part.outcome == outcome:
                return part
    return next((part for part in reports if part.when == "call"), reports[-1])


def _format_cells(report: Any) -> list[str]:

    record: GateRecord | None = getattr(report, _ROW_ATTRIBUTE, None)
    if record is None:
        texts = (report.nodeid, str(report.outcome), "", "", "", "")
        shown = [to_single_line(each) for each in texts]
    else:
        shown = [
            record.gate,
            record.verdict,
            record.node or "",
            to_single_line(record.summary),
            format_duration(record.seconds),
            format_utc(record.started),
        ]
    columns = ("testId", "verdict", "node", "summary", "seconds", "started")
    return [
        f'<td class="col-{name}">{escape_html(each)}</td>'
        for name, each in zip(columns, shown, strict=True)
    ]
