"""Drills of before the log: which statements are taken, and what a run makes of them."""

from datetime import UTC, datetime

import pytest

from rke2_acceptance.applylog.record import LineKind
from rke2_acceptance.applylog.state.log_state import LogState
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.session.order import attesting
from selftests.applylog.story import IDENTITY, Story
from selftests.session.suite import log_lines, suite, verdicts

SAID = "2026-08-29, card t_a88bb36b in the operations log"
"""Older than the lines of a `Story`, which are of 2026-11-30."""


def story(*verdicts):
    told = Story()
    told.add(LineKind.IDENTITY, identity=IDENTITY)
    for verdict in verdicts:
        told.decide("C.5", verdict)
    return told


def refused(text, told, authorized=()):
    with pytest.raises(pytest.UsageError) as caught:
        attesting.require_drills_attestable(
            {"C.5": text}, authorized, LogState.from_lines(told.lines)
        )
    return str(caught.value)


@pytest.mark.parametrize(
    "text",
    [
        "it was fine",
        "2026-08-29",
        "2026-08-29, \u2026\u2026\u2026",
        "2026-08-29 ??????",
        "on 2026-13-40, card t_1234567",
        "12026-08-29 and more of it",
        "2026-12-01, after the log began",
        "2026-08-29 and again 2027-01-01, card t_1234567",
    ],
)
def test_date_and_reference_are_asked_for(text):
    assert "a date up to 2026-11-30, when this log began, and a reference" in refused(text, story())


def test_a_drill_stated_with_date_and_reference_is_taken():
    attesting.require_drills_attestable(
        {"C.5": SAID, "0.3": "seen"}, (), LogState.from_lines(story().lines)
    )
    attesting.require_drills_attestable(
        {"C.5": SAID},
        ("C.6",),
        LogState.from_lines(story(Verdict.ATTESTED, Verdict.UNAUTHORIZED).lines),
    )


def test_without_a_log_the_drill_is_not_of_tomorrow():
    attesting.require_drills_attestable(
        {"C.5": f"{datetime.now(UTC):%Y-%m-%d}, card t_1234567"}, (), LogState.from_lines(())
    )
    assert "needs a date" in refused("2999-01-01, card t_1234567", Story())


@pytest.mark.parametrize("verdict", [Verdict.PASS, Verdict.FAIL, Verdict.UNKNOWN])
def test_what_this_log_measured_no_statement_replaces(verdict):
    assert f"C.5 is {verdict} in this log" in refused(SAID, story(verdict))


def test_what_this_run_may_measure_no_statement_replaces():
    assert "C.5 is authorized as well" in refused(SAID, story(), ("C.5",))


def test_a_stated_drill_is_not_made(tmp_path):
    where = ("--lab", f"--reports={tmp_path}")
    before = "gate_0 or gate_b or (gate_c and not drill)"
    suite(*where, "-m", before, f"--junitxml={tmp_path / 'before.xml'}")
    said = ["--operator=Ada", *(f"--attest={gate}={SAID}" for gate in ("C.5", "C.6"))]
    ended = suite(*where, "--gate=C.5,C.6", *said, f"--junitxml={tmp_path / 'junit.xml'}")
    assert ended.status == 0, ended.text
    assert "VIP failover: attested by Ada, " in ended.text
    assert "2 ATTESTED" in ended.text
    junit = (tmp_path / "junit.xml").read_text()
    assert '<property name="stated_by" value="Ada"' in junit
    assert f'<property name="statement" value="{SAID}"' in junit
    assert 'skipped="0"' in junit
    kinds = [line["kind"] for line in log_lines(tmp_path) if line.get("gate") in {"C.5", "C.6"}]
    assert kinds == ["gate", "gate"]

    again = suite(*where, "--gate=C.5")
    assert again.status == 0, again.text
    both = suite(*where, "--gate=C.5", "--authorize=Ada", "--operator=Ada", f"--attest=C.5={SAID}")
    assert both.status == 4
    assert "C.5 is authorized as well" in both.text
    run = suite(*where, "--gate=C.5", "--authorize=Ada")
    assert run.status == 0, run.text
    assert verdicts(tmp_path)["C.5"] == "PASS"
    late = suite(*where, "--gate=C.5", "--operator=Ada", f"--attest=C.5={SAID}")
    assert late.status == 4
    assert "C.5 is PASS in this log" in late.text
