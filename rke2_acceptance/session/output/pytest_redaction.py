"""Redacts what a test can send through pytest itself: reports, warnings, logs and JUnit.

Each value is redacted where it enters pytest, so that other plugins see it redacted too. The
console, the JUnit file and pytest's cache are redacted again when they are written, because a
secret may have been learned in between.
"""

import logging
import sys
import warnings
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from typing import Any
from xml.etree.ElementTree import Element

import pytest
from _pytest.config import ConftestImportFailure
from _pytest.junitxml import xml_key

from rke2_acceptance.common.messages.quotes import mask_quote
from rke2_acceptance.common.messages.random_words import declare_names
from rke2_acceptance.records.applylog.redaction.redact import REDACTOR, is_secret_field
from rke2_acceptance.records.applylog.redaction.secret_names import REDACTED_MARKER
from rke2_acceptance.session.checks.subprocesses import remember_failed_processes
from rke2_acceptance.session.marks import get_gate
from rke2_acceptance.session.output.displayed_paths import get_displayed_path
from rke2_acceptance.session.output.sanitize import RedactedStream, sanitize_output
from rke2_acceptance.session.state import CLUSTER, add_early_note
lazy from rke2_acceptance.session.checks import error_messages, tracebacks

_PLUGIN_NAME = "rke2-redaction"


def install_redaction(config: pytest.Config) -> None:
    """Redact pytest's output for the rest of the run. A second call changes nothing."""
    if config.pluginmanager.hasplugin(_PLUGIN_NAME):
        return
    config.pluginmanager.register(_RedactionPlugin(config), _PLUGIN_NAME)
    _redact_console(config)
    if config.option.showlocals:
        config.option.showlocals = False
        add_early_note(config, "-l has no effect: local variables may be secret, so none are shown")
    if cluster := config.stash.get(CLUSTER, None):
        REDACTOR.declare_public(
            [cluster.name, cluster.admin_host, *(node.name for node in cluster.nodes)]
        )
        # Attestations must name these, so their mask has to keep them.
        declare_names([*cluster.vms, cluster.ceph.pool if cluster.ceph else ""])
    if logs := config.pluginmanager.getplugin("logging-plugin"):
        _redact_log_handler(logs.log_file_handler)
    if cache := getattr(config, "cache", None):
        _redact_cache(cache)


class _ImportErrorReport(pytest.CollectReport):  # type: ignore[misc]
    """The report of a file that cannot be imported. Only the console gets the source lines."""

    displayed_path: str
    source_lines: list[str]

    @classmethod
    def replace(cls, report: pytest.CollectReport, config: pytest.Config) -> pytest.CollectReport:
        """Return such a report in place of pytest's, unless that only has a message."""
        call = vars(report).get("call")
        error = call.excinfo.value if call and call.excinfo else None
        if isinstance(error, ConftestImportFailure | pytest.Collector.CollectError):
            error = error.__cause__
        if error is None or not (
            isinstance(error, SyntaxError) or tracebacks.list_outside_frames(error)
        ):
            return report
        return cls(
            report.id,
            "failed",
            str.__str__(error_messages.format_custom_check_error(error, is_import=True)),
            None,
            report.sections,
            call=call,
            displayed_path=get_displayed_path(config, report.fspath),
            source_lines=list(tracebacks.format_source(tracebacks.list_user_frames(error))),
        )

    @property
    def head_line(self) -> str:
        """The path in the heading of pytest's section."""
        return self.displayed_path

    @property
    def longreprtext(self) -> str:
        """The text for the HTML report."""
        return str(self.longrepr)

    def toterminal(self, out: Any) -> None:
        """Print the source lines and the error."""
        for line in (*self.source_lines, f"E   {self.longrepr}"):
            out.line(line)


class _RedactionPlugin:
    """The hooks, which are registered only in a run against a cluster."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(self) -> Generator[None, Any, Any]:
        """Keep assertion messages whole during collection, and source lines out of its report."""
        with _disable_assertion_truncation(self._config):
            report = yield
        return _ImportErrorReport.replace(report, self._config) if report.failed else report

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, Any, Any]:
        """Keep a user's assertion messages whole and watch their subprocesses, for redaction."""
        gate = get_gate(item)
        if gate and not gate.is_user_code:
            return (yield)
        with _disable_assertion_truncation(self._config), remember_failed_processes():
            return (yield)

    @pytest.hookimpl(tryfirst=True)
    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        """Redact secrets from a collection report before other plugins see it."""
        _redact_report(report)

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> Generator[None]:
        """Redact secrets from a test report, its properties and its HTML extras."""
        _redact_report(report)
        report.user_properties = [_redact_property(*pair) for pair in report.user_properties]
        for extra in getattr(report, "extras", ()):
            _redact_html_extra(extra)
        return (yield)

    @pytest.hookimpl(tryfirst=True)
    def pytest_warning_recorded(self, warning_message: warnings.WarningMessage) -> None:
        """Redact secrets from a warning before pytest displays it."""
        text = str(warning_message.message)
        if (cleaned := _mask_printed(text)) != text:
            warning_message.message = cleaned

    @pytest.hookimpl(tryfirst=True)
    def pytest_sessionfinish(self) -> None:
        """Redact the JUnit document just before pytest writes it."""
        if junit := self._config.stash.get(xml_key, None):
            properties = (_redact_property(*pair) for pair in junit.global_properties)
            junit.global_properties = [(name, str(value)) for name, value in properties]
            for reporter in junit.node_reporters_ordered:
                case = _redact_element(reporter.to_xml())
                vars(reporter)["to_xml"] = lambda case=case: case


