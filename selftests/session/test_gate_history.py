"""Tests of a gate's history, which shows in which order it passed and failed."""

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.components.secrets.at_rest import FAILED_AT_KEY, PASSED_AT_KEY
from rke2_acceptance.session.order.earlier_runs import list_gate_history
from selftests.records.applylog.log_builder import AT, IDENTITY, LogBuilder

OTHER = "cd" * 32


def test_history_lists_the_passes_and_failures_of_this_cluster_in_order():
    story = LogBuilder()
    story.decide("G.3", clock=7)
    story.decide("G.3", Verdict.FAIL)
    story.decide("G.3", Verdict.UNKNOWN, clock=8)
    story.decide("G.3", Verdict.BLOCKED)
    story.decide("G.3", identity=OTHER, clock=9)
    story.decide("G.3", Verdict.FAIL, identity=OTHER)
    story.decide("F2.enc-i", clock=10)
    assert list_gate_history(story.lines, "G.3", IDENTITY) == [
        {PASSED_AT_KEY: 7},
        {FAILED_AT_KEY: int(AT.timestamp())},
    ]
    assert list_gate_history(story.lines, "G.3", None) == []


def test_only_failures_count_from_an_unidentified_cluster():
    story = LogBuilder()
    story.decide("G.3", identity=None, clock=7)
    story.decide("G.3", Verdict.FAIL, identity=None)
    assert list_gate_history(story.lines, "G.3", IDENTITY) == [{FAILED_AT_KEY: int(AT.timestamp())}]
