"""What a drill says as it goes, and when it is not undone."""

import re
from types import SimpleNamespace

import pytest

from rke2_acceptance.asking.findings import Finding, message
from rke2_acceptance.asking.requests import Output
from rke2_acceptance.drills.dry_run import Paper, PaperWatch
from rke2_acceptance.drills.locks import Locks, held_by
from rke2_acceptance.drills.notes import noted
from rke2_acceptance.drills.placeholders import shown
from rke2_acceptance.drills.plan import PaperAsker
from rke2_acceptance.drills.recovery import UndoFailed, plain
from rke2_acceptance.drills.run_drill import run_drill
from rke2_acceptance.drills.step import Outcome
from rke2_acceptance.inventory.verdicts import DoesNotHold, Undecided
from rke2_acceptance.session.changes.drills import Drilling
from rke2_acceptance.session.changes.health import HEALTH
from rke2_acceptance.subjects.control_plane.outage import starting
from rke2_acceptance.subjects.vip.failover import VipFailover
from rke2_acceptance.subjects.workers.drain_drill import WorkerDrain
from rke2_acceptance.subjects.workers.reboot_drill import WorkerReboot
from selftests.subjects.world import AT, wetopi


def timeline(drill, *more):
    """By line on the screen, what Ctrl-C does then."""
    asker, lines = PaperAsker(wetopi()), {}
    context = Paper(wetopi(), asker, "C.5", HEALTH)

    def log(_what, mark="", said="", **_):
        if said:
            lines[re.sub(r"[\d:]{8}Z", "TIME", shown(f"{mark} {said}"))] = context.on_interrupt
        return True

    context.log, context.show = log, lambda said: log("", "ok", said)
    run_drill(drill(context, *more), PaperWatch(wetopi(), asker))
    return lines


def test_a_failover_in_six_lines():
    undoes, undoing = "stop safely and undo", "stop after the undo, which is never cut"
    assert list(timeline(VipFailover).items()) == [
        ("ok 3 control planes healthy, VIP on <vip-owner>", undoes),
        ("ok safety net: <vip-owner> starts keepalived by itself at TIME", undoes),
        ("STOP keepalived on <vip-owner>", undoes),
        ("ok keepalived is stopped and 10.72.0.20 is gone from <vip-owner>", undoes),
        ("ok VIP moved to <heir>", undoing),
        ("START keepalived on <vip-owner>", undoing),
    ]


def test_the_engine_finds_words_for_any_drill():
    assert "RUN uncordon rke-platform01 from rke-cp01" in timeline(WorkerDrain, print)
    assert timeline(WorkerReboot, print)["REBOOT rke-platform02"].startswith("does not undo")


def test_a_failed_undo_keeps_its_parts_and_tells_each_once():
    owed, earlier = Finding("stopped", where="a", look="start it"), Finding("late", where="b")
    before = DoesNotHold(message([owed, earlier]))
    first, second = plain(UndoFailed(message([owed]), known=True, before=before)).findings
    assert (first.look, second.seen, second.where) == ("start it", "before that: late", "b")


def test_what_was_waited_for_stays_on_the_screen():
    assert "ok every evicted pod is gone from rke-platform01" in timeline(WorkerDrain, print)
    assert "ok rke-platform02 is Ready again and stays so" in timeline(WorkerReboot, print)


def test_a_note_has_a_line_for_each_thing_and_each_advice_once():
    found = message([Finding("down", where="a", rows=["why"], look="one\ntwo"), "late"])
    told = noted("head", DoesNotHold(found), look="two")
    assert told == ["head", "seen: a: down", "seen: why", "seen: late", "look: one", "look: two"]


def flags_saying(text, rc=0):
    asker = SimpleNamespace(
        refresh=lambda asked: {e: Output(e, rc, text, b"", AT, 0) for e in asked}
    )
    return Locks(wetopi(), asker, {})


def test_a_latch_that_is_told_in_part_says_where_its_warning_is():
    frozen = flags_saying(b"FROZEN: no reset; next: look; a normal start can come up empty")
    rest = "read all of it on wetopi-ops01: cat ~/.rke2-acceptance/wetopi/latch"
    assert frozen.latched().rows == ("FROZEN: no reset", rest)
    assert flags_saying(b"F6-3 has not ended").latched().rows == ("F6-3 has not ended",)


def test_of_an_empty_flag_nothing_empty_is_told():
    assert flags_saying(b"").stopped().seen == "a colleague stopped the drills"
    assert flags_saying(b"").latched().rows == ()
    with pytest.raises(
        Undecided, match=r"^wetopi-ops01: cannot release the lock \(exit 1\); next: "
    ):
        flags_saying(b"", 1).release()


@pytest.mark.parametrize(
    ("outcome", "seen"),
    [
        (Outcome.FAILED, "rke-cp02 failed at the step `start rke2-server`"),
        (Outcome.NOT_SENT, "rke-cp02 did not run the step `start rke2-server`"),
        (Outcome.UNKNOWN, "nobody knows whether rke-cp02 finished the step `start rke2-server`"),
    ],
)
def test_a_step_that_is_not_done_is_told_of_its_host(outcome, seen):
    context = Paper(wetopi(), PaperAsker(wetopi()), "C.6")
    context._outcome = lambda *_: (outcome, "why")
    with pytest.raises(Undecided, match=re.escape(f"{seen} (why); next: on rke-cp02: ")):
        context.change(starting(wetopi().node("rke-cp02"), wetopi()))


def test_a_signal_is_answered_with_what_it_does_now():
    drilling = Drilling(None, None, "ada", frozenset(), 1.0, None)
    context = drilling._context = Paper(wetopi(), PaperAsker(wetopi()), "F6-3")
    context.on_interrupt = "does not undo: it FREEZES"
    assert drilling.answer() == "does not undo: it FREEZES"


def test_a_lock_tells_what_is_known_of_its_owner_and_no_more():
    assert (held_by({}).seen, held_by({}).rows) == ("somebody holds the lock for drills", ())
    assert held_by({}).look.startswith("ask them; ")
    held = held_by({"name": "a\x1b", "at": "2020-01-02T03:04:05Z", "gates": ["C.5", 6]})
    assert held.seen == "a\\x1b holds the lock for drills since 2020-01-02T03:04:05Z"
    assert held.rows == ("gates C.5, 6",)
