"""Tests of a connectivity test in several namespaces, on the whole output of a real one.

The capture is from cilium-cli v0.20.0 with `--test-concurrency=4` and a filter, on Cilium 1.20.1.
"""

import re
from dataclasses import replace
from functools import cache

import pytest

from rke2_acceptance.cluster.queries.findings import Finding, split_into_findings
from rke2_acceptance.cluster.queries.kube.pods import parse_pods
from rke2_acceptance.cluster.queries.subjects import Kind
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.cilium.connectivity import (
    check_connectivity_passed,
    summarize_connectivity_test,
)
from rke2_acceptance.components.cilium.connectivity_history import DROP_TEST, LOG_TEST
from rke2_acceptance.components.cilium.connectivity_report import ConnectivityParser, Totals
from selftests.components.captured import CAPTURES
from selftests.components.cilium.connectivities import FAILED, PASSED
from selftests.components.cilium.test_connectivity import parse_output
from selftests.components.texts import items, pod_object

REAL = (CAPTURES / "cilium-cli-0.20.0-connectivity.txt").read_text("utf-8")
SECOND_ROUND = "🏃[cilium-test-1] Running 11 tests ...\n"
FAILED_TESTS = (
    "pod-to-pod-encryption-v2",
    "pod-to-itself-via-service",
    "pod-to-pod-no-frag",
    "node-to-node-encryption",
)
FILTER = "[=] [cilium-test-1] Skipping test [to-fqdns] [3/115] (skipped by user)\n"
GAVE_UP = (
    "🟥 cilium-health probe on 'kube-system/{pod}' failed: cilium-agent 'kube-system/{pod}': "
    "connectivity to path 'rke-cp02.{target}.primary-address.icmp.status' is unhealthy: 'timeout'\n"
)


@cache
def parse_real_output():
    return parse_output(REAL, 1)


def test_every_namespace_and_round_is_counted():
    report = parse_real_output()
    assert report.announced == (32, 30, 25, 39, 11)
    assert report.totals == (
        Totals(12, 0, 131, 20, 1),
        Totals(16, 3, 87, 14, 0),
        Totals(10, 1, 100, 15, 0),
        Totals(13, 0, 150, 26, 0),
        Totals(4, 2, 50, 7, 0),
    )
    assert (len(report.tests), len(report.skipped)) == (55, 82)
    assert report.failed == (*FAILED_TESTS, DROP_TEST, LOG_TEST)
    assert {failure.test for failure in report.history_failures} == {DROP_TEST, LOG_TEST}
    assert (report.unparsed_failures, report.health_error) == (0, "")


def test_the_failed_tests_come_first():
    drops = Finding("Cilium dropped 71 packets during the connectivity test")
    reevaluated = {DROP_TEST: False, LOG_TEST: True}
    report = replace(parse_real_output(), reevaluated=reevaluated, new_problems=(drops,))
    failed, dropped, filtered = check_connectivity_passed(report)
    assert failed.observed == "4 of 55 connectivity tests failed"
    assert all(name in failed.details[0] for name in FAILED_TESTS)
    # That test failed outside an action, so the totals do not have its error.
    assert failed.details[1].startswith("first: `Failed to execute tcpdump")
    assert (dropped, len(filtered.identity)) == (drops, 27)


def test_the_progress_rises_through_both_rounds_and_shows_failures():
    parser = ConnectivityParser()
    steps = list(dict.fromkeys(map(parser.feed_line, REAL.split("\n"))))
    positions = [int(match[1]) for step in steps if (match := re.search(r"test (\d+) of", step))]
    assert positions == sorted(positions)
    assert "test 2 of 126: client-ingress-knp" in steps
    assert any(step.startswith("1 failure so far, test ") for step in steps)
    assert steps[-1] == "4 failures so far, test 137 of 137: check-log-errors"


def test_a_filter_is_the_only_finding_of_a_run_that_passes_otherwise():
    passed = Totals(11, 0, 100, 16, 0)
    report = replace(parse_real_output(), rc=0, totals=(passed,) * 5, failed=())
    (finding,) = check_connectivity_passed(report)
    assert finding.startswith("a filter left out tests")
    assert not finding.unchecked


