"""Wraps a health run with its deadline, its lock, quiet mode and machine-readable output.

The monitor wraps pytest's whole session, so that a run that is rejected is reported too.
"""

import json
import os
import signal
import tempfile
import threading
from collections.abc import Callable, Generator
from contextlib import ExitStack, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import IO, Final

import msgspec
import pytest

from rke2_acceptance.common.messages.exhaustion import LostOutput
from rke2_acceptance.common.messages.plain_values import looks_like_file_path
from rke2_acceptance.procedures.model.run_kinds import list_selected_kinds, load_function
from rke2_acceptance.records.applylog.errors import (
    EXIT_LOG_UNWRITABLE,
    LedgerError,
    is_caused_by_full_disk,
)
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.private_directory import write_all
from rke2_acceptance.records.applylog.redaction import environment_secrets
from rke2_acceptance.records.applylog.redaction.redact import REDACTOR, redact
from rke2_acceptance.records.applylog.redaction.refused_values import hide_refused_values
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.monitoring import state
from rke2_acceptance.records.monitoring.publish import Publisher
from rke2_acceptance.records.monitoring.result import Result, build_result
from rke2_acceptance.session.arguments import invocation
from rke2_acceptance.session.arguments.options import Terminal
from rke2_acceptance.session.health import settings
from rke2_acceptance.session.output.run_summary import get_run_summary, redact_record
from rke2_acceptance.session.state import CLUSTER, REPORT_ERRORS, ROLL_REQUEST, RUN, SIGNAL_HANDLER

_GRACE_SECONDS: Final = 10.0

_EXIT_INTERRUPTED: Final = int(pytest.ExitCode.INTERRUPTED)
_EXIT_USAGE_ERROR: Final = int(pytest.ExitCode.USAGE_ERROR)


class _Deadline:
    """Sends SIGTERM to the main thread, and calls `abort` if the run still goes on after that."""

    def __init__(self, seconds: float, abort: Callable[[], None]) -> None:
        self.seconds, self.expired = seconds, False
        self._abort, self._cancelled = abort, threading.Event()
        threading.Thread(target=self._watch, name="deadline", daemon=True).start()

    def cancel(self) -> None:
        """Stop watching, because the run has ended."""
        self._cancelled.set()

    def _watch(self) -> None:
        """Send SIGTERM to the main thread at the deadline, and abort after a grace period."""
        if self._cancelled.wait(min(self.seconds, threading.TIMEOUT_MAX)):
            return
        self.expired = True
        signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGTERM)
        if not self._cancelled.wait(_GRACE_SECONDS):
            self._abort()


