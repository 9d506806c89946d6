"""Switches the terminal from pytest's reporter to the suite's screen when gates are run."""

import sys
from collections.abc import Generator
from contextlib import contextmanager
from io import StringIO
from typing import TYPE_CHECKING, Final, TextIO

import pytest

from rke2_acceptance.cluster.inventory.health_checks import are_all_health_checks
from rke2_acceptance.procedures.model.run_kinds import find_run_kind, load_function
from rke2_acceptance.session.arguments import invocation
from rke2_acceptance.session.output import parameter_ids
from rke2_acceptance.session.state import (
    CLUSTER,
    COMMAND_FAILED,
    EARLY_NOTES,
    INVENTORY_SOURCE,
    RUN,
    SELECTED_ITEMS,
    SUITE_ACTIVE,
)

if TYPE_CHECKING:
    from rke2_acceptance.session.output.screen import Screen
    from rke2_acceptance.session.run import Run

SCREEN: Final[pytest.StashKey[Screen]] = pytest.StashKey()
NOTHING_RUN_MESSAGE: Final[pytest.StashKey[str]] = pytest.StashKey()
"""Explains why no test is selected, in place of pytest's count of deselected tests."""
_FINISHING: Final[pytest.StashKey[bool]] = pytest.StashKey()
_BUFFERED_OUTPUT: Final[pytest.StashKey[tuple[TextIO, _OutputBuffer]]] = pytest.StashKey()
_INTERRUPTED: Final[pytest.StashKey[bool]] = pytest.StashKey()
_PYTEST_OUTPUT_OPTIONS: Final = (
    "usepdb",
    "trace",
    "setupshow",
    "cov_source",
    "numprocesses",
    "log_cli_level",
)
"""The options with which a user requests the output of pytest's reporter."""


class _OutputBuffer(StringIO):
    """Keeps writes apart, because redaction limits the size of each and would cut a plan short."""

    def __init__(self, *chunks: str) -> None:
        super().__init__()
        self.chunks = list(chunks)

    def write(self, text: str) -> int:
        """Keep the text, and return its length."""
        self.chunks.append(text)
        return len(text)


def pytest_report_header(config: pytest.Config) -> list[str]:
    """Return header lines that name the cluster, the inventory and the reports directory."""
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
    """Buffer pytest's output until it is clear whether the run has gates or is refused."""
    config, option = session.config, session.config.option
    _start_redacting(config)
    wants_pytest_output = any(getattr(option, name, None) for name in _PYTEST_OUTPUT_OPTIONS)
    if (
        (SUITE_ACTIVE in config.stash or invocation.is_explicit_suite_run(config))
        and not wants_pytest_output
        and _BUFFERED_OUTPUT not in config.stash
        and config.pluginmanager.hasplugin("terminalreporter")
    ):
        writer, buffer = config.get_terminal_writer(), _OutputBuffer()
        config.stash[_BUFFERED_OUTPUT], writer._file = (writer._file, buffer), buffer


def _start_redacting(config: pytest.Config) -> None:
    """Redact pytest's own output as soon as the run is known to be against a cluster."""
    if not config.pluginmanager.is_registered(parameter_ids):
        config.pluginmanager.register(parameter_ids)
    if SUITE_ACTIVE in config.stash:
        from rke2_acceptance.session.output import pytest_redaction

        pytest_redaction.install_redaction(config)


def _restore_pytest_output(config: pytest.Config) -> None:
    """Stop buffering pytest's output, and print what was buffered."""
    if _BUFFERED_OUTPUT in config.stash:
        (file, buffer), writer = config.stash[_BUFFERED_OUTPUT], config.get_terminal_writer()
        del config.stash[_BUFFERED_OUTPUT]
        writer._file = file
        for chunk in buffer.chunks:
            writer.write(chunk)


@contextmanager
def show_command_output_only(session: pytest.Session) -> Generator[None]:
    """Print the cluster's name and then only the output of a command that runs no gate."""
    config = session.config
    if _BUFFERED_OUTPUT in config.stash:
        from rke2_acceptance.records.report.layout import wrap_text

        lines = wrap_text("", pytest_report_header(config)[0])
        header = _OutputBuffer(*(f"{line}\n" for line in lines))
        config.stash[_BUFFERED_OUTPUT] = config.stash[_BUFFERED_OUTPUT][0], header
        _restore_pytest_output(config)
    try:
        yield
    finally:
        pytest_sessionstart(session)