@pytest.mark.parametrize(("rc", "text"), [(124, "timed out"), (0, "without a report")])
def test_the_totals_of_the_first_round_are_no_pass(rc, text):
    report = parse_output(PASSED + SECOND_ROUND, rc)
    with pytest.raises(InconclusiveError, match=text):
        check_connectivity_passed(report)
    assert "passed" not in summarize_connectivity_test(report)["tests"].values()


@pytest.mark.parametrize(
    ("output", "rc", "text"),
    [
        (FILTER + PASSED + SECOND_ROUND, 124, "timed out"),
        (FILTER + PASSED, 137, "exited with status 137"),
        (FILTER + PASSED.replace("pod-to-world", "other"), 0, "egress from the cluster"),
    ],
)
def test_an_accepted_filter_cannot_hide_another_gap(output, rc, text):
    findings = check_connectivity_passed(parse_output(output, rc))
    assert text in "; ".join([*findings, *findings[0].unchecked])


@pytest.mark.parametrize(("reason", "count"), [("skipped by user", 1), ("Feature is disabled", 0)])
def test_a_filtered_scenario_is_a_finding(reason, count):
    line = f"  [-] Skipping Scenario [no-policies/pod-to-host] ({reason})\n"
    assert len(check_connectivity_passed(parse_output(line + PASSED))) == count


def test_a_failure_is_the_same_in_any_namespace():
    (first,) = check_connectivity_passed(parse_output(FAILED, 1))
    (third,) = check_connectivity_passed(parse_output(FAILED.replace("test-1", "test-3"), 1))
    assert first.identity == third.identity


def test_a_test_that_fails_outside_an_action_is_quoted():
    output = re.sub(r"(?m)^  🟥 .*\n", "", FAILED)
    (finding,) = check_connectivity_passed(parse_output(output, 1))
    assert "exit code 28" in finding.details[1]


@pytest.mark.parametrize(
    ("target", "advice"), [("host", "allow ICMP"), ("health-endpoint", "cilium-health status")]
)
def test_a_health_test_that_gave_up_fails(target, advice):
    def report_from(pod):
        errors = GAVE_UP.format(pod=pod, target=target) + GAVE_UP.format(pod="x", target="late")
        return parse_output(PASSED.replace("\n✅", f"{errors}\n✅"))

    (finding,) = check_connectivity_passed(report_from("cilium-a"))
    assert f"rke-cp02.{target}.primary-address" in finding
    assert advice in finding.hint
    assert check_connectivity_passed(report_from("cilium-b"))[0].identity == finding.identity
    assert summarize_connectivity_test(report_from("cilium-a"))["tests"]["health"] == "gave up"


def test_a_health_probe_that_succeeds_later_passes():
    warning = '⚠️  cilium-health probe failed: "exit code 1", stdout: "", retrying...\n'
    assert check_connectivity_passed(parse_output(warning + PASSED)) == ()


def explain_failed_setup(error, *, is_ready=None):
    (pod,) = parse_pods(items([pod_object("client-a", "node", "cilium-test-2")])).pods
    pods = () if is_ready is None else (pod if is_ready else replace(pod, phase="Failed"),)
    with pytest.raises(InconclusiveError) as raised:
        check_connectivity_passed(replace(parse_output(error, 1), pods=pods))
    (finding,) = split_into_findings(raised.value)
    return finding


def test_a_failed_setup_keeps_the_reason_and_does_not_point_at_removed_pods():
    error = f"timeout reached waiting for lookup {'from a pod ' * 30}(nslookup: not found)"
    finding = explain_failed_setup(error, is_ready=True)
    assert "nslookup: not found" in finding
    assert "its pods were Ready" in finding.hint
    assert "kubectl" not in finding.hint


@pytest.mark.parametrize(
    ("is_ready", "kind", "name"),
    [(False, Kind.POD, "cilium-test-2/client-a"), (None, Kind.WORKLOAD, "cilium-test-3/client")],
)
def test_a_failed_setup_names_what_to_examine(is_ready, kind, name):
    error = "timeout reached waiting for deployment cilium-test-3/client to become ready"
    (subject,) = explain_failed_setup(error, is_ready=is_ready).subjects
    assert (subject.kind, subject.name) == (kind, name)
