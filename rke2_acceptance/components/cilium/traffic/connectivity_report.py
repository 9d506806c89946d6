"""Parse the output of `cilium connectivity test` line by line (cilium-cli v0.19).

The test runs with `--verbose`, because only that lists the scenarios and actions of tests that
passed. The symbols `❌` and `🟥` also appear in steps that are retried, so they count only in the
final report. The JUnit file is not used: it has neither scenarios nor skip reasons, so a run on a
single node would pass.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field, replace
from typing import Final

_MAX_FAILED_ACTIONS: Final = 50
_MAX_LINE_LENGTH: Final = 300

_ANSI_ESCAPE = re.compile(r"\x1b(?:\[[0-?]*[ -/]*[@-~]|[@-_])")
_NAMESPACE = r"\[(?P<space>[^\]\s]+)\] ?"
_TEST_NUMBER = r"(?: \[(?P<number>\d{1,5})/(?P<of>\d{1,5})\])?"
_TEST = re.compile(rf"\[=\] (?:{_NAMESPACE})?Test \[(?P<name>[^\]]+)\]{_TEST_NUMBER}")
_SKIPPED = re.compile(
    rf"\[=\] (?:{_NAMESPACE})?Skipping [Tt]est \[(?P<name>[^\]]+)\]{_TEST_NUMBER}(?: "
    rf"\((?P<why>.*)\))?"
)
_SCENARIO = re.compile(r"\[-\] Scenario \[(?P<test>[^/\]]+)/(?P<scenario>[^\]]+)\]")
_ACTION = re.compile(
    r"\[\.\] Action \[(?P<test>[^/\]]+)/(?P<scenario>[^/:\]]+)[/:](?P<what>[^:\]]*)"
    r"(?:: (?P<source>\S+) .*? -> (?P<destination>\S+) )?.*"
)
_RUNNING = re.compile(rf"🏃 ?(?:{_NAMESPACE})?Running (?P<count>\d{{1,6}}) tests.*")
_COUNTS = (
    r"(?:\d+ warnings?, )?(?P<skipped>\d{1,6}) tests skipped, (?P<less>\d{1,6}) scenarios? skipped"
)
_PASSED = re.compile(
    rf"✅ (?:{_NAMESPACE})?All (?P<tests>\d{{1,6}}) tests \((?P<actions>\d{{1,6}}) actions\) "
    rf"successful, {_COUNTS}\."
)
_FAILED = re.compile(
    rf"❌ (?:{_NAMESPACE})?(?P<failed>\d{{1,6}})/(?P<tests>\d{{1,6}}) tests failed "
    rf"\(\d{{1,6}}/(?P<actions>\d{{1,6}}) actions\), {_COUNTS}:?"
)
# This matches a failure summary that another CLI version words differently.
_UNRECOGNIZED_FAILURE = re.compile(rf"❌ ?(?:{_NAMESPACE})?\d+\S* tests? failed\b.*")
_REPORT_HEADING = re.compile(r"📋 Test Report(?: \[(?P<space>[^\]]+)\])?")
_SINGLE_NODE = re.compile(r"\u2139\ufe0f? +Single-node environment detected")
_FAILED_TEST = re.compile(r"Test \[(?P<name>[^\]]+)\]:")
_FAILED_ACTION = re.compile(r"(?:❌|🟥) (?P<what>\S.*)")


@dataclass(frozen=True, slots=True)
class Totals:
    """The counts in the last line of the report for one namespace.

    Attributes:
        tests: The number of tests that ran, which excludes the skipped ones.
        skipped_scenarios: The number of scenarios that were skipped.
    """

    tests: int
    failed: int
    actions: int
    skipped: int
    skipped_scenarios: int


@dataclass(frozen=True, slots=True)
class Action:
    """One connection attempt, such as `pod-to-pod` in the test `no-policies`."""

    test: str
    scenario: str
    source: str = ""
    destination: str = ""


@dataclass(slots=True)
class ConnectivityReport:
    """The parsed output and the exit status of a connectivity test."""

    rc: int
    totals: tuple[Totals, ...] = ()  # one for each namespace; empty without a report
    tests: tuple[str, ...] = ()  # the tests that started, in order
    skipped: dict[str, str] = field(default_factory=dict)  # the skip reason by test
    failed: tuple[str, ...] = ()
    failed_actions: tuple[str, ...] = ()
    scenarios: set[tuple[str, str]] = field(default_factory=set)  # test and scenario
    actions: set[Action] = field(default_factory=set)
    single_node: bool = False  # tests that need two nodes were skipped
    warnings: dict[str, None] = field(default_factory=dict)  # used as an ordered set
    last_line: str = ""
    unparsed_failures: int = 0  # failure reports whose counts could not be parsed


class ConnectivityParser:
    """An incremental parser of the test's output. `progress` describes the current step."""

    def __init__(self) -> None:
        self.progress, self._report, self._in_report = (
            "is being started",
            ConnectivityReport(0),
            False,
        )
        self._heading_count = self._unrecognized_failures = 0

    def feed_line(self, line: str) -> str:
        """Parse one line and return the current progress text. Unknown lines are ignored."""
        # Progress dots are printed without a newline, so they precede the next line.
        if text := _ANSI_ESCAPE.sub("", line).lstrip(". \t").rstrip():
            self._report.last_line = text[:_MAX_LINE_LENGTH]
            if self._parse_report_line(text, self._report):
                self._in_report = True
            else:
                self._parse_progress_line(text, self._report)
        return self.progress

    def build_report(self, rc: int) -> ConnectivityReport:
        """Return the report of all lines so far, with the exit status `rc`."""
        # Only a failure report has a heading, and a line of counts must follow it.
        unparsed = self._heading_count - sum(1 for totals in self._report.totals if totals.failed)
        return replace(
            self._report, rc=rc, unparsed_failures=max(unparsed, self._unrecognized_failures)
        )

    def _parse_report_line(self, text: str, report: ConnectivityReport) -> bool:
        """Add a line of the final report to `report`, and return whether it was such a line."""
        if match := _PASSED.fullmatch(text) or _FAILED.fullmatch(text):
            names = "tests", "failed", "actions", "skipped", "less"
            report.totals += (Totals(*(int(match.groupdict().get(name, 0)) for name in names)),)
        elif _REPORT_HEADING.fullmatch(text):
            self._heading_count += 1
        elif _UNRECOGNIZED_FAILURE.fullmatch(text):
            self._unrecognized_failures += 1
        elif self._in_report and (match := _FAILED_TEST.fullmatch(text)):
            report.failed = tuple(dict.fromkeys([*report.failed, match["name"]]))
        elif self._in_report and (match := _FAILED_ACTION.fullmatch(text)):
            if len(report.failed_actions) < _MAX_FAILED_ACTIONS:
                report.failed_actions += (match["what"][:_MAX_LINE_LENGTH],)
        else:
            return False
        return True

    def _parse_progress_line(self, text: str, report: ConnectivityReport) -> None:
        """Update `report` and `progress` from a line that is printed while the tests run."""
        if match := _TEST.fullmatch(text):
            report.tests = tuple(dict.fromkeys([*report.tests, match["name"]]))
            self._in_report = False
            self.progress = (
                f"test {match['number'] or '?'} of {match['of'] or '?'}: {match['name']}"
            )
        elif match := _SKIPPED.fullmatch(text):
            report.skipped[match["name"]] = match["why"] or "no reason given"
        elif match := _RUNNING.fullmatch(text):
            self.progress = f"{match['count']} tests are starting"
        elif match := _SCENARIO.fullmatch(text):
            report.scenarios.add((match["test"], match["scenario"]))
        elif match := _ACTION.fullmatch(text):
            report.scenarios.add(scenario := (match["test"], match["scenario"]))
            report.actions.add(Action(*scenario, match["source"] or "", match["destination"] or ""))
        elif _SINGLE_NODE.match(text):
            report.single_node = True
        elif text.startswith("⚠"):
            report.warnings[text[:_MAX_LINE_LENGTH]] = None
        elif not report.tests and text.startswith(("✨", "⌛", "🔭", "🔥")):
            self.progress = text[1:].lstrip("\ufe0f ")[:_MAX_LINE_LENGTH]
