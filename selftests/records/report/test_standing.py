"""Every view gives the same answer to where the work stands, also after unusual events."""

from dataclasses import replace
from datetime import timedelta

import pytest

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.records.applylog.holder import ADVICE_FIELD
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state.gate_status import StatusEvaluator
from rke2_acceptance.records.report.console import format_done_lines, format_status_lines
from rke2_acceptance.records.report.open_cards import build_open_cards
from rke2_acceptance.records.report.overview import format_overview
from rke2_acceptance.records.standing.decision import compute_standing
from selftests.operations.rolls.report.builders import NODES, RollLog
from selftests.records.applylog.log_builder import (
    AT,
    IDENTITY,
    OTHER_IDENTITY,
    LogBuilder,
    build_record,
)
from selftests.records.applylog.test_done_date import start_next_day
from selftests.records.report.test_approval import render_first_screen

UNREACHABLE = {"findings": [{"seen": "the bastion is down", "code": "ssh-unreachable"}]}


@pytest.fixture
def done():
    return start_next_day(LogBuilder().accept())


def lose_connection(story):
    return story.bind(None, reason="the bastion is down")


def add_unknown(story, key, found=UNREACHABLE, kind=LineKind.GATE):
    return story.add(kind, identity=None, **build_record(key, "UNKNOWN", found=found).to_fields())


def format_status(story):
    return "\n".join(format_status_lines(story.log, AT))


def count_met_rows(story):
    return sum(item.state == "met" for item in compute_standing(story.log).progress.items)


def fork(story):
    fields = {"deviation": "Ada has this cluster's log", ADVICE_FIELD: "copy it"}
    return story.add(LineKind.DEVIATION, gate="C", **fields)


@pytest.mark.parametrize(
    ("event", "text"),
    [
        (fork, "Ada has this cluster"),
        (lose_connection, "could not identify the cluster"),
        (lambda story: story.bind(None), "data is gone"),
        (lambda story: story.bind(drill_guard=True), "guard of a restore drill"),
        (lambda story: story.decide("B.1", "FAIL"), "B.1"),
    ],
)
@pytest.mark.parametrize("has_open_restore", [False, True])
def test_every_view_says_what_one_of_them_knows(done, event, text, has_open_restore):
    if has_open_restore:
        done.add(LineKind.STEP, open_restore="one")
    log = event(done).log
    assert bool(log.open_restore) is has_open_restore
    for view in (format_status(done), "\n".join(format_done_lines(log)), render_first_screen(log)):
        assert text in view
        assert "nothing remains" not in view
        assert "\ncomplete" not in view
    assert "no open problem" not in "".join(format_overview({"lab": log}))


def test_the_overview_agrees_that_an_interrupted_run_has_opened_nothing(done):
    done.add(LineKind.RUN_END, status=2)
    assert "no open problem" in "".join(format_overview({"lab": done.log}))


def test_the_overview_says_that_done_is_no_longer_met(done):
    done.add(LineKind.STEP, restore="one", step="reset").add(LineKind.RUN_END, status=0)
    assert "is no longer met" in "".join(format_overview({"lab": done.log}))


@pytest.mark.parametrize("key", ["0.8", "B.1"])
def test_a_lost_connection_replaces_no_verdict_but_admits_nothing(done, key):
    rows = count_met_rows(done)
    add_unknown(add_unknown(lose_connection(done), key), key)
    assert count_met_rows(done) == rows
    assert "due   phase" not in format_status(done)

    log = done.bind().log
    assert not StatusEvaluator(log, log.build_graph()).get_status(key).is_satisfied
    assert format_status(done).endswith(f"--gate={key}")
    assert compute_standing(done.decide(key).log).is_complete


def test_an_unknown_with_another_cause_replaces_the_verdict(done):
    add_unknown(lose_connection(done), "0.8", {"findings": [{"seen": "unexpected output"}]})
    assert "due   phase 0: 0.8" in format_status(done)


def test_a_failure_outlasts_a_lost_connection(done):
    done.decide("B.1", "FAIL")
    done.add(LineKind.CHECK, identity=IDENTITY, **build_record("H1", "FAIL").to_fields())
    add_unknown(add_unknown(lose_connection(done), "B.1"), "H1", kind=LineKind.CHECK)
    assert compute_standing(done.log).format_summary().startswith("B.1 is FAIL, H1 is FAIL")


def test_a_wiped_cluster_stays_wiped_until_it_is_identified(done):
    rows = count_met_rows(done)
    assert count_met_rows(lose_connection(done.bind(None))) == 0
    assert "restore before" in format_status(done)
    assert count_met_rows(done.bind()) == rows


def test_after_a_restore_a_wiped_cluster_is_only_unidentified(done):
    done.bind(None).add(LineKind.STEP, open_restore="", restore_outcome="restored")
    assert compute_standing(done.log).name_open_items() == "the cluster is unidentified"


def test_another_cluster_inherits_no_displaced_verdict(done):
    add_unknown(lose_connection(done), "0.8").bind(OTHER_IDENTITY)
    assert not any(status.counts_as_done for status in compute_standing(done.log).statuses)


def test_done_is_not_dated_while_the_cluster_is_unidentified():
    story = lose_connection(LogBuilder().accept().decide("0.1", "FAIL"))
    assert not compute_standing(story.decide("0.1", identity=None).log).progress.first_met_at
    assert compute_standing(story.bind().log).progress.first_met_at


def test_a_roll_also_loses_and_identifies_the_cluster(done):
    done.add(LineKind.IDENTITY, procedure="upgrade", identity=None, reason="no answer")
    assert not compute_standing(done.log).is_complete
    done.add(LineKind.IDENTITY, procedure="upgrade", identity=IDENTITY)
    assert compute_standing(done.log).is_complete


@pytest.mark.parametrize(
    ("node", "age", "repair"),
    [(NODES[0], 1, "Run health again"), (NODES[1], 1, "Renew"), (NODES[0], -1, "Renew")],
)
def test_health_comes_before_a_repair_that_a_roll_may_have_made(node, age, repair):
    roll = RollLog().open(NODES).reserve(NODES[0]).event("node-passed", NODES[0])
    story = LogBuilder(roll.lines).bind()
    finding = {"code": "H4.expiry", "subject": node, "message": "expires", "fix": ["Renew it."]}
    finding["effects"] = [["harmless"]]
    record = build_record("H4", Verdict.FAIL, facts={"results": [finding]})
    record = replace(record, started=roll.now - timedelta(days=age))
    story.add(LineKind.CHECK, identity=IDENTITY, **record.to_fields())
    (card,) = build_open_cards(compute_standing(story.log), story.log)
    assert card.rows["fix"][0].startswith(repair)
