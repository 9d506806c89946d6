"""Tests of a drill's progress lines and error messages."""

import re
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.assertions import get_error_message
from rke2_acceptance.cluster.queries.findings import Finding, format_findings
from rke2_acceptance.cluster.queries.requests import CommandResult
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.components.control_plane.outage import build_server_start_step
from rke2_acceptance.drills.dry_run import DryRunContext, DryRunMonitor
from rke2_acceptance.drills.locks import DrillLocks, describe_lock_owner
from rke2_acceptance.drills.notes import format_notes
from rke2_acceptance.drills.placeholders import render_placeholders
from rke2_acceptance.drills.plan import PlanningClient
from rke2_acceptance.drills.recovery import UndoFailedError
from rke2_acceptance.drills.run_drill import run_drill
from rke2_acceptance.drills.step import StepOutcome
from rke2_acceptance.session.changes.drills import DrillManager
from rke2_acceptance.session.changes.health import DRILL_HEALTH_CHECKS
from selftests.components.world import AT, wetopi
from selftests.drills.runbook_drills import build_drain, build_failover, build_reboot


def timeline(drill, *more):
    """Plan the drill, and map each progress line to what Ctrl-C would do at that point."""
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
    undoes, undoing = "stop safely and undo", "stop after the undo, which cannot be interrupted"
    assert list(timeline(build_failover).items()) == [
        ("ok 3 servers healthy, VIP on <vip-owner>", undoes),
        ("ok undo timer: <vip-owner> starts keepalived by itself at TIME", undoes),
        ("STOP keepalived on <vip-owner>", undoes),
        ("ok keepalived is stopped and 10.72.0.20 is gone from <vip-owner>", undoes),
        ("ok VIP moved to <successor>", undoing),
        ("START keepalived on <vip-owner>", undoing),
    ]


def test_drills_without_custom_messages_get_default_ones():
    assert "RUN uncordon rke-platform01 from rke-cp01" in timeline(build_drain, print)
    assert timeline(build_reboot, print)["REBOOT rke-platform02"].startswith("no undo")


def test_a_failed_undo_reports_each_finding_once():
    undo_finding, earlier = (
        Finding("stopped", where="a", hint="start it"),
        Finding("late", where="b"),
    )
    before = CheckFailedError(format_findings([undo_finding, earlier]))
    first, second = get_error_message(
        UndoFailedError(format_findings([undo_finding]), confirmed=True, original_error=before)
    ).findings
    assert (first.hint, second.observed, second.where) == ("start it", "before that: late", "b")


def test_completed_waits_stay_on_the_screen():
    assert "ok every evicted pod is gone from rke-platform01" in timeline(build_drain, print)
    assert "ok rke-platform02 is Ready again and stays so" in timeline(build_reboot, print)


def test_notes_have_one_line_per_observation_and_no_duplicate_hints():
    message = format_findings(
        [Finding("down", where="a", details=["why"], hint="one\ntwo"), "late"]
    )
    notes = format_notes("head", CheckFailedError(message), hint="two")
    assert notes == [
        "head",
        "observed: a: down",
        "observed: why",
        "observed: late",
        "next: one",
        "next: two",
    ]


def locks_returning(text, rc=0):
    client = SimpleNamespace(
        refresh=lambda requests: {
            request: CommandResult(request, rc, text, b"", AT, 0) for request in requests
        }
    )
    return DrillLocks(wetopi(), client, {})


def test_a_shortened_latch_points_to_its_full_text():
    frozen = locks_returning(b"FROZEN: no reset; next: look; a normal start can come up empty")
    rest = "for the full text, on wetopi-ops01: cat ~/.rke2-acceptance/wetopi/latch"
    assert frozen.describe_latch().details == ("FROZEN: no reset", rest)
    assert locks_returning(b"F6-3 has not ended").describe_latch().details == (
        "F6-3 has not ended",
    )


def test_an_empty_flag_file_adds_no_empty_details():
    assert locks_returning(b"").describe_stop_file().observed == "a colleague stopped the drills"
    assert locks_returning(b"").describe_latch().details == ()
    with pytest.raises(
        InconclusiveError,
        match=r"^wetopi-ops01: cannot release the lock \(exited with status 1\); next: ",
    ):
        locks_returning(b"", 1).force_unlock()


@pytest.mark.parametrize(
    ("outcome", "observed"),
    [
        (StepOutcome.FAILED, "the step `start rke2-server` failed on rke-cp02"),
        (StepOutcome.NOT_SENT, "rke-cp02 did not run the step `start rke2-server`"),
        (
            StepOutcome.UNKNOWN,
            "it is unknown whether rke-cp02 finished the step `start rke2-server`",
        ),
    ],
)
def test_an_unsuccessful_step_names_its_host(outcome, observed):
    context = DryRunContext(wetopi(), PlanningClient(wetopi()), "C.6")
    context._determine_outcome = lambda *_: (outcome, "why")
    with pytest.raises(
        InconclusiveError, match=re.escape(f"{observed} (why); next: on rke-cp02: ")
    ):
        context.change(build_server_start_step(wetopi().node("rke-cp02"), wetopi()))


def test_the_response_to_a_signal_describes_its_current_effect():
    drilling = DrillManager(None, None, "ada", frozenset(), 1.0, None)
    context = drilling._context = DryRunContext(wetopi(), PlanningClient(wetopi()), "F6-3")
    context.interrupt_message = "does not undo: it FREEZES"
    assert drilling.format_signal_response() == "does not undo: it FREEZES"


def test_a_lock_is_described_with_only_the_known_fields():
    assert (describe_lock_owner({}).observed, describe_lock_owner({}).details) == (
        "an unknown operator holds the drill lock",
        (),
    )
    assert describe_lock_owner({}).hint.startswith("ask them; ")
    finding = describe_lock_owner(
        {"name": "a\x1b", "at": "2020-01-02T03:04:05Z", "gates": ["C.5", 6]}
    )
    assert finding.observed == "a\\x1b holds the drill lock (taken at 2020-01-02T03:04:05Z)"
    assert finding.details == ("gates C.5, 6",)
