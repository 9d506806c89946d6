"""Runs `cilium connectivity test` (v0.19), and parses and checks its report (D2.connectivity).

The test runs with `--verbose`, because only that lists the scenarios and actions of tests that
passed. The symbols `❌` and `🟥` also appear in steps that are retried, so they count only in the
final report. The JUnit file is not used: it has neither scenarios nor skip reasons, so a run on a
single node would pass.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, Final

from rke2_acceptance.cluster.queries import commands
from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Fix,
    Hint,
    Level,
    combine_findings,
)
from rke2_acceptance.cluster.queries.identities import identify
from rke2_acceptance.cluster.queries.requests import HostCommand, NoResponse, StreamCommand
from rke2_acceptance.cluster.queries.results import (
    Unknown,
    excerpt,
    require_executed,
    require_known,
    value_or_unknown,
)
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.incidentals import mask_counters
from rke2_acceptance.common.messages.text import format_first_names, format_omitted, shorten
from rke2_acceptance.components.cilium.connectivity_history import (
    DROP_TEST,
    LOG_TEST,
    CiliumHistory,
    CiliumState,
    ReportedFailure,
    check_no_new_drops,
    check_no_new_log_errors,
    check_no_new_restarts,
)
from rke2_acceptance.components.cilium.connectivity_start import (
    require_cli_with_cis_support,
    require_no_other_test,
)
from rke2_acceptance.components.cilium.lan import ALLOW_PROBES
from rke2_acceptance.components.pods.system_components import CILIUM_TEST_NAMESPACE_PREFIX
from rke2_acceptance.drills.sandbox.dry_run import DryRunSandbox
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.drills.sandbox.sandbox import Sandbox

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
    rf"\((?P<failed_actions>\d{{1,6}})/(?P<actions>\d{{1,6}}) actions\), {_COUNTS}:?"
)
# This matches a failure summary that another CLI version words differently.
_UNRECOGNIZED_FAILURE = re.compile(rf"❌ ?(?:{_NAMESPACE})?\d+\S* tests? failed\b.*")
_REPORT_HEADING = re.compile(r"📋 Test Report(?: \[(?P<space>[^\]]+)\])?")
_SINGLE_NODE = re.compile(r"\u2139\ufe0f? +Single-node environment detected")
_FAILED_TEST = re.compile(r"Test \[(?P<name>[^\]]+)\]:")
_STEP_PREFIXES: Final = ("[=]", "[-]", "[.]")
_FAILED_HOST_PROBE = re.compile(r"\.host\.(?:primary-address|secondary-addresses)")
_FAILED_ACTION = re.compile(r"(?:❌|🟥) (?P<what>\S.*)")

TEST_COMMAND: Final = "cilium connectivity test"
TEST_NAMESPACE_PREFIX: Final = CILIUM_TEST_NAMESPACE_PREFIX
"""The prefix of the test's namespaces, such as cilium-test-1 and cilium-test-ccnp1."""

IMAGE_FLAGS: Final = {
    "connectivity_curl": "--curl-image",
    "connectivity_json_mock": "--json-mock-image",
    "connectivity_dns": "--dns-test-server-image",
    "connectivity_echo": "--echo-image",
    "connectivity_disrupt": "--test-conn-disrupt-image",
    "connectivity_frr": "--frr-image",
    "connectivity_socat": "--socat-image",
}
"""The CLI flag for each key of the inventory's `images:` that overrides a test image.

Clusters without Internet access need these. See cilium-cli/cli/connectivity.go in cilium/cilium.
"""

TIMEOUT_STATUS: Final = 124
"""The exit status of `timeout` when the command timed out."""

KILLED_STATUS: Final = 137
"""The exit status after SIGKILL, which `timeout` also sends if SIGTERM is ignored."""
_FILTER_CAUSE: Final = "something filters the connectivity tests"
_NO_POLICIES_TEST: Final = "no-policies"
"""The test that runs without network policies. Others may expect a connection to fail."""

_OTHER_NODE_POD: Final = "/echo-other-node-"
"""Part of the name of the pod that the test schedules on another node than the clients."""

_EARLIER_EVENTS: Final = {LOG_TEST: "restarts or log lines", DROP_TEST: "dropped packets"}
"""The tests that also count what happened before they started, and what they count."""

_MAX_LISTED_NAMES = 5
_build_finding = partial(Finding, hint=Hint("the whole output is in the evidence"))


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


