"""Runs `cilium connectivity test`, and checks its report (D2.connectivity)."""

import re
from collections.abc import Iterator
from dataclasses import replace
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
from rke2_acceptance.cluster.queries.kube.pods import Pods
from rke2_acceptance.cluster.queries.requests import HostCommand, NoResponse, StreamCommand
from rke2_acceptance.cluster.queries.results import (
    Unknown,
    excerpt,
    require_executed,
    require_known,
    value_or_unknown,
)
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.incidentals import mask_counters
from rke2_acceptance.common.messages.text import format_first_names, format_omitted
from rke2_acceptance.components.cilium.connectivity_history import (
    DROP_TEST,
    EARLIER_EVENTS,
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
from rke2_acceptance.drills.sandbox.sandbox import Sandbox, explain_pod_state
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.kube.pods import Pod
lazy from rke2_acceptance.components.cilium.connectivity_report import (
    ConnectivityParser,
    ConnectivityReport,
)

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

_HEALTH_TEST: Final = "health"
_OTHER_NODE_POD: Final = "/echo-other-node-"
"""Part of the name of the pod that the test schedules on another node than the clients."""

_FAILED_HOST_PROBE = re.compile(r"\.host\.(?:primary-address|secondary-addresses)")
_PROBE_PATH = re.compile(r"path '([^']+)'")
_AWAITED_WORKLOAD = re.compile(r"(?i:deployment|daemonset) (cilium-test-[a-z0-9-]+/[a-z0-9-]+)")
_NUMBERED_NAMESPACE = re.compile(r"\bcilium-test-\d+\b")

_MAX_LISTED_NAMES = 5
_build_finding = partial(Finding, hint=Hint("the whole output is in the evidence"))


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
        with sandbox.planner.only_if("it ends before its first test"):
            _list_test_pods(sandbox)
    elif not report.tests and not report.totals:
        report.pods = _list_test_pods(sandbox)
    return discount_earlier_events(report, before, after, history)


def _list_test_pods(sandbox: Sandbox) -> tuple[Pod, ...]:
    """Return the test's pods before the sandbox removes them, or none if they cannot be listed."""
    listed = value_or_unknown(Pods(sandbox.cluster, sandbox.client).via_api.refresh)
    if isinstance(listed, Unknown) or isinstance(sandbox, DryRunSandbox):
        return ()
    return tuple(pod for pod in listed.pods if pod.namespace.startswith(TEST_NAMESPACE_PREFIX))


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
        f"{test} reported only {EARLIER_EVENTS[test]} from before the test, which do not count"
        for test, has_passed in report.reevaluated.items()
        if has_passed
    ]


def check_connectivity_passed(report: ConnectivityReport) -> Findings:
    """Return findings unless all tests passed, including the runbook's required scenarios."""
    if not report.totals:
        raise InconclusiveError(_describe_missing_report(report))
    findings = list(_check_test_results(report))
    if len(report.totals) < len(report.announced) and not report.unparsed_failures:
        # One round has ended, but the next has not.
        return combine_findings(findings, [_describe_missing_report(report)])
    has_run = _NO_POLICIES_TEST not in report.skipped and any(item.tests for item in report.totals)
    if not has_run or any(finding.cause != _FILTER_CAUSE for finding in findings):
        return combine_findings(findings, ())
    # A filter can be accepted, so it must not hide what the remaining tests have left unproved.
    try:
        _require_credible_pass(report)
        findings += map(_build_finding, _check_required_scenarios_ran(report))
    except InconclusiveError as error:
        return combine_findings(findings, [str(error)])
    return combine_findings(findings, ())


def _require_credible_pass(report: ConnectivityReport) -> None:
    """Raise `InconclusiveError` if the rest of the output casts doubt on totals that all passed."""
    if report.unparsed_failures:
        reason = "also reports failures that cannot be parsed"
    elif report.rc != 0 and not (report.rc == 1 and report.reevaluated):
        reason = f"reports that all tests passed but exited with status {report.rc}"
    elif not report.scenarios:
        reason = "passed, but does not list the scenarios that it ran"
    else:
        return
    raise InconclusiveError(
        _build_finding(f"`{TEST_COMMAND}` {reason}", details=[_describe_last_line(report)])
    )