@contextmanager
def _disable_assertion_truncation(config: pytest.Config) -> Iterator[None]:
    """Keep pytest from shortening a secret to its two ends, which redaction would not recognise."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(config._inicache, "verbosity_assertions", "2")
        yield


def _redact_console(config: pytest.Config) -> None:
    """Cover pytest's reporter, live logs, `print` under `-s`, and the file of `--debug`."""
    reporter = config.pluginmanager.getplugin("terminalreporter")
    debug_file = getattr(config.trace.root._writer, "__self__", None)
    streams = (sys.__stdout__, sys.__stderr__, sys.stdout, sys.stderr, debug_file)
    for stream in (*streams, reporter and reporter._tw._file):
        if stream is not None and "write" not in getattr(stream, "__dict__", {"write": None}):
            config.add_cleanup(RedactedStream(stream).restore)
    if debug_file is not None:
        config.trace.root.setwriter(debug_file.write)


def _redact_log_handler(handler: logging.Handler) -> None:
    """Make the logging handler redact secrets from every record that it formats."""
    vars(handler)["format"] = lambda record: _mask_printed(type(handler).format(handler, record))


def _redact_cache(cache: pytest.Cache) -> None:
    """Redact the test ids that pytest caches. Values under other keys are not changed."""

    def store(key: str, value: object) -> None:
        if key == "cache/nodeids" and isinstance(value, list):
            # pytest stores the ids of all earlier runs again, and those can be many thousands.
            stored = set(cache.get(key, []))
            value = [name if name in stored else REDACTOR.redact_value(name) for name in value]
        elif key.startswith("cache/"):
            value = REDACTOR.redact_value(value)
        pytest.Cache.set(cache, key, value)

    vars(cache)["set"] = store


def _redact_report(report: pytest.TestReport | pytest.CollectReport) -> None:
    """Redact secrets from a pytest report's failure text, reasons and captured output."""
    if isinstance(report.longrepr, tuple):
        path, line, reason = report.longrepr
        report.longrepr = (path, line, sanitize_output(reason))
    elif report.longrepr is not None:
        text = str(report.longrepr)
        if (cleaned := sanitize_output(text)) != text:
            report.longrepr = cleaned
    if reason := getattr(report, "wasxfail", ""):
        vars(report)["wasxfail"] = sanitize_output(reason)
    report.sections = [(title, _mask_printed(text)) for title, text in report.sections]


def _mask_printed(text: str) -> str:
    """Return what a test has printed, logged or warned of, which may be anything that it read."""
    return mask_quote(sanitize_output(text))


def _redact_property(name: str, value: object) -> tuple[str, object]:
    """Return the property redacted. A value without a secret keeps its type."""
    if is_secret_field(str(name), value) and not isinstance(value, bool | None):
        value = REDACTED_MARKER
    elif (cleaned := sanitize_output(str(value))) != str(value):
        value = cleaned
    return sanitize_output(str(name)), value


def _redact_html_extra(extra: dict[str, Any]) -> None:
    """Redact what a test attaches to pytest-html's report, except images and videos."""
    content = extra.get("content")
    if extra.get("format_type") == "json":
        extra["content"] = REDACTOR.redact_value(content)
    elif extra.get("format_type") not in {"image", "video"}:
        text = content.decode(errors="replace") if isinstance(content, bytes) else str(content)
        extra["content"] = sanitize_output(text)
    if extra.get("name"):
        extra["name"] = sanitize_output(str(extra["name"]))


def _redact_element(root: Element) -> Element:
    """Redact the text and the attributes of an XML tree in place, and return it."""
    for element in root.iter():
        element.text = element.text and sanitize_output(element.text)
        for name, value in element.items():
            element.set(name, str(_redact_property(name, value)[1]))
    return root