class ConnectivityParser:
    """An incremental parser of the test's output. `progress` describes the current step."""

    def __init__(self) -> None:
        self.progress = "is being started"
        self._report = ConnectivityReport(0)
        self._in_report = False
        self._heading_count = 0
        self._unrecognized_failures = 0
        self._current_test = ""

    def feed_line(self, line: str) -> str:
        """Parse one line and return the current progress text. Unknown lines are ignored."""
        # Progress dots are printed without a newline, so they precede the next line.
        if text := _ANSI_ESCAPE.sub("", line).lstrip(". \t").rstrip():
            self._report.last_line = shorten(text, _MAX_LINE_LENGTH)
            self._collect_history_failure(text)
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

    def _collect_history_failure(self, text: str) -> None:
        """Keep the whole failure messages of the tests that also count earlier events.

        The final report is not enough, because it has only the last message of each action.
        """
        failures = self._report.history_failures
        if match := _TEST.fullmatch(text) or _FAILED_TEST.fullmatch(text):
            self._current_test = match["name"]
        elif _REPORT_HEADING.fullmatch(text) or _FAILED.fullmatch(text):
            self._current_test = ""
        elif self._current_test not in _EARLIER_EVENTS:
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

    def _parse_progress_line(self, text: str, report: ConnectivityReport) -> None:
        """Update `report` and `progress` from a line that is printed while the tests run."""
        if text.startswith(_STEP_PREFIXES):
            report.warning_count = 0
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
            report.warnings[shorten(text, _MAX_LINE_LENGTH)] = None
            report.last_warning = text[1:].lstrip("\ufe0f ")
            report.warning_count += 1
        elif not report.tests and text.startswith(("✨", "⌛", "🔭", "🔥")):
            self.progress = shorten(text[1:].lstrip("\ufe0f "), _MAX_LINE_LENGTH)


def build_connectivity_command(cluster: Cluster, arguments: str, within: float) -> HostCommand:
    """Build the command that runs the connectivity test on the bastion under `timeout`."""
    limits = cluster.limits
    flags = [
        f" {flag} {cluster.images[name]}"
        for name, flag in IMAGE_FLAGS.items()
        if name in cluster.images
    ]
    if cluster.cis_profile:
        # The test's pods use the host's network and raw sockets, which `restricted` forbids.
        flags.append(" --namespace-labels=pod-security.kubernetes.io/enforce=privileged")
    command = (
        f"KUBECONFIG={commands.get_kubeconfig_path(cluster)} timeout -k "
        f"{limits.connectivity_end:g} "
        f"{within:g} {commands.get_tool_path(cluster, 'cilium')} "
        f"{arguments}{''.join(flags)}"
    )
    timeout = within + 2 * limits.connectivity_end
    return HostCommand(cluster.admin_host, command, timeout)


def run_connectivity_test(
    sandbox: Sandbox, follow: StreamCommand, *, arguments: str, within: float
) -> ConnectivityReport:
    """Run `cilium` with the arguments of the connectivity test, and return its report.

    The sandbox removes the namespaces that the test creates, whatever the outcome.
    """
    request = build_connectivity_command(sandbox.cluster, arguments, within)
    parser = ConnectivityParser()
    step = f"run {TEST_COMMAND}"
    if sandbox.cluster.cis_profile:
        require_cli_with_cis_support(sandbox)
    old_namespaces = require_no_other_test(sandbox)
    history = CiliumHistory(sandbox.cluster, sandbox.client)
    before = value_or_unknown(history.state)
    sandbox.adopt_namespaces(TEST_COMMAND, TEST_NAMESPACE_PREFIX, within=request.limit)
    sandbox.log(step, state="sending", host=request.host, command=request.command)
    result = follow(
        request,
        parser.feed_line,
        description=TEST_COMMAND,
        within=within,
    )
    if isinstance(result, NoResponse):
        sandbox.log(step, state="unknown", host=request.host, why=result.reason)
    else:
        sandbox.log(step, state="done", host=request.host, rc=getattr(result, "rc", None))
    output = require_executed(result)
    for line in output.stderr_text.splitlines():
        parser.feed_line(line)
    report = replace(parser.build_report(output.rc), old_namespaces=old_namespaces)
    # Reading the counters takes one command on each agent.
    after = value_or_unknown(lambda: history.state(with_drops=DROP_TEST in report.failed))
    if isinstance(sandbox, DryRunSandbox):
        with sandbox.planner.only_if(f"{LOG_TEST} fails without quoting a log line"):
            history.read_logs_since(require_known(before))
    return discount_earlier_events(report, before, after, history)


