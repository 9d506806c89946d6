"""What a drill says as it goes, and when it is not undone."""

import re
from types import SimpleNamespace

import pytest

from rke2_acceptance.components.control_plane.outage import build_server_start_step
from rke2_acceptance.components.vip.failover import VipFailover
from rke2_acceptance.components.workers.drain_drill import WorkerDrain
from rke2_acceptance.components.workers.reboot_drill import WorkerReboot
from rke2_acceptance.drills.dry_run import DryRunContext, DryRunMonitor
from rke2_acceptance.drills.locks import DrillLocks, describe_lock_owner
from rke2_acceptance.drills.notes import format_notes
from rke2_acceptance.drills.placeholders import render_placeholders
from rke2_acceptance.drills.plan import PlanningClient
from rke2_acceptance.drills.recovery import UndoFailedError, get_error_message
from rke2_acceptance.drills.run_drill import run_drill
from rke2_acceptance.drills.step import StepOutcome
from rke2_acceptance.inventory.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.queries.findings import Finding, format_findings
from rke2_acceptance.queries.requests import CommandResult
from rke2_acceptance.session.changes.drills import DrillManager
from rke2_acceptance.session.changes.health import DRILL_HEALTH_CHECKS
from selftests.components.world import AT, wetopi


def timeline(drill, *more):
    """By line on the screen, what Ctrl-C does then."""
    client, lines = PlanningClient(wetopi()), {}
    context = DryRunContext(wetopi(), client, "C.5", DRILL_HEALTH_CHECKS)

    def log(_what, mark="", said="", **_):
        if said:
            lines[re.sub(r"[\d:]{8}Z", "TIME", render_placeholders(f"{mark} {said}"))] = (
                context.interrupt_message
            )
        return True

    context.log, context.show_line = log, lambda said: log("", "ok", said)
    run_drill(drill(context, *more), DryRunMonitor(wetopi(), client))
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
    owed, earlier = Finding("stopped", where="a", hint="start it"), Finding("late", where="b")
    before = CheckFailedError(format_findings([owed, earlier]))
    first, second = get_error_message(
        UndoFailedError(format_findings([owed]), confirmed=True, original_error=before)
    ).findings
    assert (first.hint, second.seen_flows, second.where) == ("start it", "before that: late", "b")


def test_what_was_waited_for_stays_on_the_screen():
    assert "ok every evicted pod is gone from rke-platform01" in timeline(WorkerDrain, print)
    assert "ok rke-platform02 is Ready again and stays so" in timeline(WorkerReboot, print)


def test_a_note_has_a_line_for_each_thing_and_each_advice_once():
    found = format_findings([Finding("down", where="a", details=["why"], hint="one\ntwo"), "late"])
    told = format_notes("head", CheckFailedError(found), hint="two")
    assert told == ["head", "seen: a: down", "seen: why", "seen: late", "look: one", "look: two"]


def flags_saying(text, rc=0):
    client = SimpleNamespace(
        refresh=lambda asked: {e: CommandResult(e, rc, text, b"", AT, 0) for e in asked}
    )
    return DrillLocks(wetopi(), client, {})


def test_a_latch_that_is_told_in_part_says_where_its_warning_is():
    frozen = flags_saying(b"FROZEN: no reset; next: look; a normal start can come up empty")
    rest = "read all of it on wetopi-ops01: cat ~/.rke2-acceptance/wetopi/latch"
    assert frozen.describe_latch().details == ("FROZEN: no reset", rest)
    assert flags_saying(b"F6-3 has not ended").describe_latch().details == ("F6-3 has not ended",)


def test_of_an_empty_flag_nothing_empty_is_told():
    assert flags_saying(b"").describe_stop_file().seen == "a colleague stopped the drills"
    assert flags_saying(b"").describe_latch().details == ()
    with pytest.raises(
        InconclusiveError, match=r"^wetopi-ops01: cannot release the lock \(exit 1\); next: "
    ):
        flags_saying(b"", 1).release()


@pytest.mark.parametrize(
    ("outcome", "seen"),
    [
        (StepOutcome.FAILED, "rke-cp02 failed at the step `start rke2-server`"),
        (StepOutcome.NOT_SENT, "rke-cp02 did not run the step `start rke2-server`"),
        (
            StepOutcome.UNKNOWN,
            "nobody knows whether rke-cp02 finished the step `start rke2-server`",
        ),
    ],
)
def test_a_step_that_is_not_done_is_told_of_its_host(outcome, seen):
    context = DryRunContext(wetopi(), PlanningClient(wetopi()), "C.6")
    context._determine_outcome = lambda *_: (outcome, "why")
    with pytest.raises(InconclusiveError, match=re.escape(f"{seen} (why); next: on rke-cp02: ")):
        context.change(build_server_start_step(wetopi().node("rke-cp02"), wetopi()))


def test_a_signal_is_answered_with_what_it_does_now():
    drilling = DrillManager(None, None, "ada", frozenset(), 1.0, None)
    context = drilling._context = DryRunContext(wetopi(), PlanningClient(wetopi()), "F6-3")
    context.interrupt_message = "does not undo: it FREEZES"
    assert drilling.format_signal_response() == "does not undo: it FREEZES"


def test_a_lock_tells_what_is_known_of_its_owner_and_no_more():
    assert (describe_lock_owner({}).observed, describe_lock_owner({}).details) == (
        "somebody holds the lock for drills",
        (),
    )
    assert describe_lock_owner({}).hint.startswith("ask them; ")
    held = describe_lock_owner({"name": "a\x1b", "at": "2020-01-02T03:04:05Z", "gates": ["C.5", 6]})
    assert held.observed == "a\\x1b holds the lock for drills since 2020-01-02T03:04:05Z"
    assert held.details == ("gates C.5, 6",)
