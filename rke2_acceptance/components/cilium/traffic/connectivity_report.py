"""`cilium connectivity test` and its report, read line by line as it comes (cilium-cli v0.19).

It is asked for its `--verbose` form: that alone names scenarios and actions of tests that passed.
Its signs `❌` and `🟥` also stand in steps that are tried again, so only the report counts.
Its JUnit file has no scenarios, nor why a test was skipped: a run on a single node would pass.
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
# What a report of failures says, in whatever words another version has for it.
_UNRECOGNIZED_FAILURE = re.compile(rf"❌ ?(?:{_NAMESPACE})?\d+\S* tests? failed\b.*")
_REPORT_HEADING = re.compile(r"📋 Test Report(?: \[(?P<space>[^\]]+)\])?")
_SINGLE_NODE = re.compile(r"\u2139\ufe0f? +Single-node environment detected")
_FAILED_TEST = re.compile(r"Test \[(?P<name>[^\]]+)\]:")
_FAILED_ACTION = re.compile(r"(?:❌|🟥) (?P<what>\S.*)")


@dataclass(frozen=True, slots=True)
class Totals:
    """The last line of a report: of the tests that ran in one namespace.

    Attributes:
        tests: that ran; the skipped ones are not among them.
        skipped_scenarios: scenarios skipped.
    """

    tests: int
    failed: int
    actions: int
    skipped: int
    skipped_scenarios: int


@dataclass(frozen=True, slots=True)
class Action:
    """One thing that was tried: `pod-to-pod` of test `no-policies`, from a pod to somewhere."""

    test: str
    scenario: str
    source: str = ""
    destination: str = ""


@dataclass(slots=True)
class ConnectivityReport:
    """What a connectivity test said."""

    rc: int
    totals: tuple[Totals, ...] = ()  # one for each namespace; none if it came to no report
    tests: tuple[str, ...] = ()  # those that began, in order
    skipped: dict[str, str] = field(default_factory=dict)  # by test: why
    failed: tuple[str, ...] = ()
    failed_actions: tuple[str, ...] = ()
    scenarios: set[tuple[str, str]] = field(default_factory=set)  # test and scenario
    actions: set[Action] = field(default_factory=set)
    single_node: bool = False  # it left out what needs two nodes
    warnings: dict[str, None] = field(default_factory=dict)  # each once, in order
    last_line: str = ""
    unparsed_failures: int = 0  # reports of failures whose numbers could not be read


class ConnectivityParser:
    """Reads the lines as they come; `progress` says in a few words what is being done."""

    def __init__(self) -> None:
        self.progress, self._report, self._in_report = (
            "is being started",
            ConnectivityReport(0),
            False,
        )
        self._heading_count = self._unrecognized_failures = 0

    def feed_line(self, line: str) -> str:
        """Read one line, which is never an error, and say what is being done."""
        # Signs of progress stand before whatever comes next.
        if text := _ANSI_ESCAPE.sub("", line).lstrip(". \t").rstrip():
            self._report.last_line = text[:_MAX_LINE_LENGTH]
            if self._parse_report_line(text, self._report):
                self._in_report = True
            else:
                self._parse_progress_line(text, self._report)
        return self.progress

    def build_report(self, rc: int) -> ConnectivityReport:
        """All that was read, once it has ended."""
        # Only a report of failures has a heading; its numbers follow.
        unread = self._heading_count - sum(1 for each in self._report.totals if each.failed)
        return replace(
            self._report, rc=rc, unparsed_failures=max(unread, self._unrecognized_failures)
        )

    def _parse_report_line(self, text: str, report: ConnectivityReport) -> bool:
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
        if match := _TEST.fullmatch(text):
            report.tests = tuple(dict.fromkeys([*report.tests, match["name"]]))
            self._in_report = False
            self.progress = (
                f"test {match['number'] or '?'} of {match['of'] or '?'}: {match['name']}"
            )
        elif match := _SKIPPED.fullmatch(text):
            report.skipped[match["name"]] = match["why"] or "it does not say why"
        elif match := _RUNNING.fullmatch(text):
            self.progress = f"{match['count']} tests begin"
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
