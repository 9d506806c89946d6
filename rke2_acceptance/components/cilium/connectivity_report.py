"""Parses the output of `cilium connectivity test` (v0.19 and v0.20) while it runs.

The test runs with `--verbose`, because only that lists the scenarios and actions of tests that
passed. The JUnit file is not used: it has neither scenarios nor skip reasons, so a run on a single
node would pass.

With `--test-concurrency`, the CLI has two rounds. In the first, each namespace announces, numbers
and totals its own tests. In the second, the first namespace does so again for the tests that must
run alone. The headings of the first round are buffered until an earlier test has ended, but
scenarios, actions and errors are printed at once. An error therefore need not belong to the heading
above it, and only the totals say which tests have failed.
"""

import re
from dataclasses import dataclass, field, replace
from typing import Final

from rke2_acceptance.common.messages.text import format_count, shorten
from rke2_acceptance.components.cilium.connectivity_history import EARLIER_EVENTS, ReportedFailure
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.kube.pods import Pod

_MAX_FAILED_ACTIONS: Final = 50
_MAX_LINE_LENGTH: Final = 300
_MAX_ERROR_LENGTH: Final = 4000
"""An error ends with its reason, so it is kept whole until a finding shortens its middle."""

_ANSI_ESCAPE = re.compile(r"\x1b(?:\[[0-?]*[ -/]*[@-~]|[@-_])")
# Progress dots have no newline, so they precede the next line, as the times of `--timestamp` do.
_LINE_PREFIX = re.compile(r"(?:[. \t]|\[\d{4}-\d\d-\d\dT[\d:+Z-]+\])*")
_NAMESPACE = r"\[(?P<space>[^\]\s]+)\] ?"
_TEST_NUMBER = r"(?: \[(?P<number>\d{1,5})/(?P<of>\d{1,5})\])?"
_TEST = re.compile(rf"\[=\] (?:{_NAMESPACE})?Test \[(?P<name>[^\]]+)\]{_TEST_NUMBER}")
_SKIPPED = re.compile(
    rf"\[=\] (?:{_NAMESPACE})?Skipping [Tt]est \[(?P<name>[^\]]+)\]{_TEST_NUMBER}(?: "
    rf"\((?P<why>.*)\))?"
)
_SCENARIO = re.compile(r"\[-\] Scenario \[(?P<test>[^/\]]+)/(?P<scenario>[^\]]+)\]")
_FILTERED_SCENARIO = re.compile(r"\[-\] Skipping Scenario \[(?P<name>[^\]]+)\] \(skipped by user\)")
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
    rf"\((?P<failed_actions>\d{{1,6}})/(?P<actions>\d{{1,6}}) actions\), {_COUNTS}:?"
)
# This matches a failure summary that another CLI version words differently.
_UNRECOGNIZED_FAILURE = re.compile(rf"❌ ?(?:{_NAMESPACE})?\d+\S* tests? failed\b.*")
_REPORT_HEADING = re.compile(r"📋 Test Report(?: \[(?P<space>[^\]]+)\])?")
_SINGLE_NODE = re.compile(r"\u2139\ufe0f? +Single-node environment detected")
_FAILED_TEST = re.compile(r"Test \[(?P<name>[^\]]+)\]:")
_STEP_PREFIXES: Final = ("[=]", "[-]", "[.]")
# The symbol is written separately, so another namespace's line can come between it and the text.
_HEALTH_GAVE_UP = re.compile(r"cilium-health probe on '[^']*' failed: (?P<why>.*)")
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
    totals: tuple[Totals, ...] = ()  # one for each namespace and round; empty without a report
    announced: tuple[int, ...] = ()  # the number of tests, likewise
    tests: tuple[str, ...] = ()  # the tests that started, in order
    skipped: dict[str, str] = field(default_factory=dict)  # the skip reason by test
    filtered_scenarios: tuple[str, ...] = ()  # those of tests that ran, as `test/scenario`
    failed: tuple[str, ...] = ()
    errors: tuple[str, ...] = ()  # the first ones that were printed while the tests ran
    health_error: str = ""  # why the test `health` gave up, which the CLI counts as a pass
    failed_actions: tuple[str, ...] = ()
    actions_by_failed_test: dict[str, list[str]] = field(default_factory=dict)  # not shortened
    failed_action_count: int = 0  # according to the totals
    scenarios: set[tuple[str, str]] = field(default_factory=set)  # test and scenario
    actions: set[Action] = field(default_factory=set)
    single_node: bool = False  # tests that need two nodes were skipped
    warnings: dict[str, None] = field(default_factory=dict)  # used as an ordered set
    last_line: str = ""
    # The last warning of the step that ran last, and the number of that step's warnings.
    last_warning: str = ""
    warning_count: int = 0
    unparsed_failures: int = 0  # failure reports whose counts could not be parsed
    history_failures: list[ReportedFailure] = field(default_factory=list)
    # The failed tests that were evaluated again for only the time of this run, and if they passed.
    reevaluated: dict[str, bool] = field(default_factory=dict)
    new_problems: Findings = ()  # the restarts, log lines and drops during this run
    old_namespaces: tuple[str, ...] = ()  # those of an earlier test, which this run used again
    pods: tuple[Pod, ...] = ()  # the test's pods, if it ended before its first test


