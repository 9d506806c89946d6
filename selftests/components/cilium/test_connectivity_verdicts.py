"""Tests of the verdicts that D2.connectivity draws from a connectivity test report."""

from dataclasses import replace

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.cilium.connectivity import (
    check_connectivity_passed,
    summarize_connectivity_test,
)
from rke2_acceptance.components.cilium.connectivity_report import (
    Action,
    ConnectivityReport,
    Totals,
)
from selftests.components.cilium.connectivities import FAILED, OLD_FAILED, OLD_PASSED, PASSED
from selftests.components.cilium.test_connectivity import parse_output

NO_POLICIES = "no-policies"
CROSS_NODE_ACTION = Action(NO_POLICIES, "pod-to-pod", "s/client-a", "s/echo-other-node-b")
GOOD = ConnectivityReport(
    rc=0,
    totals=(Totals(75, 0, 600, 40, 1),),
    tests=(NO_POLICIES, "health"),
    scenarios=frozenset(
        {
            (NO_POLICIES, "pod-to-pod"),
            (NO_POLICIES, "pod-to-service"),
            (NO_POLICIES, "pod-to-world"),
        }
    ),
    actions=frozenset({CROSS_NODE_ACTION}),
    last_line="✅ all",
)


def failing(*names):
    totals = (Totals(75, len(names), 600, 40, 1),)
    return replace(GOOD, rc=1, totals=totals, failed=names, failed_actions=("first: rc 28",))


def test_success():
    assert check_connectivity_passed(GOOD) == ()
    assert check_connectivity_passed(parse_output(PASSED, 0)) == ()
    by_cidr = {scenario for scenario in GOOD.scenarios if "world" not in scenario[1]} | {
        (NO_POLICIES, "pod-to-cidr")
    }
    assert check_connectivity_passed(replace(GOOD, scenarios=frozenset(by_cidr))) == ()


@pytest.mark.parametrize(
    ("report", "text"),
    [
        (
            failing("client-egress", "to-fqdns"),
            "2 of 75 connectivity tests failed (`client-egress`",
        ),
        (failing("a", "b", "c", "d", "e", "f", "g"), "`e` and 2 more"),
        (failing("check-log-errors"), "1 of 75 connectivity tests failed"),
        (
            failing("no-unexpected-packet-drops", "check-log-errors"),
            "2 of 75 connectivity tests failed",
        ),
        (failing("no-unexpected-packet-drops", "health"), "the whole output is in the evidence"),
        (replace(failing("x"), rc=0), "1 of 75 connectivity tests failed"),
        (replace(failing("x"), failed=()), "the report does not name them"),
        (parse_output(FAILED, 1), "2 of 77 connectivity tests failed (`client-egress-l7`"),
        (parse_output(OLD_FAILED, 1), "1 of 11 connectivity tests failed (`no-policies`"),
        (replace(GOOD, totals=(Totals(0, 0, 0, 115, 0),)), "ran no test at all"),
        (replace(GOOD, single_node=True), "a single node"),
        (replace(GOOD, skipped={"health": "skipped by user"}), "a filter left out tests"),
        (replace(GOOD, skipped={NO_POLICIES: "skipped by condition"}), "was skipped"),
        (replace(GOOD, scenarios=frozenset({("health", "x")})), "did not run pod-to-pod"),
        (
            replace(GOOD, scenarios=GOOD.scenarios - {(NO_POLICIES, "pod-to-service")}),
            "did not run pod-to-service",
        ),
        (
            replace(GOOD, scenarios=GOOD.scenarios - {(NO_POLICIES, "pod-to-world")}),
            "neither pod-to-world nor pod-to-cidr",
        ),
        (
            replace(
                GOOD,
                actions=frozenset({replace(CROSS_NODE_ACTION, destination="s/echo-same-node-c")}),
            ),
            "on one node only",
        ),
        (
            # Under a policy, cross-node traffic may be expected to fail.
            replace(
                GOOD,
                scenarios=frozenset(
                    {("all-egress-deny", scenario) for _, scenario in GOOD.scenarios}
                ),
            ),
            "no-policies did not run pod-to-pod",
        ),
    ],
)
def test_failing_reports(report, text):
    assert text in "; ".join(check_connectivity_passed(report))