class Monitor:
    """A pytest plugin for one health run."""

    def __init__(self, config: pytest.Config) -> None:
        self._config, self._option, self._started = config, config.option, datetime.now(UTC)
        self._stack, self._report_lock = ExitStack(), threading.Lock()
        self._stdout = self._stderr = -1
        self._console: IO[bytes] | None = None
        self._deadline: _Deadline | None = None
        self._error: str | None = None
        self._overlaps_another_run = False
        reports, metrics = Path(self._option.reports).absolute(), self._option.rke2_prometheus
        chosen = invocation.find_inventory(config)
        inventory = os.path.relpath(chosen[0], reports) if chosen else "lab" * self._option.lab
        if host := getattr(self._option, "ssh", None):
            inventory = f"ssh:{host}"
        elif invocation.is_api_only(config) and not chosen:
            inventory = (
                f"api:{self._option.rke2_kubeconfig or ''}:{self._option.rke2_context or ''}"
            )
        self._publisher = Publisher(reports, to_single_line(inventory))
        self._kinds = list_selected_kinds(self._option.markexpr)
        # The metrics and the webhook are health's: another run must not resolve its findings.
        self._is_health = settings.selects_health(config)
        self._publisher.metrics_file = Path(metrics).expanduser().absolute() if metrics else None

    def wrap_session(self) -> Generator[None, int, int]:
        """Run pytest's session at the `yield`, and report its result however it ends."""
        with self._stack:
            self._stdout, self._stderr = self._duplicate(1), self._duplicate(2)
            try:
                self._begin()
                status = yield
            except pytest.UsageError as error:
                arguments = self._config.invocation_params.args
                message = redact(hide_refused_values("\n".join(map(str, error.args)), arguments))
                is_full = is_caused_by_full_disk(error)
                self._report(EXIT_LOG_UNWRITABLE if is_full else _EXIT_USAGE_ERROR, message)
                raise pytest.UsageError(message) from None
            except Exception as error:
                self._error = f"internal error: {error!r}"
                self._report(int(pytest.ExitCode.TESTS_FAILED))
                raise
            except KeyboardInterrupt:
                status = _EXIT_INTERRUPTED
            return self._report(int(status))

    def _duplicate(self, descriptor: int) -> int:
        """Return a copy of a file descriptor that is closed when the run ends."""
        duplicate = os.dup(descriptor)
        self._stack.callback(os.close, duplicate)
        return duplicate

    def _begin(self) -> None:
        """Set up redaction, signal handling, the webhook, the deadline and output capturing."""
        option = self._option
        environment_secrets.register_environment_secrets(os.environ)
        for word in self._config.invocation_params.args:
            if word.startswith("--") and "webhook" in word and "://" in word:
                REDACTOR.add_secret(word.partition("=")[2])
        # The run goes on without this file, and logs its command line.
        if option.rke2_webhook_file and not looks_like_file_path(option.rke2_webhook_file):
            REDACTOR.add_secret(option.rke2_webhook_file)
        self._config.pluginmanager.register(self)
        previous = signal.signal(signal.SIGTERM, signal.default_int_handler)
        self._stack.callback(signal.signal, signal.SIGTERM, previous)
        if settings.has_webhook(self._config) and self._is_health:
            self._publisher.use_webhook(option.rke2_webhook_file)
        if seconds := settings.get_deadline(self._config):
            self._deadline = _Deadline(seconds, self._abort)
        if option.rke2_scheduled or option.rke2_format == "json":
            self._capture_console()

    def _capture_console(self) -> None:
        """Send everything that is written to stdout to a file, including subprocess output."""
        # A full disk must not stop the run before it can report that the disk is full.
        with suppress(AttributeError, OSError):
            self._console = os.fdopen(os.memfd_create("console"), "w+b")
        self._console = self._stack.enter_context(self._console or tempfile.TemporaryFile())  # noqa: SIM115
        # pytest's capturing restores the descriptor that it saw when it started.
        capture = self._config.pluginmanager.getplugin("capturemanager")
        if capture:
            capture.stop_global_capturing()
        for descriptor in (1, Terminal.stdout_fd or 1):
            os.dup2(self._console.fileno(), descriptor)
            self._stack.callback(os.dup2, self._stdout, descriptor)
        if capture:
            capture.start_global_capturing()
            capture.suspend_global_capture()
            self._stack.callback(capture.stop_global_capturing)
        if self._option.rke2_scheduled:
            self._stack.callback(setattr, Terminal, "stderr_fd", Terminal.stderr_fd)
            Terminal.stderr_fd = None

    @pytest.hookimpl(tryfirst=True)
    def pytest_sessionstart(self) -> None:
        """Refuse wrong options, and refuse to start while another scheduled run is going on."""
        settings.require_valid_health_options(self._config)
        cluster = self._config.stash.get(CLUSTER, None)
        if cluster and self._option.rke2_scheduled:
            # Without a lock file the log cannot be written either, and that error is the clearer.
            with suppress(OSError, LedgerError):
                self._overlaps_another_run = not state.try_lock_scheduled_run(
                    self._publisher.reports, cluster.name, self._stack
                )
            if self._overlaps_another_run:
                raise pytest.UsageError(f"another scheduled run of {cluster.name} is still running")

    def pytest_keyboard_interrupt(self, excinfo: pytest.ExceptionInfo[BaseException]) -> None:
        """Remember why pytest stopped early."""
        self._error = str(excinfo.value) or "interrupted by a signal"

    def pytest_internalerror(self, excinfo: pytest.ExceptionInfo[BaseException]) -> None:
        """Remember the error, because the console may not be shown."""
        self._error = f"internal error: {excinfo.exconly()}"

    def _abort(self) -> None:
        """End the process from the deadline's thread, because the main thread is stuck."""
        try:
            self._report(_EXIT_INTERRUPTED)
        finally:
            os._exit(_EXIT_INTERRUPTED)

    def _report(self, status: int, usage_error: str | None = None) -> int:
        """Publish and print the result, and return the exit status."""
        # The lock is never released: of the main thread and the deadline's, only one reports.
        self._report_lock.acquire()
        if self._deadline:
            self._deadline.cancel()
        result = self._build_result(status, usage_error)
        # The run that holds the lock reports for both.
        is_published = self._is_health and not self._overlaps_another_run
        problems = self._publisher.publish(result) if is_published else []
        result.notes += problems
        run, is_json = self._config.stash.get(RUN, None), self._option.rke2_format == "json"
        is_news = result.status == "WARN" and run and not run.recorder.is_unchanged
        if self._console and (result.error if is_json else result.exit_code or is_news):
            self._console.seek(0)
            _write(self._stderr if is_json else self._stdout, self._console.read())
        if result.error and not usage_error and (self._console or self._deadline):
            problems.insert(0, result.error)
        for problem in problems:
            _write(self._stderr, f"ERROR: {to_single_line(problem)}\n".encode())
        if is_json:
            _write(self._stdout, f"{json.dumps(msgspec.to_builtins(result), indent=2)}\n".encode())
        if self._deadline and self._deadline.expired:
            # A thread that is stuck in a query must not keep the process alive.
            timer = threading.Timer(_GRACE_SECONDS, os._exit, [result.exit_code])
            timer.daemon = True
            timer.start()
        return result.exit_code

    def _build_result(self, status: int, usage_error: str | None) -> Result:
        """Return the redacted result of the run for the metrics, the webhook and JSON output."""
        stash = self._config.stash
        run, cluster = stash.get(RUN, None), stash.get(CLUSTER, None)
        error = usage_error or (run and run.log_error) or self._error
        if self._deadline and self._deadline.expired and not usage_error:
            error = f"the run was stopped at its deadline of {self._deadline.seconds:g} s"
            status = _EXIT_INTERRUPTED
        elif not error and SIGNAL_HANDLER in stash and stash[SIGNAL_HANDLER].received_signal:
            error = f"interrupted by {stash[SIGNAL_HANDLER].received_signal}"
        elif not error and run is None:
            subject = self._kinds[0].title if self._kinds else "the check"
            error = "no health check was run" if self._is_health else f"{subject} was not run"
        records = {record.key: redact_record(record) for record in run.records} if run else {}
        notes = dict.fromkeys([*(run.notes if run else ()), *stash.get(REPORT_ERRORS, ())])
        report = getattr(self._option, "htmlpath", None) if run else None
        result = build_result(
            {key: records.get(key) for _, _, key in run.selected} if run else {},
            cluster=cluster.name if cluster else None,
            exit_code=status,
            started=self._started,
            error=to_single_line(redact(error)) if error else None,
            run=run.ledger.run if run else None,
            are_gates=ROLL_REQUEST in stash or any(kind.build_cards for kind in self._kinds),
            left_out=stash.get(settings.LEFT_OUT_CHECKS, {}),
            api_only=invocation.is_api_only(self._config),
            report=report if report and Path(report).is_file() else None,
            notes=[to_single_line(redact(note)) for note in notes],
        )
        for kind in self._kinds:
            if kind.extend_json:
                own_records = [record for key, record in records.items() if kind.owns(key)]
                log = get_run_summary(self._config).log if run else LogState()
                result = load_function(kind.extend_json)(result, own_records, log)
        return result


def _write(descriptor: int, content: bytes) -> None:
    """Write to a descriptor whose reader may be gone."""
    try:
        write_all(descriptor, content)
    except OSError as error:
        LostOutput.record(error)
