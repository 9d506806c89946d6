"""A drill that was not finished owes its undo until somebody has seen that all is well."""

from datetime import timedelta

import pytest

from rke2_acceptance.applylog.record import LineKind
from rke2_acceptance.applylog.state.gate_status import list_gate_statuses
from rke2_acceptance.applylog.state.unfinished_drills import find_unfinished_drills
from rke2_acceptance.queries.milestones import INSPECTED_AFTERWARDS
from rke2_acceptance.report.advice import get_next_step
from rke2_acceptance.report.console import format_status_lines
from selftests.applylog.story import AT, OTHER
from selftests.applylog.test_done import opened, text

LOCK, STOP, RESET = [(step, "sending") for step in ("take the lock", "stop rke2-server", "reset")]
DONE, FAILED = ("recovery", "done"), ("recovery", "failed")
OWED = ["C.6.undo UNKNOWN"]


def drill(story, *steps, run="killed", gate="C.6"):
    story.add(LineKind.RUN_START, run, operator="ada@desk", command="pytest --gate=C.6 --lab")
    for step, state in steps:
        story.add(LineKind.STEP, run, gate=gate, step=step, state=state, host="rke-cp01")
    return story


def look(story, state, of="killed"):
    return story.add(
        LineKind.STEP, "later", gate="C.6", step=INSPECTED_AFTERWARDS, state=state, of=of
    )


def told(story):
    return [f"{record.key} {record.verdict}" for record in story.log.open_undos]


def begun(story):
    return [each.gate for each in find_unfinished_drills(story.lines)]


@pytest.fixture
def killed(applied):
    return drill(applied.add(LineKind.RUN_END, status=0), LOCK, STOP)


@pytest.mark.parametrize(
    ("gate", "steps", "if_killed", "if_ended"),
    [
        ("C.5", [LOCK], True, False),
        ("C.5", [LOCK, STOP], True, True),
        ("C.5", [LOCK, STOP, DONE], True, False),  # it may have left its lock
        ("C.5", [LOCK, STOP, FAILED], True, True),
        ("F6-3", [LOCK, RESET], True, True),
        ("F6-3", [LOCK, RESET, ("the restore has ended", "done")], True, False),
        ("P2", [("make marker 1", "sending")], False, False),
        ("C.5", [], False, False),
    ],
)
def test_what_is_unfinished(story, gate, steps, if_killed, if_ended):
    assert begun(drill(story, *steps, gate=gate)) == [gate] * if_killed
    assert begun(story.add(LineKind.RUN_END, "killed")) == [gate] * if_ended


def test_only_the_last_drill_of_a_dead_run_says_how_far_it_came(story):
    (found,) = find_unfinished_drills(
        drill(drill(story, LOCK, STOP, DONE), LOCK, RESET, gate="F6-3").lines
    )
    assert found.is_frozen
    assert str(found) == (
        "F6-3 of run killed (ada@desk) was not finished: last step `reset` on rke-cp01, "
        "sending, at 2026-11-30 03:04:05Z"
    )


def test_it_is_open_until_a_later_run_sees_that_all_is_well(killed):
    assert "C.6.undo UNKNOWN" in text(killed).partition("\nNOT complete: 1 open")[2]
    for seen in (["failed"], ["unknown"], ["done", "another run"]):
        assert (told(look(killed, *seen)), begun(killed)) == (OWED, ["C.6"])
    assert (told(look(killed, "done")), begun(killed), opened(killed)) == ([], [], {})


def test_the_status_begins_with_it_and_says_what_to_type(killed):
    rows = list(format_status_lines(killed.log, AT + timedelta(minutes=4), show_all=True))
    undo = next(row for row in rows if row.startswith("C.6.undo"))
    assert rows[0].startswith("NOT UNDONE  C.6")
    assert all(
        part in undo for part in ("UNKNOWN", "4 min", str(*find_unfinished_drills(killed.lines)))
    )
    assert rows[-1] == "next: pytest -m gate_b --lab"
    assert list(format_status_lines(look(killed, "failed").log, AT))[-2:] == [
        "first: repair what C.6 left, or wait until the node's timer has undone it",
        "next: pytest -m gate_b --lab",
    ]
    assert list(format_status_lines(killed.decide("C.6.undo", "FAIL").log, AT))[-2:] == [
        "first: repair what C.6 left; drills are locked until then",
        "next: pytest '--clear-latch=NAME: what was repaired' --lab",
    ]
    log = killed.add(LineKind.LATCH, state="cleared", whole=True).log
    assert list(format_status_lines(log, AT))[-1] == "every gate of the table is shown"
    assert get_next_step(list_gate_statuses(log), log) is None


def test_it_is_settled_by_the_drill_itself_and_by_no_word(killed, story):
    for each in (killed, story.decide("C.6.undo", "UNKNOWN")):
        for said in (["ATTESTED"], ["DEFERRED"], ["BLOCKED"], ["PASS", None], ["PASS", OTHER]):
            assert told(each.decide("C.6", *said)) == OWED
        assert told(each.decide("C.5")) == OWED
        assert told(each.decide("C.6")) == []


def test_a_latch_settles_them_only_if_the_cluster_was_seen_whole(killed):
    killed.decide("C.5", "FAIL").decide("C.5.undo", "FAIL").decide("W-1.undo", "UNKNOWN")
    for state in ("releasing", "lock released", "clearing"):
        killed.add(LineKind.LATCH, state=state, by="Ada: that run is dead")
    killed.add(LineKind.LATCH, state="cleared", whole=False)
    assert told(killed) == ["C.5.undo FAIL", "W-1.undo UNKNOWN", *OWED]
    assert told(killed.decide("C.6.undo", "FAIL"))[2:] == ["C.6.undo FAIL"]
    assert told(killed.add(LineKind.LATCH, state="cleared", whole=True)) == []


def test_of_two_that_were_killed_the_first_is_owed_when_the_second_had_recovered(killed):
    assert told(drill(killed, LOCK, STOP, DONE, run="second")) == OWED
    assert told(look(killed, "done", of="second")) == OWED
    assert told(look(killed, "done")) == []


@pytest.mark.parametrize("more", [[], [STOP, DONE]])
def test_a_drill_that_changed_nothing_or_was_back_owes_none(applied, more):
    assert told(drill(applied, LOCK, *more)) == []


def test_a_drill_that_its_run_decided_is_told_by_that_verdict(applied):
    assert told(drill(applied, LOCK, STOP, run="one")) == OWED
    assert told(applied.decide("C.6", "FAIL")), "the line of its undo may not have found room"
    assert told(applied.add(LineKind.RUN_END)) == []
    assert next(iter(opened(applied))) == "C.6"
