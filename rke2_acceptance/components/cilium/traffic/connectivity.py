"""D2.connectivity: `cilium connectivity test`, followed to its end, and what it proves."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.components.cilium.traffic.connectivity_report import (
    ConnectivityParser,
    ConnectivityReport,
)
from rke2_acceptance.inventory.text import format_first_names
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.host import bastion_tools
from rke2_acceptance.queries.kube.namespaces import Namespaces
from rke2_acceptance.queries.requests import HostCommand, NoResponse, StreamCommand
from rke2_acceptance.queries.results import excerpt, require_executed

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.sandbox.sandbox import Sandbox

TEST_COMMAND: Final = "cilium connectivity test"
TEST_NAMESPACE_PREFIX: Final = "cilium-test-"
"""How the names of the namespaces begin that it makes: cilium-test-1, cilium-test-ccnp1, …"""

IMAGE_FLAGS: Final = {
    "connectivity_curl": "--curl-image",
    "connectivity_json_mock": "--json-mock-image",
    "connectivity_dns": "--dns-test-server-image",
    "connectivity_echo": "--echo-image",
    "connectivity_disrupt": "--test-conn-disrupt-image",
    "connectivity_frr": "--frr-image",
    "connectivity_socat": "--socat-image",
}
"""Names of the inventory's `images:` that replace the CLI's own ones, for clusters without Internet
(cilium/cilium, cilium-cli/cli/connectivity.go)."""

TIMEOUT_STATUS: Final = 124
"""What `timeout` ends with when the time was over."""

KILLED_STATUS: Final = 137
"""The exit status of what was killed: by `timeout` as well, if it did not end when asked to."""
_NO_POLICIES_TEST: Final = "no-policies"
"""The test that asks without any policy; in others a connection that fails may be a success."""

_OTHER_NODE_POD: Final = "/echo-other-node-"
"""How the pod is called that the test keeps from the node of the clients."""

_HISTORY_DEPENDENT_TESTS: Final = frozenset({"no-unexpected-packet-drops", "check-log-errors"})
"""Tests that count what was dropped or logged before, too (cilium#36771, #30177, #36992)."""

_MAX_LISTED_NAMES = 5
_build_finding = partial(Finding, hint="the whole output is in the evidence")


def build_connectivity_command(cluster: Cluster) -> HostCommand:
    """The test, on the bastion; it stops by itself when its time is over."""
    limits = cluster.limits
    flags = [
        f" {flag} {cluster.images[name]}"
        for name, flag in IMAGE_FLAGS.items()
        if name in cluster.images
    ]
    line = (
        f"KUBECONFIG={bastion_tools.get_kubeconfig_path(cluster)} timeout -k "
        f"{limits.connectivity_end:g} "
        f"{limits.connectivity_test:g} {bastion_tools.get_tool_path(cluster, 'cilium')} "
        f"connectivity test --verbose" + "".join(flags)
    )
    longest = limits.connectivity_test + 2 * limits.connectivity_end
    return HostCommand(cluster.bastion.name, line, longest)


def run_connectivity_test(sandbox: Sandbox, follow: StreamCommand) -> ConnectivityReport:
    """Run the test; whatever becomes of it, its namespaces are removed with `sandbox`."""
    request, reader, step = (
        build_connectivity_command(sandbox.cluster),
        ConnectivityParser(),
        f"run {TEST_COMMAND}",
    )
    there = Namespaces(sandbox.cluster, sandbox.client).all_namespaces.refresh()
    if names := [each.name for each in there if each.name.startswith(TEST_NAMESPACE_PREFIX)]:
        seen = "not begun: another connectivity test runs, or has left its policies behind"
        rows = [f"{excerpt(name)} is there already" for name in names]
        look = f"if none runs: kubectl delete namespace {' '.join(names)}"
        raise InconclusiveError(Finding(seen, details=rows, hint=look))
    sandbox.adopt_namespaces(TEST_COMMAND, TEST_NAMESPACE_PREFIX, within=request.limit)
    sandbox.log(step, state="sending", host=request.host, command=request.command)
    answer = follow(
        request,
        reader.feed_line,
        description=TEST_COMMAND,
        within=sandbox.cluster.limits.connectivity_test,
    )
    if isinstance(answer, NoResponse):
        sandbox.log(step, state="unknown", host=request.host, why=answer.reason)
    else:
        sandbox.log(step, state="done", host=request.host, rc=getattr(answer, "rc", None))
    output = require_executed(answer)
    for line in output.stderr_text.splitlines():
        reader.feed_line(line)
    return reader.build_report(output.rc)


def check_connectivity_passed(report: ConnectivityReport) -> Findings:
    """Some tests ran, all of them passed, and among them those that the runbook names."""
    if not report.totals:
        raise InconclusiveError(_describe_missing_report(report))
    if findings := tuple(_check_test_results(report)):
        return findings
    if report.unparsed_failures:
        why = "also reports failures that cannot be read"
    elif report.rc != 0:
        why = f"reports that all tests passed and ended with rc {report.rc}"
    elif not report.scenarios:
        why = "passed, but does not show what it tried"
    else:
        return tuple(map(_build_finding, _check_required_scenarios_ran(report)))
    raise InconclusiveError(
        _build_finding(f"`{TEST_COMMAND}` {why}", details=[_describe_last_line(report)])
    )


def summarize_connectivity_test(report: ConnectivityReport) -> dict[str, Any]:
    """The report test by test, for the record."""
    reasons = report.skipped
    verdicts = {name: "passed" for name in report.tests if name not in reasons}
    if not report.totals:
        verdicts = dict.fromkeys(verdicts, "no report")
    verdicts |= dict.fromkeys(report.failed, "failed")
    verdicts |= {name: f"skipped ({why.removeprefix('skipped ')})" for name, why in reasons.items()}
    return {
        "rc": report.rc,
        "tests run": sum(each.tests for each in report.totals),
        "tests failed": sum(each.failed for each in report.totals),
        "actions": sum(each.actions for each in report.totals),
        "scenarios skipped": sum(each.skipped_scenarios for each in report.totals),
        "tests": verdicts,
        "failed actions": list(report.failed_actions),
        "warnings": list(report.warnings),
    }


def _describe_missing_report(report: ConnectivityReport) -> Finding:
    newest = f", the last one {excerpt(report.tests[-1])}" if report.tests else ""
    rows = [f"{len(report.tests)} tests had begun{newest}", _describe_last_line(report)]
    look = "find out what hangs, or raise the limit `connectivity_test`"
    if report.rc == TIMEOUT_STATUS:
        how = "was stopped when its time was over"
    elif report.rc == KILLED_STATUS:
        how = "was killed, as it did not end or lacked memory"
    else:
        how, look = f"ended with rc {report.rc}, without a report", "kubectl get pods -A"
    return Finding(f"`{TEST_COMMAND}` {how}", details=rows, hint=look)


def _check_test_results(report: ConnectivityReport) -> Iterator[Finding]:
    """What failed, and what makes it less than the whole test on the whole cluster."""
    tests = sum(each.tests for each in report.totals)
    if failed := sum(each.failed for each in report.totals):
        rows = [_format_names(report.failed) or "the report does not name them"]
        rows += [f"first: {excerpt(each)}" for each in report.failed_actions[:1]]
        look = "the whole output is in the evidence; on the bastion: cilium sysdump"
        if report.failed and set(report.failed) <= _HISTORY_DEPENDENT_TESTS:
            rows.append("only that: it counts drops or log lines from before this test, too")
            look = "read in the evidence when they were; if earlier, it may be run again"
        yield Finding(f"{failed} of {tests} connectivity tests failed", details=rows, hint=look)
    if not tests:
        yield _build_finding("the connectivity test ran no test at all: something filters them")
    if report.single_node:
        seen = "the connectivity test sees a single node, and tries nothing between nodes"
        yield Finding(seen, hint="kubectl get nodes")
    if filtered := [name for name, why in report.skipped.items() if "by user" in why]:
        yield Finding(
            f"a filter left out tests: {_format_names(filtered)}", hint="run it without --test"
        )
    if _NO_POLICIES_TEST in report.skipped:
        yield _build_finding(
            f"the test {_NO_POLICIES_TEST} was skipped: "
            f"{excerpt(report.skipped[_NO_POLICIES_TEST])}"
        )


def _check_required_scenarios_ran(report: ConnectivityReport) -> Iterator[str]:
    """Which of the runbook's ways were not tried."""
    tried = {scenario for test, scenario in report.scenarios if test.startswith(_NO_POLICIES_TEST)}
    plain = [each for each in report.actions if each.test.startswith(_NO_POLICIES_TEST)]
    to = {each.destination for each in plain if each.scenario == "pod-to-pod" and each.destination}
    if "pod-to-pod" not in tried:
        yield f"the test {_NO_POLICIES_TEST} does not try pod-to-pod"
    elif not to:
        raise InconclusiveError(
            _build_finding(f"`{TEST_COMMAND}` does not show between which pods it tried")
        )
    elif not any(_OTHER_NODE_POD in name for name in to):
        yield Finding(
            "pod-to-pod runs on one node only", details=[f"to {_format_names(sorted(to))}"]
        )
    if "pod-to-service" not in tried:
        yield f"the test {_NO_POLICIES_TEST} does not try pod-to-service"
    if not tried & {"pod-to-world", "pod-to-cidr"}:
        rows = [f"the test {_NO_POLICIES_TEST} tries neither pod-to-world nor pod-to-cidr"]
        yield Finding("no way out is proved", details=rows)


def _describe_last_line(report: ConnectivityReport) -> str:
    return f"its last words are {excerpt(report.last_line)}"


def _format_names(names: Iterable[str]) -> str:
    return format_first_names([*map(excerpt, names)], _MAX_LISTED_NAMES)
