"""Tests that only restarts, log lines and drops during the connectivity test fail it."""

from collections import Counter
from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.kube.pod_logs import PodLog, parse_container_log
from rke2_acceptance.cluster.queries.kube.pods import parse_pods
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.cilium.connectivity import (
    check_connectivity_passed,
    describe_earlier_events,
    discount_earlier_events,
)
from rke2_acceptance.components.cilium.connectivity_history import (
    DROP_TEST,
    LOG_TEST,
    CiliumState,
    parse_drop_counts,
)
from rke2_acceptance.components.pods.system_components import CILIUM_AGENT
from selftests.components.cilium.connectivities import PASSED
from selftests.components.cilium.test_connectivity import parse_output
from selftests.components.texts import items, pod_object

CONTAINER = "default/kube-system/cilium-a (cilium-agent)"
RESTARTED = f"Non-zero (2) restart count of {CONTAINER} must be investigated"
UNREADABLE = 'Error reading Cilium logs: container "frontend" in pod "hubble-ui-a" is terminated'
DROPPED = 'Found unexpected packet drops:\n{\n "labels": {\n "reason": "FIB lookup failed"\n }\n}'
OLD_LINE = 'time=2026-09-01T11:59:59.999999999Z level=warn msg="Heartbeat timed out"'
NEW_LINE = 'time="2026-09-01T12:00:00Z" level=error msg="Regeneration failed"'


def make_state(restarts=2, drops=17, policy_drops=0, uid="a"):
    (pod,) = parse_pods(items([pod_object("cilium-a", "node", "kube-system")])).pods
    agent = replace(
        pod, uid=uid, labels=(CILIUM_AGENT.label,), restart_counts=(("cilium-agent", restarts),)
    )
    counts = Counter({"FIB lookup failed": drops, "Policy denied": policy_drops})
    return CiliumState(datetime(2026, 9, 1, 12, tzinfo=UTC), (agent,), {"node": counts})


def quote_logs(*lines, suffix=""):
    heading = f"Found {len(lines)} logs in {CONTAINER}{suffix} matching list of errors:"
    return heading + "".join(f"\n{line} (3 occurrences)" for line in lines)


def evaluate(test, *messages, before=None, after=None, log="", failed=1, rc=1):
    """Return the report of a run in which one action of this test failed with these messages."""
    lines = [
        PASSED.partition("✅")[0],
        f"[=] [cilium-test-1] Test [{test}] [115/115]",
        *(f"  ❌ {message}" for message in messages),
        "📋 Test Report [cilium-test-1]",
        f"❌ {failed}/75 tests failed (1/600 actions), 40 tests skipped, 1 scenarios skipped:",
        f"Test [{test}]:",
        *(f"  🟥 {test}/scenario:{CONTAINER}: {message}" for message in messages[-1:]),
    ]
    logs = [PodLog("cilium-a", parse_container_log("cilium-agent", log))]
    return discount_earlier_events(
        parse_output("\n".join(lines), rc),
        make_state() if before is None else before,
        make_state() if after is None else after,
        SimpleNamespace(read_logs_since=lambda _state: logs),
    )


@pytest.mark.parametrize(
    ("test", "messages"),
    [
        (LOG_TEST, [RESTARTED]),
        (LOG_TEST, [quote_logs(OLD_LINE), RESTARTED]),
        (LOG_TEST, [quote_logs("[2026-08-30 03:37:00.123][7][error][config] stream closed")]),
        (LOG_TEST, [RESTARTED, quote_logs("panic: nil map", suffix=" from before pod restart")]),
        (LOG_TEST, [quote_logs("2025/08/30 03:11:30 [error] 22#22: *5 connect() failed")]),
        (LOG_TEST, [UNREADABLE]),
        (DROP_TEST, [DROPPED]),
    ],
)
def test_earlier_events_are_remarks(test, messages):
    report = evaluate(test, *messages, after=make_state(policy_drops=90))

    assert check_connectivity_passed(report) == ()
    (remark,) = describe_earlier_events(report)
    assert test in remark


@pytest.mark.parametrize(
    ("report", "text"),
    [
        (evaluate(LOG_TEST, RESTARTED, after=make_state(restarts=3)), "restarted during"),
        (evaluate(LOG_TEST, RESTARTED, after=make_state(restarts=0, uid="b")), "ended during"),
        (evaluate(LOG_TEST, quote_logs(OLD_LINE, NEW_LINE), RESTARTED), "Regeneration failed"),
        (evaluate(LOG_TEST, quote_logs("DATA RACE since 2020-01-01T00:00:00Z")), "DATA RACE"),
        (evaluate(LOG_TEST, quote_logs("2099/08/30 03:11:30 [error] 22#22: *5 x")), "22#22"),
        (evaluate(LOG_TEST, f"Found 1 logs in {CONTAINER}"), "not dated before"),
        (evaluate(LOG_TEST, UNREADABLE, log=f"2026-09-01T12:00:00Z {NEW_LINE}"), "Regeneration"),
        (evaluate(LOG_TEST), "1 of 75 connectivity tests failed"),
        (evaluate(LOG_TEST, RESTARTED, failed=2), "1 of 75 connectivity tests failed"),
        (evaluate("health", RESTARTED), "1 of 75 connectivity tests failed"),
        (evaluate(DROP_TEST, DROPPED, after=make_state(drops=19)), "dropped 2 packets"),
        (evaluate(DROP_TEST, "Error fetching", after=make_state(drops=18)), "dropped 1 packet"),
    ],
)
def test_anything_else_still_fails(report, text):
    (finding,) = check_connectivity_passed(report)

    assert text in finding


@pytest.mark.parametrize(
    "report",
    [
        evaluate(LOG_TEST, RESTARTED, before=Unknown("forbidden")),
        evaluate(LOG_TEST, RESTARTED, after=Unknown("forbidden")),
        evaluate(LOG_TEST, RESTARTED, rc=124),
        evaluate(LOG_TEST, quote_logs(OLD_LINE), before=replace(make_state(), time=Unknown("no"))),
        evaluate(DROP_TEST, DROPPED, before=replace(make_state(), drops={"node": Unknown("no")})),
    ],
)
def test_a_failure_that_cannot_be_dated_is_inconclusive(report):
    with pytest.raises(InconclusiveError):
        check_connectivity_passed(report)


@pytest.mark.parametrize(
    ("messages", "reason", "fails"),
    [
        (["Error fetching"], "Unsupported L3 protocol", False),
        ([DROPPED], "Invalid packet", False),
        ([DROPPED, "Error fetching"], "Invalid packet", True),
    ],
)
def test_counters_that_the_cli_could_not_read_are_judged_by_its_defaults(messages, reason, fails):
    after = make_state()
    after.drops["node"][reason] = 71

    assert bool(check_connectivity_passed(evaluate(DROP_TEST, *messages, after=after))) is fails


def test_a_passed_test_needs_no_comparison():
    unknown = Unknown("forbidden")

    report = discount_earlier_events(parse_output(PASSED, 0), unknown, unknown, None)

    assert check_connectivity_passed(report) == ()


@given(st.lists(st.integers(0, 10**9), max_size=3))
def test_the_counters_of_one_reason_are_added(values):
    template = '{"name": "cilium_drop_count_total", "labels": {"reason": "r"}, "value": %d}'
    text = f"[{','.join(template % value for value in values)}]" if values else "null\n"

    assert parse_drop_counts(text)["r"] == sum(values)
