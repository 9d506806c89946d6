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

from rke2_acceptance.applylog.describe import duration, utc
from rke2_acceptance.applylog.redaction.redact import redact
from rke2_acceptance.applylog.visible import one_line
from rke2_acceptance.inventory.health.catalog import are_checks
from rke2_acceptance.report.health.page import render_health_page
from rke2_acceptance.report.pages import frame, render
from rke2_acceptance.report.pages.evidence import text
from rke2_acceptance.session.output import ending
from rke2_acceptance.session.state import CLUSTER

if TYPE_CHECKING:
    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.session.run import Run

_ROW: Final = "rke2_row"
_NO_LOG: Final = ["No log output captured."]
_DATA = re.compile(r'<p class="run-count">[^<]*</p>|<div id="data-container" [^>]*></div>')


class GateReport:
    """pytest-html's hooks, for a run that decides gates."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._parts: dict[str, list[pytest.TestReport]] = {}
        self._bearers: set[int] = set()
        self._printed: dict[str, list[tuple[str, str]]] = {}

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """After teardown, choose the part that carries the row."""
        parts = self._parts.setdefault(report.nodeid, [])
        parts.append(report)
        if report.when != "teardown":
            return
        bearer = _bearer(parts)
        self._bearers.add(id(bearer))
        record: GateRecord | None = getattr(report, "rke2", None)
        if record is not None:
            vars(bearer)[_ROW] = ending.redacted(record)
            self._printed[record.key] = report.sections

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
        if report.when != "collect" and id(report) not in self._bearers:
            cells.clear()
            return
        outcome = next((cell for cell in cells if "col-result" in cell), "")
        *own, last = _cells(report)
        cells[:] = [*own, outcome.replace("col-result", "col-result hidden") + last]

    @pytest.hookimpl(optionalhook=True)
    def pytest_html_results_table_html(self, report: Any, data: list[str]) -> None:
        """No word about a log that does not exist, nor about a skip that the row explains."""
        if hasattr(report, _ROW) and (report.skipped or data == _NO_LOG):
            data.clear()

    def rewrite(self, path: Path, run: Run) -> None:
        """Put our page where pytest-html has just written its own."""
        end = ending.of(self._config)
        only_health = are_checks(key for _, _, key in run.selected)
        page = (render_health_page if only_health else frame.run_page)(
            run.ledger.run,
            end.log,
            end.records,
            end.cards,
            at=datetime.now(UTC),
            head=run.ledger.head,
            notes=list(map(redact, run.notes)),
            printed=self._printed,
            data=_DATA.findall(path.read_text("utf-8")),
        )
        if path.parent.resolve() == run.ledger.folder.resolve():
            render.write(run.ledger.folder, path.name, page)
        else:
            path.write_text(page, encoding="utf-8")
            path.chmod(0o600)


def _bearer(parts: list[pytest.TestReport]) -> pytest.TestReport:
    for outcome in ("failed", "skipped"):
        for part in parts:
            if part.outcome == outcome:
                return part
    return next((part for part in parts if part.when == "call"), parts[-1])


def _cells(report: Any) -> list[str]:

    record: GateRecord | None = getattr(report, _ROW, None)
    if record is None:
        texts = (report.nodeid, str(report.outcome), "", "", "", "")
        shown = [one_line(each) for each in texts]
    else:
        shown = [
            record.gate,
            record.verdict,
            record.node or "",
            one_line(record.summary),
            duration(record.seconds),
            utc(record.started),
        ]
    columns = ("testId", "verdict", "node", "summary", "seconds", "started")
    return [
        f'<td class="col-{name}">{text(each)}</td>'
        for name, each in zip(columns, shown, strict=True)
    ]
