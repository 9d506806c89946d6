"""The per-run report: pytest-html's page, with gates for rows and evidence for details.

pytest-html writes what it is given as it is, so everything given to it here is made by
`applylog.markup`, which escapes. It builds its rows after a test's teardown, one per part that it
finds interesting; a gate has exactly one, carried by the part that went wrong first.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import pytest

from rke2_acceptance.applylog.counting import (
    done,
    history,
)
from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.applylog.redaction.redact import REDACTOR, redact
from rke2_acceptance.applylog.visible import one_line
from rke2_acceptance.gates import GATES
from rke2_acceptance.report.pages import (
    definition_of_done,
    evidence,
    fragments,
    run_parts,
)
from rke2_acceptance.report.pages.evidence import cap_for
from rke2_acceptance.report.pages.fragments import gate_detail
from rke2_acceptance.report.pages.markup import element
from rke2_acceptance.session.state import CLUSTER, REPORT_TROUBLE, RUN, SELECTED

if TYPE_CHECKING:
    from rke2_acceptance.applylog.record import GateRecord, Line

BUDGET: Final = 750_000
"""Characters of evidence in one report; pytest-html makes up to six of one of them."""

_LEAST: Final = 500
_ROW: Final = "rke2_row"
_NO_LOG: Final = ["No log output captured."]
_HEADINGS: Final = (
    '<th class="sortable" data-column-type="testId">Gate</th>',
    '<th class="sortable" data-column-type="verdict">Verdict</th>',
    '<th class="sortable" data-column-type="node">Node</th>',
    "<th>Summary</th>",
    "<th>Duration</th>",
    '<th class="sortable hidden" data-column-type="result">Result</th><th>Started (UTC)</th>',
)


class GateReport:
    """pytest-html's hooks, for a run that decides gates."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._parts: dict[str, list[pytest.TestReport]] = {}
        self._bearers: set[int] = set()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """After teardown, choose the part that carries the row and give it the evidence."""
        parts = self._parts.setdefault(report.nodeid, [])
        parts.append(report)
        if report.when != "teardown":
            return
        bearer = _bearer(parts)
        self._bearers.add(id(bearer))
        record: GateRecord | None = getattr(report, "rke2", None)
        if record is not None:
            vars(bearer)[_ROW] = _redacted(record)
            vars(bearer)["extras"] = [self._evidence(vars(bearer)[_ROW])]

    @pytest.hookimpl(optionalhook=True)
    def pytest_html_report_title(self, report: Any) -> None:
        """Name the cluster and the selection."""
        name = Path(self._config.option.htmlpath).stem
        report.title = f"{self._config.stash[CLUSTER].name}: {name}"

    @pytest.hookimpl(optionalhook=True)
    def pytest_html_results_table_header(self, cells: list[str]) -> None:
        """Our columns.

        pytest-html's filters need its own result, hidden in the last cell: a cell of its own would
        count as a column.
        """
        cells[:] = _HEADINGS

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

    @pytest.hookimpl(optionalhook=True)
    def pytest_html_results_summary(self, prefix: list[str]) -> None:
        """Run header, counts, and the first bad observation."""
        run = self._config.stash.get(RUN, None)
        if run is None:
            return

        try:
            log = run.ledger.read()
        except LedgerError as error:
            self._config.stash[REPORT_TROUBLE].append(str(error))
            return
        (mine,) = (each for each in history.runs(log.lines) if each.id == run.ledger.run)
        undecided = len(run.selected) - len(run.verdicts)
        prefix.append(
            element(
                "div",
                fragments.strip(mine.records, undecided=undecided),
                fragments.notes(run.notes),
                fragments.run_header(run_parts.header_of(mine)),
                definition_of_done.folded(done.of(log)),
                class_="page",
            )
        )

    def _lines(self, record: GateRecord) -> list[Line]:
        """This run's lines, for a gate that may have changed something."""
        run = self._config.stash.get(RUN, None)
        if run is None or record.gate not in {gate.id for gate in GATES if gate.authorized}:
            return []
        try:
            return [line for line in run.ledger.read().lines if line.run == run.ledger.run]
        except LedgerError as error:
            self._config.stash[REPORT_TROUBLE].append(str(error))
            return []

    def _evidence(self, record: GateRecord) -> dict[str, Any]:

        share = BUDGET // max(1, len(self._config.stash.get(SELECTED, [])))
        cap = max(_LEAST, cap_for([record], share))
        content = gate_detail(record, cap, self._lines(record), anchored=True)
        return {"format_type": "html", "name": "", "content": content, "extension": "html"}


def _redacted(record: GateRecord) -> GateRecord:
    """The record as the log has it."""
    return replace(
        record,
        summary=redact(record.summary),
        facts=REDACTOR.fields(record.facts),
        evidence=[REDACTOR.fields(entry) for entry in record.evidence],
    )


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
            fragments.badge(record.verdict),
            record.node or "",
            one_line(record.summary),
            evidence.duration(record.seconds),
            fragments.utc(record.started),
        ]
    columns = ("testId", "verdict", "node", "summary", "seconds", "started")
    return [
        element("td", each, class_=f"col-{name}") for name, each in zip(columns, shown, strict=True)
    ]