def discount_earlier_events(
    report: ConnectivityReport,
    before: CiliumState | Unknown,
    after: CiliumState | Unknown,
    history: CiliumHistory,
) -> ConnectivityReport:
    """Return the report in which only the restarts, log lines and drops of this run count."""
    restarts: Findings = ()
    if not isinstance(before, Unknown) and not isinstance(after, Unknown):
        restarts = tuple(check_no_new_restarts(before, after))

    def reevaluate(test: str, failures: list[ReportedFailure]) -> Findings:
        try:
            start = require_known(before)
            end = require_known(after)
            if test == DROP_TEST:
                return tuple(check_no_new_drops(failures, start, end))
            return restarts or check_no_new_log_errors(failures, start, history)
        except InconclusiveError as error:
            message = f"{test} failed, and it is unknown whether only for earlier events"
            return (_build_finding(message, details=[str(error)], level=Level.UNKNOWN),)

    problems = restarts
    reevaluated = {}
    for test in report.failed:
        if failures := [failure for failure in report.history_failures if failure.test == test]:
            findings = reevaluate(test, failures)
            reevaluated[test] = not findings
            problems += findings
    return replace(report, reevaluated=reevaluated, new_problems=problems)


def describe_earlier_events(report: ConnectivityReport) -> list[str]:
    """Return a remark for each test that failed only because of events before this run."""
    return [
        f"{test} reported only {_EARLIER_EVENTS[test]} from before the test, which do not count"
        for test, has_passed in report.reevaluated.items()
        if has_passed
    ]


def check_connectivity_passed(report: ConnectivityReport) -> Findings:
    """Return findings unless all tests passed, including the runbook's required scenarios."""
    if not report.totals:
        raise InconclusiveError(_describe_missing_report(report))
    if findings := combine_findings(_check_test_results(report), ()):
        return findings
    if report.unparsed_failures:
        reason = "also reports failures that cannot be parsed"
    elif report.rc != 0 and not (report.rc == 1 and report.reevaluated):
        reason = f"reports that all tests passed but exited with status {report.rc}"
    elif not report.scenarios:
        reason = "passed, but does not list the scenarios that it ran"
    else:
        return tuple(map(_build_finding, _check_required_scenarios_ran(report)))
    raise InconclusiveError(
        _build_finding(f"`{TEST_COMMAND}` {reason}", details=[_describe_last_line(report)])
    )


def summarize_connectivity_test(report: ConnectivityReport) -> dict[str, Any]:
    """Return the totals and the result of each test, for the apply log."""
    reasons = report.skipped
    verdicts = {name: "passed" for name in report.tests if name not in reasons}
    if not report.totals:
        verdicts = dict.fromkeys(verdicts, "no report")
    verdicts |= dict.fromkeys(report.failed, "failed")
    verdicts |= {
        name: "failed only for earlier events"
        for name, has_passed in report.reevaluated.items()
        if has_passed
    }
    verdicts |= {
        name: f"skipped ({reason.removeprefix('skipped ')})" for name, reason in reasons.items()
    }
    return {
        "rc": report.rc,
        "tests run": sum(totals.tests for totals in report.totals),
        "tests failed": sum(totals.failed for totals in report.totals),
        "actions": sum(totals.actions for totals in report.totals),
        "scenarios skipped": sum(totals.skipped_scenarios for totals in report.totals),
        "tests": verdicts,
        "failed actions": list(report.failed_actions),
        "warnings": list(report.warnings),
    }


def _describe_missing_report(report: ConnectivityReport) -> Finding:
    """Return the finding for a connectivity test that ended without a report."""
    newest = f", the last one {excerpt(report.tests[-1])}" if report.tests else ""
    details = [f"{len(report.tests)} tests had started{newest}", _describe_last_line(report)]
    hint = Hint("find out what hangs, or raise the limit `connectivity_test`")
    is_stopped = report.rc in {TIMEOUT_STATUS, KILLED_STATUS}
    if is_stopped and report.tests and report.warning_count > 1:
        # The CLI retries some steps without a limit, and its last lines are only about its end.
        details[-1] = (
            f"its last step warned {report.warning_count} times: {excerpt(report.last_warning)}"
        )
        hint = Hint("correct what that warning reports, because more time would not help")
        if _FAILED_HOST_PROBE.search(report.last_warning):
            hint = ALLOW_PROBES
    if report.rc == TIMEOUT_STATUS:
        problem = "timed out"
    elif report.rc == KILLED_STATUS:
        problem = "was killed, after a timeout or for lack of memory"
    else:
        problem, hint = (
            f"exited with status {report.rc} without a report",
            Diagnose("kubectl get pods -A"),
        )
    finding = Finding(
        f"`{TEST_COMMAND}` {problem}",
        details=details,
        hint=hint,
        symptom_of=[Cause.HUBBLE_RELAY] if not report.tests else [],
        may_be_effect=True,
    )
    if report.tests or not report.old_namespaces:
        return finding
    # The CLI reuses the pods of an earlier test, and its setup also counts the dead ones.
    command = f"kubectl delete namespace {' '.join(report.old_namespaces)}"
    repair = Fix(f"remove the pods of the earlier test: {command}", Effect.CHANGES_ETCD)
    return Finding(finding, fix=[repair])