class ConnectivityParser:
    """An incremental parser of the test's output. `progress` describes the current step."""

    def __init__(self) -> None:
        self._step = "is being started"
        self._error_count = 0
        self._numbers: dict[str, int] = {}  # the latest test of each namespace in this round
        self._earlier_test_count = 0  # the tests of earlier rounds
        self._report = ConnectivityReport(0)
        self._in_report = False
        self._heading_count = 0
        self._unrecognized_failures = 0
        self._current_test = ""

    @property
    def progress(self) -> str:
        """Return the current step. Failures come first, because a long line is cut off."""
        if not self._error_count:
            return self._step
        return f"{format_count(self._error_count, 'failure')} so far, {self._step}"

    def feed_line(self, line: str) -> str:
        """Parse one line and return the current progress text. Unknown lines are ignored."""
        if text := _LINE_PREFIX.sub("", _ANSI_ESCAPE.sub("", line), count=1).rstrip():
            self._report.last_line = shorten(text, _MAX_ERROR_LENGTH)
            self._collect_history_failure(text)
            if self._parse_report_line(text, self._report):
                self._in_report = True
            else:
                self._parse_problem(text, self._report)
                self._parse_progress_line(text, self._report)
        return self.progress

    def build_report(self, rc: int) -> ConnectivityReport:
        """Return the report of all lines so far, with the exit status `rc`."""
        # Only a failure report has a heading, and a line of counts must follow it.
        unparsed = self._heading_count - sum(1 for totals in self._report.totals if totals.failed)
        return replace(
            self._report, rc=rc, unparsed_failures=max(unparsed, self._unrecognized_failures)
        )

    def _collect_history_failure(self, text: str) -> None:
        """Keep the whole failure messages of the tests that also count earlier events.

        The final report is not enough, because it has only the last message of each action. These
        tests run alone, so their messages follow their headings.
        """
        failures = self._report.history_failures
        if match := _TEST.fullmatch(text) or _FAILED_TEST.fullmatch(text):
            self._current_test = match["name"]
        elif any(form.fullmatch(text) for form in (_REPORT_HEADING, _FAILED, _PASSED, _RUNNING)):
            self._current_test = ""
        elif self._current_test not in EARLIER_EVENTS:
            return
        elif match := _FAILED_ACTION.fullmatch(text):
            failures.append(ReportedFailure(self._current_test, match["what"]))
        elif failures and failures[-1].test == self._current_test:
            failures[-1].lines.append(text)

    def _parse_report_line(self, text: str, report: ConnectivityReport) -> bool:
        """Add a line of the final report to `report`, and return whether it was such a line."""
        if match := _PASSED.fullmatch(text) or _FAILED.fullmatch(text):
            names = "tests", "failed", "actions", "skipped", "less"
            report.totals += (Totals(*(int(match.groupdict().get(name, 0)) for name in names)),)
            report.failed_action_count += int(match.groupdict().get("failed_actions", 0))
        elif _REPORT_HEADING.fullmatch(text):
            self._heading_count += 1
        elif _UNRECOGNIZED_FAILURE.fullmatch(text):
            self._unrecognized_failures += 1
        elif self._in_report and (match := _FAILED_TEST.fullmatch(text)):
            report.failed = tuple(dict.fromkeys([*report.failed, match["name"]]))
        elif self._in_report and (match := _FAILED_ACTION.fullmatch(text)):
            report.actions_by_failed_test.setdefault(self._current_test, []).append(match["what"])
            if len(report.failed_actions) < _MAX_FAILED_ACTIONS:
                report.failed_actions += (shorten(match["what"], _MAX_LINE_LENGTH),)
        else:
            return False
        return True

    def _parse_problem(self, text: str, report: ConnectivityReport) -> None:
        """Add an error or a warning that is printed while the tests run to `report`."""
        if match := _HEALTH_GAVE_UP.search(text):
            # All agents share one deadline, so only the first error says what is wrong.
            if not report.health_error:
                report.health_error = shorten(match["why"], _MAX_ERROR_LENGTH)
                self._error_count += 1
        elif match := _FAILED_ACTION.fullmatch(text):
            # What happened before this run may fail those tests, and does not count.
            if self._current_test not in EARLIER_EVENTS:
                self._error_count += 1
                if len(report.errors) < _MAX_FAILED_ACTIONS:
                    report.errors += (shorten(match["what"], _MAX_ERROR_LENGTH),)
        elif text.startswith("⚠"):
            report.warnings[shorten(text, _MAX_LINE_LENGTH)] = None
            report.last_warning = text[1:].lstrip("\ufe0f ")
            report.warning_count += 1
        elif text.startswith(_STEP_PREFIXES):
            report.warning_count = 0

    def _parse_progress_line(self, text: str, report: ConnectivityReport) -> None:
        """Update `report` and `progress` from a line that is printed while the tests run."""
        if match := _TEST.fullmatch(text):
            report.tests = tuple(dict.fromkeys([*report.tests, match["name"]]))
            self._in_report = False
            self._step = f"test {self._count_test(match)}: {match['name']}"
        elif match := _SKIPPED.fullmatch(text):
            report.skipped[match["name"]] = match["why"] or "no reason given"
            self._count_test(match)
        elif match := _RUNNING.fullmatch(text):
            if self._in_report:
                self._in_report, self._numbers = False, {}
                self._earlier_test_count = sum(report.announced)
            report.announced += (int(match["count"]),)
            self._step = f"{sum(report.announced) - self._earlier_test_count} tests are starting"
        elif match := _SCENARIO.fullmatch(text):
            report.scenarios.add((match["test"], match["scenario"]))
        elif match := _FILTERED_SCENARIO.fullmatch(text):
            report.filtered_scenarios += (match["name"],)
        elif match := _ACTION.fullmatch(text):
            report.scenarios.add(scenario := (match["test"], match["scenario"]))
            report.actions.add(Action(*scenario, match["source"] or "", match["destination"] or ""))
        elif _SINGLE_NODE.match(text):
            report.single_node = True
        elif not report.announced and text.startswith(("✨", "⌛", "🔭", "🔥")):
            self._step = shorten(text[1:].lstrip("\ufe0f "), _MAX_LINE_LENGTH)

    def _count_test(self, heading: re.Match[str]) -> str:
        """Count a test's heading, and return its position among all namespaces, as in `3 of 9`."""
        namespace, number = heading["space"] or "", int(heading["number"] or 0)
        self._numbers[namespace] = max(number, self._numbers.get(namespace, 0))
        position = self._earlier_test_count + sum(self._numbers.values())
        return f"{position or '?'} of {sum(self._report.announced) or heading['of'] or '?'}"
