"""Who has the terminal: in a run that decides gates, our screen and not pytest's reporter."""

from __future__ import annotations

from contextlib import contextmanager
from io import StringIO
from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance.inventory.health.catalog import are_all_health_checks
from rke2_acceptance.session.arguments import invocation
from rke2_acceptance.session.output import parameter_ids
from rke2_acceptance.session.state import (
    CLUSTER,
    COMMAND_FAILED,
    INVENTORY_SOURCE,
    SELECTED_ITEMS,
    SUITE_ACTIVE,
)

if TYPE_CHECKING:
    from collections.abc import Generator
    from typing import TextIO

    from rke2_acceptance.session.output.screen import Screen
    from rke2_acceptance.session.run import Run

SCREEN: Final[pytest.StashKey[Screen]] = pytest.StashKey()
_BUFFERED_OUTPUT: Final[pytest.StashKey[tuple[TextIO, StringIO]]] = pytest.StashKey()
_PYTEST_OUTPUT_OPTIONS: Final = ("usepdb", "trace", "setupshow", "cov_source")
"""Options by which somebody asks for what pytest's reporter prints."""


def pytest_report_header(config: pytest.Config) -> list[str]:
    """Say which cluster is asked, and where the choice came from."""
    cluster = config.stash.get(CLUSTER, None)
    if cluster is None:
        return []
    mode = "lab (a rehearsal)" if cluster.rehearsal else "real"
    return [
        f"cluster: {cluster.name}, mode: {mode}, inventory: {config.stash[INVENTORY_SOURCE]}",
        f"reports: {config.option.reports}/{cluster.name}",
    ]


@pytest.hookimpl(tryfirst=True)
def pytest_sessionstart(session: pytest.Session) -> None:
    """Hold back what pytest prints, until it is clear whether gates are decided."""
    config, option = session.config, session.config.option
    _start_redacting(config)
    wanted = (
        any(getattr(option, each, None) for each in _PYTEST_OUTPUT_OPTIONS)
        or option.durations is not None
    )
    if (
        CLUSTER in config.stash
        and (option.htmlpath or invocation.list_command_options(config))
        and not wanted
        and _BUFFERED_OUTPUT not in config.stash
        and config.pluginmanager.hasplugin("terminalreporter")
        and option.reportchars == "fE"
    ):
        writer, held = config.get_terminal_writer(), StringIO()
        config.stash[_BUFFERED_OUTPUT], writer._file = (writer._file, held), held


def _start_redacting(config: pytest.Config) -> None:
    """Redact pytest's own output as soon as the run is known to be against a cluster."""
    if not config.pluginmanager.is_registered(parameter_ids):
        config.pluginmanager.register(parameter_ids)
    if SUITE_ACTIVE in config.stash:
        from rke2_acceptance.session.output import pytest_redaction

        pytest_redaction.install_redaction(config)


def _restore_pytest_output(config: pytest.Config) -> None:
    if _BUFFERED_OUTPUT in config.stash:
        (file, held), writer = config.stash[_BUFFERED_OUTPUT], config.get_terminal_writer()
        del config.stash[_BUFFERED_OUTPUT]
        writer._file = file
        writer.write(held.getvalue())


@contextmanager
def show_command_output_only(session: pytest.Session) -> Generator[None]:
    """For a command that decides no gate: the cluster's name, and then only what it says."""
    config = session.config
    if _BUFFERED_OUTPUT in config.stash:
        named = StringIO(f"{pytest_report_header(config)[0]}\n")
        config.stash[_BUFFERED_OUTPUT] = config.stash[_BUFFERED_OUTPUT][0], named
        _restore_pytest_output(config)
    try:
        yield
    finally:
        pytest_sessionstart(session)


def start_screen(session: pytest.Session, run: Run) -> None:
    """Take the terminal; pytest keeps its say where a file is broken, or a test is not ours."""
    from rke2_acceptance.session.output.health_screen import HealthScreen
    from rke2_acceptance.session.output.screen import Screen

    config = session.config
    pytest_sessionstart(session)
    if session.testsfailed or len(session.items) > len(config.stash[SELECTED_ITEMS]):
        _restore_pytest_output(config)
    screen_class = (
        HealthScreen if are_all_health_checks(key for _, _, key in run.selected) else Screen
    )
    screen = config.stash[SCREEN] = screen_class(config, run)
    config.pluginmanager.register(screen, "rke2-screen")
    screen.print_header(pytest_report_header(config))


@pytest.hookimpl(tryfirst=True)
def pytest_report_teststatus(report: pytest.TestReport) -> tuple[str, str, str] | None:
    """The screen has told the verdict; pytest only counts."""
    if not hasattr(report, "rke2_verdict"):
        return None
    if report.when != "call" and report.passed:
        return "", "", ""
    return report.outcome if report.when == "call" or report.skipped else "error", "", ""


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> Generator[None]:
    """The answer, after everything else."""
    config = session.config
    refused = exitstatus == pytest.ExitCode.USAGE_ERROR and not session.testsfailed
    answered = refused or SCREEN in config.stash or COMMAND_FAILED in config.stash
    if not answered or exitstatus == pytest.ExitCode.INTERNAL_ERROR:
        _restore_pytest_output(config)
    yield
    if SCREEN in config.stash:
        config.stash[SCREEN].print_summary()
