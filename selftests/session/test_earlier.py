"""What earlier records of a gate tell of an order."""

from rke2_acceptance.components.secrets.at_rest import FAILED_AT_KEY, PASSED_AT_KEY
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.session.order.earlier_runs import list_gate_history
from selftests.applylog.story import AT, IDENTITY, Story

OTHER = "cd" * 32


def test_what_held_and_when_it_did_not_of_this_cluster_in_their_order():
    story = Story()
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


def test_what_was_seen_of_a_cluster_nobody_could_identify_makes_it_only_worse():
    story = Story()
    story.decide("G.3", identity=None, clock=7)
    story.decide("G.3", Verdict.FAIL, identity=None)
    assert list_gate_history(story.lines, "G.3", IDENTITY) == [{FAILED_AT_KEY: int(AT.timestamp())}]