def _check_test_results(report: ConnectivityReport) -> Iterator[Finding]:
    """Yield findings if tests failed, were filtered out, or ran on a single node only."""
    tests = sum(totals.tests for totals in report.totals)
    yield from report.new_problems
    if failed := sum(totals.failed for totals in report.totals) - len(report.reevaluated):
        failed_tests = [name for name in report.failed if name not in report.reevaluated]
        names = format_first_names(map(excerpt, failed_tests), _MAX_LISTED_NAMES)
        details = [names or "the report does not name them"]
        details += [f"first: {excerpt(action)}" for action in report.failed_actions[:1]]
        if others := sum(map(len, report.actions_by_failed_test.values())) - len(details[1:]):
            details[-1] += f", and {format_omitted(others)}"
        hint = Hint("the whole output is in the evidence; for more: cilium sysdump")
        yield Finding(
            f"{failed} of {tests} connectivity tests failed",
            details=details,
            hint=hint,
            may_be_effect=True,
            identity=_identify_failures(report, failed_tests, failed),
        )
    if not tests:
        message = "the connectivity test ran no test at all: something filters them"
        yield _build_finding(message, cause=_FILTER_CAUSE)
    if report.single_node:
        message = "the connectivity test sees a single node, and tests no traffic between nodes"
        yield Finding(message, hint=Diagnose("kubectl get nodes"))
    if filtered := [name for name, reason in report.skipped.items() if "by user" in reason]:
        names = format_first_names(map(excerpt, filtered), _MAX_LISTED_NAMES)
        message = f"a filter left out tests: {names}"
        identity = [f"test {name} is filtered out" for name in filtered]
        yield Finding(
            message, hint=Hint("run it without --test"), cause=_FILTER_CAUSE, identity=identity
        )
    if _NO_POLICIES_TEST in report.skipped:
        yield _build_finding(
            f"the test {_NO_POLICIES_TEST} was skipped: "
            f"{excerpt(report.skipped[_NO_POLICIES_TEST])}",
            cause=_FILTER_CAUSE if _NO_POLICIES_TEST in filtered else "",
        )


def _identify_failures(report: ConnectivityReport, tests: list[str], count: int) -> Iterator[str]:
    """Yield the identity of each failed test and action, and count those that are not listed."""
    yield from (f"test {name} failed" for name in tests)
    if count > len(tests):
        yield f"{format_omitted(count - len(tests))} tests failed"
    unlisted = report.failed_action_count
    for test, actions in report.actions_by_failed_test.items():
        unlisted -= len(actions)
        if test not in report.reevaluated:
            # The CLI numbers the actions in the random order in which it visits the pods.
            yield from (mask_counters(re.sub(r"^(\S+)-\d+: ", r"\1: ", text)) for text in actions)
    if unlisted > 0:
        yield f"{unlisted} failed actions are not listed"


def _check_required_scenarios_ran(report: ConnectivityReport) -> Iterator[str]:
    """Yield a finding for each scenario that the runbook requires and that did not run."""
    scenarios_run = {
        scenario for test, scenario in report.scenarios if test.startswith(_NO_POLICIES_TEST)
    }
    actions = [action for action in report.actions if action.test.startswith(_NO_POLICIES_TEST)]
    destinations = {
        action.destination
        for action in actions
        if action.scenario == "pod-to-pod" and action.destination
    }
    if "pod-to-pod" not in scenarios_run:
        yield f"the test {_NO_POLICIES_TEST} did not run pod-to-pod"
    elif not destinations:
        raise InconclusiveError(
            _build_finding(f"`{TEST_COMMAND}` does not show which pods it connected")
        )
    elif not any(_OTHER_NODE_POD in name for name in destinations):
        names = format_first_names(map(excerpt, sorted(destinations)), _MAX_LISTED_NAMES)
        yield identify(Finding("pod-to-pod runs on one node only", details=[f"to {names}"]))
    if "pod-to-service" not in scenarios_run:
        yield f"the test {_NO_POLICIES_TEST} did not run pod-to-service"
    if not scenarios_run & {"pod-to-world", "pod-to-cidr"}:
        details = [f"the test {_NO_POLICIES_TEST} ran neither pod-to-world nor pod-to-cidr"]
        yield Finding("egress from the cluster was not tested", details=details)


def _describe_last_line(report: ConnectivityReport) -> str:
    """Return a phrase that quotes the last output line of Cilium's connectivity test."""
    return f"its last line is {excerpt(report.last_line)}"
