"""Extends pytest-html's page into the report of a run of gates or custom checks.

The result goes into its summary, and the evidence into its rows. pytest-html draws those rows with
JavaScript, so the summary also has a static copy of them for viewers that run no scripts.

Health runs, rolls and each `RunKind` have pages of their own, which are rendered from the log
and keep only pytest-html's data.
"""

import os
import re
from collections.abc import Generator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

import pytest
from pytest_metadata.plugin import metadata_key  # type: ignore[import-untyped]

from rke2_acceptance.cluster.inventory.health_checks import are_all_health_checks
from rke2_acceptance.procedures.model.run_kinds import find_run_kind, load_function
from rke2_acceptance.records.applylog.describe import format_value
from rke2_acceptance.records.applylog.redaction.redact import REDACTOR, redact
from rke2_acceptance.records.report.health.overview import describe_cluster, describe_unreached
from rke2_acceptance.records.report.health.page import render_health_page
from rke2_acceptance.records.report.pages import render, templating
from rke2_acceptance.records.report.pages.evidence import escape_html
from rke2_acceptance.session.health.settings import LEFT_OUT_CHECKS
from rke2_acceptance.session.output import run_summary
from rke2_acceptance.session.state import CLUSTER, ROLL_REQUEST, RUN
from rke2_acceptance.session.target import DEFAULT_REPORT, expand_path
lazy from rke2_acceptance.session.output.html_rows import ResultRowsPlugin
lazy from rke2_acceptance.session.run import Run

_PYTEST_HTML_DATA: Final = re.compile(
    r'<p class="run-count">[^<]*</p>|<div id="data-container" [^>]*></div>'
)


class ReportPagePlugin:
    """Implements pytest-html's hooks for the title and the summary, and finishes the file."""

    def __init__(self, config: pytest.Config, rows: ResultRowsPlugin) -> None:
        self._config = config
        self._rows = rows
        self._path = expand_path(config.option.htmlpath).absolute()
        self._report_data: dict[str, Any] = {}

    @pytest.hookimpl(optionalhook=True, wrapper=True)
    def pytest_html_report_title(self, report: Any) -> Generator[None, object, object]:
        """Name the cluster and the selection, unless another plugin sets a title."""
        prefix = "Rehearsal: " if self._config.stash[CLUSTER].rehearsal else ""
        report.title = f"{prefix}{self._config.stash[CLUSTER].name}: {self._path.stem}"
        self._report_data = report.data
        if report.data["renderCollapsed"] == ["passed"]:
            # A gate that did not run has no evidence, and its row already gives the reason.
            report.data["renderCollapsed"].append("skipped")
        result = yield
        self._sanitize_title_and_metadata()
        return result

    @pytest.hookimpl(optionalhook=True, wrapper=True)
    def pytest_html_results_summary(
        self, prefix: list[str], summary: list[str], postfix: list[str]
    ) -> Generator[None, object, object]:
        """Redact what other plugins add to the summary, and put the run's result around it."""
        result = yield
        for fragments in (prefix, summary, postfix):
            fragments[:] = [redact(str(fragment)) for fragment in fragments]
        # Both metadata and secrets may have been added since the run started.
        self._sanitize_title_and_metadata()
        run = self._config.stash.get(RUN, None)
        if run and self._is_gate_run(run):
            context = self._build_context(run)
            parts = templating.load_run_parts(**context)
            for record in context["records"]:
                self._rows.set_evidence(record.key, parts.row_evidence(record))
            prefix.insert(0, parts.summary_prefix())
            postfix.insert(0, parts.static_gates(self._rows.keys))
            postfix.append(parts.summary_postfix(self._redact_metadata()))
        return result

    def finish_page(self, run: Run) -> None:
        """Complete the file that pytest-html has just written."""
        page = self._path.read_text("utf-8")
        kind = find_run_kind(key for _, _, key in run.selected)
        if kind and kind.write_report:
            path = self._write_shared_report(run, kind.write_report, page)
            if DEFAULT_REPORT in self._config.stash:
                self._path.unlink()
                self._config.option.htmlpath = str(path)
                return
        if self._is_gate_run(run):
            page = templating.insert_head_tags(self._rows.rename_filters(page), run.ledger.head)
        else:
            page = self._render_from_log(run, _PYTEST_HTML_DATA.findall(page))
        if self._path.parent.resolve() == run.ledger.folder.resolve():
            render.write_page(run.ledger.folder, self._path.name, page)
        else:
            self._path.write_text(page, encoding="utf-8")
            self._path.chmod(0o600)

    def _write_shared_report(self, run: Run, writer: str, original: str) -> Path:
        """Update the report that this run shares with others of its kind, and return its path."""
        context: dict[str, Any] = self._build_context(run) | {"log_directory": ""}
        page = templating.render_run_page(data=_PYTEST_HTML_DATA.findall(original), **context)
        path: Path = load_function(writer)(run.ledger.folder, run.ledger.run, context["log"], page)
        return path

    def _is_gate_run(self, run: Run) -> bool:
        """Return whether the run is neither a roll, a health run nor of a `RunKind`."""
        keys = [key for _, _, key in run.selected]
        is_roll = ROLL_REQUEST in self._config.stash
        return not (is_roll or are_all_health_checks(keys) or find_run_kind(keys))

    def _render_from_log(self, run: Run, data: list[str]) -> str:
        """Return the page of a roll, a health run or a `RunKind`."""
        context = self._build_context(run)
        keys = (key for _, _, key in run.selected)
        if ROLL_REQUEST in self._config.stash or not are_all_health_checks(keys):
            return templating.render_run_page(data=data, **context)
        left_out = self._config.stash.get(LEFT_OUT_CHECKS, None)
        overview = describe_cluster(run.cluster, context["records"])
        return render_health_page(
            left_out_checks=left_out,
            overview=overview,
            unreached=describe_unreached(run.cluster, run.command),
            data=data,
            **context,
        )

    def _build_context(self, run: Run) -> dict[str, Any]:
        """Return what the templates need to know about the run that has just ended."""
        summary = run_summary.get_run_summary(self._config)
        log_directory = os.path.relpath(run.ledger.folder, self._path.parent)
        return {
            "run": run.ledger.run,
            "mode": run.mode,
            "log": summary.log,
            "records": summary.records,
            "cards": summary.cards,
            "at": datetime.now(UTC),
            "head": run.ledger.head,
            "notes": list(map(redact, run.notes)),
            "printed": self._rows.captured_output,
            "log_directory": "" if log_directory == os.curdir else f"{log_directory}/",
        }

    def _redact_metadata(self) -> dict[str, Any]:
        """Return a redacted copy of pytest-metadata's table."""
        return REDACTOR.redact_fields(self._config.stash.get(metadata_key, {}))

    def _sanitize_title_and_metadata(self) -> None:
        """Redact both, and escape the metadata's values, which pytest-html inserts as HTML."""
        self._report_data["title"] = redact(str(self._report_data["title"]))
        self._report_data["environment"] = {
            name: {escape_html(key): escape_html(format_value(item)) for key, item in value.items()}
            if isinstance(value, dict)
            else escape_html(str(value))
            for name, value in self._redact_metadata().items()
        }