def summarize_connectivity_test(report: ConnectivityReport) -> dict[str, Any]:
    """Return the totals and the result of each test, for the apply log."""
    reasons = report.skipped
    verdicts = {name: "passed" for name in report.tests if name not in reasons}
    if not report.totals or len(report.totals) < len(report.announced):
        verdicts = dict.fromkeys(verdicts, "no report")
    verdicts |= dict.fromkeys(report.failed, "failed")
    if report.health_error:
        verdicts[_HEALTH_TEST] = "gave up"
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
        # Older CLIs retry some steps without a limit, and the last lines are only about the end.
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
        problem = f"exited with status {report.rc} without a report"
        hint = Hint("correct what its last line reports; the whole output is in the evidence")
    subjects = []
    if unready := next((pod for pod in report.pods if not pod.healthy), None):
        subjects = [Subject(Kind.POD, str(unready), is_temporary=True)]
        state = Finding(explain_pod_state(unready, ""))
        hint = state.hint or Hint(f"pod {excerpt(str(unready))} was not Ready: {state.observed}")
    elif not report.tests and (workload := _AWAITED_WORKLOAD.search(report.last_line)):
        # An admission policy or a quota may have refused its pod.
        subjects = [Subject(Kind.WORKLOAD, workload[1], is_temporary=True)]
    elif report.pods and not is_stopped:
        hint = Hint(
            "its pods were Ready, so check what the quoted step needs, such as DNS or a program in "
            "the test's images"
        )
    finding = Finding(
        f"`{TEST_COMMAND}` {problem}",
        details=details,
        hint=hint,
        symptom_of=[Cause.HUBBLE_RELAY] if not report.tests else [],
        may_be_effect=True,
        subjects=subjects,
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
    if failed := sum(totals.failed for totals in report.totals) - len(report.reevaluated):
        failed_tests = [name for name in report.failed if name not in report.reevaluated]
        names = format_first_names(map(excerpt, failed_tests), _MAX_LISTED_NAMES)
        details = [names or "the report does not name them"]
        # A test that fails outside an action has no line in the report.
        by_test = [report.actions_by_failed_test.get(name, ()) for name in failed_tests]
        actions = [action for listed in by_test for action in listed]
        if not all(by_test) or not actions:
            actions = [*report.errors] or actions
        details += [f"first: {excerpt(action)}" for action in actions[:1]]
        if actions[1:]:
            details[-1] += f", and {format_omitted(len(actions) - 1)}"
        hint = Hint("the whole output is in the evidence; for more: cilium sysdump")
        yield Finding(
            f"{failed} of {tests} connectivity tests failed",
            details=details,
            hint=hint,
            may_be_effect=True,
            identity=_identify_failures(report, failed_tests, failed),
        )
    if report.health_error and _HEALTH_TEST not in report.failed:
        yield _describe_health_failure(report.health_error)
    yield from report.new_problems
    if not tests:
        message = "the connectivity test ran no test at all: something filters them"
        yield _build_finding(message, cause=_FILTER_CAUSE)
    if report.single_node:
        message = "the connectivity test sees a single node, and tests no traffic between nodes"
        yield Finding(message, hint=Diagnose("kubectl get nodes"))
    filtered = [name for name, reason in report.skipped.items() if "by user" in reason]
    if filtered := sorted([*filtered, *report.filtered_scenarios]):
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


def _describe_health_failure(error: str) -> Finding:
    """Return the finding for a test `health` that gave up, which the CLI counts as passed."""
    hint: Hint = Diagnose(
        "kubectl -n kube-system exec ds/cilium -c cilium-agent -- cilium-health status"
    )
    path = _PROBE_PATH.search(error)
    return Finding(
        f"the connectivity test `{_HEALTH_TEST}` gave up, because Cilium's probes keep failing",
        details=[excerpt(error)],
        hint=ALLOW_PROBES if _FAILED_HOST_PROBE.search(error) else hint,
        may_be_effect=True,
        # The CLI asks the agents in a random order, so the one that reports the path is left out.
        identity=[f"test {_HEALTH_TEST} gave up: {path[1] if path else mask_counters(error)}"],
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
            for action in actions:
                # The CLI numbers the actions in the random order in which it visits the pods, and
                # a test's namespace depends on the concurrency.
                text = _NUMBERED_NAMESPACE.sub("cilium-test-1", action)
                yield mask_counters(re.sub(r"^(\S+)-\d+: ", r"\1: ", text))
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