@pytest.mark.parametrize(
    ("report", "text"),
    [
        (ConnectivityReport(rc=0), "without a report"),
        (
            ConnectivityReport(rc=1, last_line="Error: timeout reached waiting for deployment"),
            "timeout reached",
        ),
        (ConnectivityReport(rc=124, tests=("a", "b")), "2 tests had started, the last one `b`"),
        (ConnectivityReport(rc=137), "was killed"),
        (replace(GOOD, rc=1), "reports that all tests passed but exited with status 1"),
        (replace(GOOD, scenarios=frozenset(), actions=frozenset()), "does not list the scenarios"),
        (replace(GOOD, actions=frozenset()), "which pods it connected"),
        (parse_output(OLD_PASSED, 0), "does not list the scenarios"),
    ],
)
def test_inconclusive_reports(report, text):
    with pytest.raises(InconclusiveError, match=text):
        check_connectivity_passed(report)


HEADING = "📋 Test Report [cilium-test-2]"


@pytest.mark.parametrize(
    "extra_output",
    [
        HEADING,
        f"{HEADING}\n❌ 1 test failed",
        "❌ [cilium-test-2] 1/3 tests failed",
        "\x1b[31m❌ [cilium-test-2] 1/3 tests failed, as never before\x1b[0m",
    ],
)
@pytest.mark.parametrize("rc", [0, 1])
def test_success_with_an_unparsable_failure_report_is_inconclusive(extra_output, rc):
    with pytest.raises(InconclusiveError, match="cannot be parsed"):
        check_connectivity_passed(parse_output(f"{PASSED}{extra_output}\n", rc))


@pytest.mark.parametrize("end", [":", ""])
def test_success_of_one_namespace_does_not_hide_the_failure_of_another(end):
    counts = "1/3 tests failed (1/6 actions), 0 tests skipped, 0 scenarios skipped"
    (finding,) = check_connectivity_passed(
        parse_output(f"{PASSED}{HEADING}\n❌ {counts}{end}\n", 0)
    )
    assert finding.startswith("1 of 78 connectivity tests failed")


def test_the_record_has_every_test():
    record = summarize_connectivity_test(parse_output(FAILED, 1))
    assert record["tests"] == {
        "client-egress-l7": "failed",
        "check-log-errors": "passed",
        "to-fqdns-with-proxy": "failed",
    }
    assert (record["tests run"], record["tests failed"], record["actions"]) == (77, 2, 781)
    assert summarize_connectivity_test(parse_output(PASSED, 0))["tests"][
        "no-policies-from-outside"
    ] == ("skipped (by condition)")
    assert summarize_connectivity_test(ConnectivityReport(rc=124, tests=("a",)))["tests"] == {
        "a": "no report"
    }


def test_a_filter_is_a_cause_of_its_own():
    report = replace(
        GOOD, totals=(Totals(0, 0, 0, 115, 0),), skipped={NO_POLICIES: "skipped by user"}
    )
    causes = {finding.cause for finding in check_connectivity_passed(report)}
    assert causes == {"something filters the connectivity tests"}


@pytest.mark.parametrize(
    ("namespaces", "tests", "is_offered"),
    [(("cilium-test-1",), (), True), ((), (), False), (("cilium-test-1",), ("health",), False)],
)
def test_a_failed_setup_offers_to_delete_an_old_namespace(namespaces, tests, is_offered):
    report = ConnectivityReport(rc=1, tests=tests, old_namespaces=namespaces)
    with pytest.raises(InconclusiveError) as error:
        check_connectivity_passed(report)
    assert ("kubectl delete namespace cilium-test-1" in str(error.value)) is is_offered


STEP = "  [.] Action [health/cilium-health:cilium-abcde]\n"
HOST_WARNING = (
    ".⚠️  cilium-health validation failed: \"cilium-agent 'kube-system/cilium-abcde': connectivity "
    "to path 'rke-cp02.host.primary-address.icmp.status' is unhealthy: 'Connection timed out'\", "
    "retrying...\n"
)
OTHER_WARNING = '⚠️  cilium-health probe failed: "exit code 1", retrying...\n'


@pytest.mark.parametrize(
    ("output", "quote", "advice"),
    [
        (HOST_WARNING * 3, "warned 3 times: `cilium-health validation", "allow ICMP and TCP 4240"),
        (OTHER_WARNING * 2, "warned 2 times: `cilium-health probe", "more time would not help"),
        (HOST_WARNING, "its last line is", "raise the limit"),
        (HOST_WARNING * 3 + STEP, "its last line is", "raise the limit"),
    ],
)
def test_a_timeout_quotes_the_warning_that_the_last_step_repeats(output, quote, advice):
    text = f"[=] [cilium-test-1] Test [health] [2/3]\n{STEP}{output}context canceled\n"
    with pytest.raises(InconclusiveError) as error:
        check_connectivity_passed(parse_output(text, 124))
    assert quote in str(error.value)
    assert advice in str(error.value)