def start_screen(session: pytest.Session, run: Run, screen: Screen | None = None) -> None:
    """Start the given screen, or else the one that fits the selection, and print its header.

    pytest's output is shown as well if collection failed or there are unrelated tests.
    """
    from rke2_acceptance.session.output.health_screen import HealthScreen
    from rke2_acceptance.session.output.screen import Screen

    config = session.config
    pytest_sessionstart(session)
    if session.testsfailed or len(session.items) > len(config.stash[SELECTED_ITEMS]):
        _restore_pytest_output(config)
    if reporter := config.pluginmanager.getplugin("terminalreporter"):
        # pytest leaves the line open after a file's name, and the next row would continue it.
        reporter.showfspath = False
    screen_class = (
        HealthScreen if are_all_health_checks(key for _, _, key in run.selected) else Screen
    )
    if (kind := find_run_kind(key for _, _, key in run.selected)) and kind.screen:
        screen = load_function(kind.screen)(config, run)
    screen = config.stash[SCREEN] = screen or screen_class(config, run)
    config.pluginmanager.register(screen, "rke2-screen")
    early_notes = config.stash.get(EARLY_NOTES, [])
    run.notes += early_notes
    early_notes.clear()
    screen.print_header(pytest_report_header(config))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item) -> None:
    """Show pytest's output as soon as a test starts without the suite's screen."""
    if SCREEN not in item.config.stash:
        _restore_pytest_output(item.config)


@pytest.hookimpl(tryfirst=True)
def pytest_report_teststatus(
    report: pytest.TestReport, config: pytest.Config
) -> tuple[str, str, str] | None:
    """Let pytest count a gate's outcome without printing it, because the screen shows it."""
    # The summary of `-r` asks again, and needs a word such as FAILED.
    if not hasattr(report, "rke2_verdict") or _FINISHING in config.stash:
        return None
    if report.when != "call" and report.passed:
        return "", "", ""
    return report.outcome if report.when == "call" or report.skipped else "error", "", ""


class _InterruptObserver:
    """Tells a signal from `pytest.exit` and errors during collection, which also exit with 2."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config

    def pytest_keyboard_interrupt(self, excinfo: pytest.ExceptionInfo[BaseException]) -> None:
        """Remember whether a signal has ended the session."""
        self._config.stash[_INTERRUPTED] = excinfo.type is KeyboardInterrupt


def pytest_plugin_registered(plugin: object) -> None:
    """Observe interrupts before `pytest_configure`, which starts the lab and runs discovery."""
    if isinstance(plugin, pytest.Config):
        plugin.pluginmanager.register(_InterruptObserver(plugin))


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> Generator[None]:
    """Print the run's result after all other output."""
    config = session.config
    refused = exitstatus == pytest.ExitCode.USAGE_ERROR and not session.testsfailed
    interrupted = config.stash.get(_INTERRUPTED, False)
    has_result = refused or interrupted or SCREEN in config.stash or COMMAND_FAILED in config.stash
    ran_nothing = exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED
    message = config.stash.get(NOTHING_RUN_MESSAGE, "") if ran_nothing else ""
    config.stash[_FINISHING] = True
    if not (has_result or message) or exitstatus == pytest.ExitCode.INTERNAL_ERROR:
        _restore_pytest_output(config)
    elif SCREEN in config.stash:
        _prepare_pytest_summary(config)
    yield
    if SCREEN in config.stash:
        config.stash[SCREEN].print_summary()
        if session.exitstatus and not (config.stash[RUN].status or config.stash[RUN].log_error):
            # `--max-warnings` and other plugins act after the end of the run has been logged.
            status = int(session.exitstatus)
            line = f"INCOMPLETE  pytest or a plugin has changed the exit status to {status}"
            config.stash[RUN].live.print_results([line])
    elif message:
        print(message, file=sys.stderr)


def _prepare_pytest_summary(config: pytest.Config) -> None:
    """Let pytest print its summary below the rows, if `-r` or `--durations` asks for it."""
    if _BUFFERED_OUTPUT not in config.stash:
        return
    if config.option.reportchars in {"fE", "N"} and config.option.durations is None:
        return
    config.stash[SCREEN].print_all_rows()
    # The screen has already replaced the banner and the progress that are in the buffer.
    _, buffer = config.stash[_BUFFERED_OUTPUT]
    buffer.chunks.clear()
    _restore_pytest_output(config)


def pytest_unconfigure(config: pytest.Config) -> None:
    """Acknowledge an interrupt that came before the run started, as during discovery."""
    if config.stash.get(_INTERRUPTED, False) and SCREEN not in config.stash:
        print("Interrupted.", file=sys.stderr)
