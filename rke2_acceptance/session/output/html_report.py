"""Writes the HTML reports: this run's, the cumulative one, and those of killed runs."""

from collections.abc import Generator
from datetime import UTC, datetime
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.session.state import CLUSTER, REPORT_ERRORS, RUN
from rke2_acceptance.session.target import DEFAULT_REPORT, disable_html_report

if TYPE_CHECKING:
    from rke2_acceptance.session.run import Run


@pytest.hookimpl(tryfirst=True)
def pytest_sessionstart(session: pytest.Session) -> None:
    """Register the report plugins if there is a cluster and pytest-html writes a report."""
    config = session.config
    config.stash[REPORT_ERRORS] = []
    if CLUSTER in config.stash and getattr(config.option, "htmlpath", None):
        from rke2_acceptance.session.output.html_page import ReportPagePlugin
        from rke2_acceptance.session.output.html_rows import ResultRowsPlugin

        rows = ResultRowsPlugin()
        config.pluginmanager.register(rows)
        config.pluginmanager.register(ReportPagePlugin(config, rows), "rke2-gate-report")


def start_report_after_collection(session: pytest.Session) -> None:
    """Start the report for a run in which only the selected tests activated the suite."""
    from pytest_html.basereport import BaseReport
    from pytest_html.plugin import pytest_configure

    config = session.config
    disable_html_report(config)
    pytest_sessionstart(session)
    pytest_configure(config)
    for plugin in config.pluginmanager.get_plugins():
        if isinstance(plugin, BaseReport):
            plugin.pytest_sessionstart(session)


@pytest.hookimpl
def pytest_runtestloop(session: pytest.Session) -> None:
    """Write the reports that killed runs could not, once this run's log is open."""
    run = session.config.stash.get(RUN, None)
    if run is None:
        return
    from rke2_acceptance.records.applylog.errors import LedgerError
    from rke2_acceptance.records.report.pages import render

    ledger = run.ledger
    try:
        render.write_missing_reports(
            ledger.folder,
            ledger.read(),
            datetime.now(UTC),
            current_run=ledger.run,
            after_seq=ledger.resumed_at,
        )
    except LedgerError as error:
        session.config.stash[REPORT_ERRORS].append(str(error))


@pytest.hookimpl(wrapper=True, specname="pytest_runtestloop")
def pytest_runtestloop_drop_report(session: pytest.Session) -> Generator[None, object, object]:
    """Write no report for a scheduled run in which nothing has changed, unless `--html` is set."""
    outcome, config = (yield), session.config
    if (
        RUN in config.stash
        and config.stash[RUN].recorder.is_unchanged
        and DEFAULT_REPORT in config.stash
    ):
        disable_html_report(config)
        config.option.htmlpath = None
    return outcome


# Innermost, so that pytest's own summary is still printed when a report cannot be written.
@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_sessionfinish(session: pytest.Session) -> Generator[None]:
    """Finish this run's report and the cumulative one. A write error becomes a short note."""
    run = session.config.stash.get(RUN, None)
    if run is None:
        return (yield)
    errors = session.config.stash[REPORT_ERRORS]
    try:
        yield
    except OSError as error:
        errors.append(f"{error.filename or 'a report'} cannot be written: {error.strerror}")
    _write_reports(session.config, run, errors)


def _write_reports(config: pytest.Config, run: Run, errors: list[str]) -> None:
    """Write this run's page and the cumulative one, and append any failure to `errors`."""
    from rke2_acceptance.records.applylog.errors import LedgerError
    from rke2_acceptance.records.report.pages import render

    path = getattr(config.option, "htmlpath", None)
    try:
        if path and (report := config.pluginmanager.getplugin("rke2-gate-report")):
            report.finish_page(run)
        if not run.recorder.is_unchanged:
            render.write_log_page(run.ledger.folder, run.ledger.read(), datetime.now(UTC))
    except LedgerError as error:
        errors.append(str(error))
    except OSError as error:
        errors.append(f"{error.filename or path} cannot be written: {error.strerror}")
