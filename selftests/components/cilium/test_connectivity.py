"""Tests of the parser for the output of `cilium connectivity test`."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.components.cilium.connectivity_report import (
    Action,
    ConnectivityParser,
    Totals,
)
from selftests.components.cilium.connectivities import (
    FAILED,
    OLD_FAILED,
    OLD_PASSED,
    PASSED,
    SINGLE_NODE,
    SPURIOUS,
)


def parse_output(text, rc=0):
    parser = ConnectivityParser()
    for line in text.split("\n"):
        parser.feed_line(line)
    return parser.build_report(rc)


def test_a_report_of_success():
    report = parse_output(PASSED)
    assert report.totals == (Totals(75, 0, 600, 40, 1),)
    assert report.tests == ("no-policies", "client-egress-knp")
    assert report.skipped == {"no-policies-from-outside": "skipped by condition"}
    assert (report.failed, report.single_node) == ((), False)
    assert ("no-policies", "pod-to-service") in report.scenarios
    assert Action(
        "no-policies",
        "pod-to-pod",
        "cilium-test-1/client-645b68dcf7-w7kcn",
        "cilium-test-1/echo-other-node-689b8c9477-rvkw4",
    ) in (report.actions)
    (warning,) = report.warnings
    assert "Unable to contact Hubble Relay" in warning


def test_a_report_of_failure_names_tests_and_actions():
    report = parse_output(FAILED, 1)
    assert report.totals == (Totals(77, 2, 781, 46, 2),)
    assert report.failed == ("client-egress-l7", "to-fqdns-with-proxy")
    assert report.failed_actions[0].startswith("client-egress-l7/pod-to-world:http-to-one")
    assert report.last_line == "[cilium-test-1] 2 tests failed"


def test_output_of_older_releases_is_parsed():
    assert parse_output(OLD_PASSED).totals == (Totals(45, 0, 191, 3, 1),)
    report = parse_output(OLD_FAILED, 1)
    assert report.totals == (Totals(11, 1, 128, 0, 0),)
    assert report.failed == ("no-policies",)
    assert {action.scenario for action in report.actions} == {"pod-to-world"}


def test_failure_symbols_before_the_report_are_ignored():
    report = parse_output(SPURIOUS)
    assert (report.failed, report.failed_actions) == ((), ())
    assert report.totals == (Totals(1, 0, 2, 0, 0),)


def test_a_single_node():
    assert parse_output(SINGLE_NODE).single_node
    assert not parse_output(f"  agent log: {SINGLE_NODE}").single_node


@pytest.mark.parametrize("text", [PASSED, FAILED, OLD_PASSED, OLD_FAILED])
@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("", "\r"),
        ("\x1b[32m", "\x1b[0m"),
        ("....", ""),
        ("\x1b[1;31m.\x1b[K", "\r\r"),
        ("[2027-01-10T08:00:00+01:00] .[2027-01-10T07:00:01Z] ", ""),
    ],
)
def test_colours_dots_times_and_carriage_returns_change_nothing(text, before, after):
    decorated = "\n".join(f"{before}{line}{after}" for line in text.split("\n"))
    assert parse_output(decorated) == parse_output(text)


def test_progress_messages():
    parser = ConnectivityParser()
    progress = []
    for line in PASSED.split("\n"):
        parser.feed_line(line)
        progress.append(parser.progress)
    assert list(dict.fromkeys(progress)) == [
        "is being started",
        "[default] Creating namespace cilium-test-1 for connectivity check...",
        "[default] Waiting for deployment cilium-test-1/client to become ready...",
        "Enabling Hubble telescope...",
        "115 tests are starting",
        "test 1 of 115: no-policies",
        "test 23 of 115: client-egress-knp",
    ]


def test_ipv6_addresses_are_parsed():
    report = parse_output(
        "[.] Action [no-policies/pod-to-pod/curl-ipv6-0: cilium-test-1/client-a (fd00::1) -> "
        "cilium-test-1/echo-other-node-b (fd00::2:8080)]"
    )
    (action,) = report.actions
    assert action.destination == "cilium-test-1/echo-other-node-b"


@pytest.mark.thorough
@given(st.lists(st.text(max_size=40) | st.sampled_from(PASSED.split("\n")), max_size=20))
def test_the_parser_accepts_any_line(lines):
    parse_output("\n".join(lines))


@given(st.integers(0, len(PASSED)), st.integers(0, len(FAILED)))
def test_truncated_output_gives_no_wrong_totals(first, second):
    assert parse_output(PASSED[:first]).totals in {(), (Totals(75, 0, 600, 40, 1),)}
    assert len(parse_output(FAILED[:second]).totals) <= 1


@given(st.text(alphabet="[]()/:→->. ax", min_size=1, max_size=30))
def test_hostile_names_reach_the_report_as_they_are(name):
    report = parse_output(f"[=] [cilium-test-1] Test [{name}] [1/2]\n")
    if "]" not in name:
        assert report.tests == (name,)
