"""What upgrades, replacements, rebuilds, attested rows and approvals do to a complete log."""

import pytest

from rke2_acceptance.cluster.queries.runbook_limits import RAISED_LIMITS_FACT
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.report.console import format_done_lines
from rke2_acceptance.records.report.rolls import build_roll_success_card
from rke2_acceptance.records.standing.approvals import find_approval, serialize_standing
from rke2_acceptance.records.standing.decision import compute_standing
from rke2_acceptance.records.standing.remaining import list_remaining_steps
from selftests.operations.rolls.report.builders import OLD, START, TARGET, RollLog
from selftests.records.applylog.log_builder import NODES, OTHER_IDENTITY, LogBuilder
from selftests.records.report.test_first_screen_of_log import get_marks, render_signed_text

SERVER, AGENT = "rke-cp02", "rke-platform02"
PHASE_C = {"C.1", "C.2", "C.4", "C.7", "C.8"}
RAISED = "passed with outage_longest raised from 10 to 300 s"


@pytest.fixture
def done():
    return LogBuilder().accept()


def open_roll(story, kind="upgrade", node=SERVER):
    """Open a roll in the story's log, from a workstation whose clock is a year slow."""
    return RollLog(now=START.replace(year=2025), lines=story.lines).open([node], kind=kind)


def finish_roll(story, kind="upgrade", node=SERVER):
    return open_roll(story, kind, node).reserve(node).pass_node(node).complete([node])


def list_due(story):
    return {proof.key for proof in compute_standing(story.log).progress.unsatisfied}


def list_steps(story):
    log = story.log
    return list_remaining_steps(compute_standing(log), log)


def attest(story, row, **fields):
    return story.add(LineKind.NOTE, name="Ada", text="I have shown it", row=row, **fields)


def approve(story, **fields):
    log = story.log
    approved = serialize_standing(compute_standing(log), log)
    return story.add(LineKind.NOTE, name="Grace", text="reviewed", approves=approved, **fields)


def list_changes(story):
    log = story.log
    return find_approval(compute_standing(log), log).changes


def test_an_upgrade_makes_the_read_only_gates_of_phase_c_due(done):
    roll = finish_roll(done)
    due = list_due(done)
    assert due == PHASE_C | {f"C.3[{name}]" for name in NODES["control-plane"]}
    log = done.log
    card = build_roll_success_card(log.rolls.runs[roll.run], log, "", is_complete=True)
    assert card.rows["due"] == ["6 read-only gates of phase C"]
    assert "`versions`" in card.rows["first"][0]
    assert "--gate=C.1," in card.rows["next"][0]
    for key in due:
        done.decide(key)
    assert compute_standing(done.log).is_complete


def test_a_replaced_server_makes_its_own_gates_due(done):
    finish_roll(done, "replace")
    due = list_due(done)
    assert due >= {*PHASE_C, f"C.3[{SERVER}]", *(f"B.{n}" for n in range(1, 9))}
    assert due >= {"D.3", "D2.ciliumnodes", "D2.hubble", "F1.3300"}
    assert due.isdisjoint({"C.3[rke-cp01]", f"D.4[{AGENT}]", "C.6", "D2.dns", "W-1", "F1.a"})
    assert not any("--a" in step.step or step.instructions for step in list_steps(done))


def test_a_replaced_agent_is_checked_like_an_added_one(done):
    finish_roll(done, "replace", AGENT)
    due = list_due(done)
    assert due >= {f"D.4[{AGENT}]", "D.2", "E.6", "D2.nodes", "F1.3300"}
    assert due.isdisjoint({"D.4[rke-platform01]", "C.1", "D2.dns", "W-1", "F1.a"})
    assert not any("--a" in step.step or step.instructions for step in list_steps(done))


@pytest.mark.parametrize("kind", ["restart", "reboot", "certificates"])
def test_other_maintenance_makes_nothing_due(done, kind):
    finish_roll(done, kind)
    assert not list_due(done)


@pytest.mark.parametrize(
    ("event", "versions", "is_due"),
    [
        ("before-passed", [OLD], False),
        ("reserved", [OLD], False),
        ("reserved", [OLD, TARGET], True),
        ("node-failed", [], True),
    ],
)
def test_an_abandoned_upgrade_counts_if_it_has_changed_a_node(done, event, versions, is_due):
    roll = open_roll(done).event(event, SERVER)
    assert not list_due(done)
    roll.start("abandon").event("abandoned").add(LineKind.STEP, rke2_versions=versions).end()
    assert bool(list_due(done)) is is_due


def test_an_upgrade_that_has_ended_early_is_not_advised_as_finished(done):
    open_roll(done).reserve(SERVER).fail_node(SERVER).start("abandon").event("abandoned").end()
    assert "first bring all nodes to one version" in list_steps(done)[0].instructions[0]


def test_an_approval_names_a_row_whose_statement_was_corrected(done):
    assert list_changes(approve(attest(done, "performance"))) == []
    assert list_changes(attest(done, "performance")) == [
        '"storage: performance" has a new statement'
    ]


def test_a_rebuilt_cluster_inherits_no_step_statement_approval_or_roll(done):
    done.add(LineKind.RUN_START, nodes=NODES, adopting=["W-1"]).bind()
    approve(attest(done.decide("F0.plan", digest="5e" * 32), "rollback"))
    open_roll(done).reserve(SERVER).fail_node(SERVER)
    new = LogBuilder()
    for story in (done, new):
        story.add(LineKind.RUN_START, nodes=NODES, mode="lab", command="pytest --lab")
        story.bind(None).decide("0.8", "DEFERRED", identity=None).bind(OTHER_IDENTITY)
        story.decide("B.1", identity=OTHER_IDENTITY)
    assert list_steps(done) == list_steps(new)
    assert get_marks(done) == get_marks(new)
    assert list_changes(done) == ["another cluster runs here now"]


def test_a_raised_limit_is_a_deviation_until_the_next_verdict(done):
    done.decide("C.6", **{RAISED_LIMITS_FACT: RAISED}).decide("C.1")
    assert f"Deviations C.6: {RAISED}" in render_signed_text(done)
    assert RAISED not in render_signed_text(done.decide("C.6"))


def test_a_statement_meets_its_row_until_it_is_withdrawn_or_a_gate_fails(done):
    claim = "storage: performance"
    assert get_marks(attest(done, "performance"))[claim] == "stated by Ada"
    assert "14 of 18 rows met, 1 deferred, 3 tested" in compute_standing(done.log).format_summary()
    assert get_marks(done.decide("F2.e", "FAIL"))[claim] == "not met"
    attest(done.decide("F2.e"), "performance", withdraws=True)
    assert get_marks(done)[claim] == "tested by no gate"
    assert compute_standing(done.log).is_complete


def test_an_approval_names_only_what_differs_now(done):
    summary = f"Approved by Grace on 2026-11-30 03:04Z, up to line {len(done.lines) + 1}."
    assert list_changes(approve(done).decide("C.1")) == []
    assert list_changes(done.decide("D2.flows", "FAIL")) == [
        '"Hubble sees flows" is not met',
        "D2.flows is FAIL",
    ]
    for text in (render_signed_text(done), " ".join(format_done_lines(done.log))):
        assert summary in text
        assert "D2.flows is FAIL" in text.partition(summary)[2]
    assert list_changes(done.decide("D2.flows")) == []


def test_an_approval_names_changes_that_leave_every_row_as_it_was(done):
    approve(done.decide("C.6", **{RAISED_LIMITS_FACT: RAISED})).decide("C.6")
    finish_roll(done, "reboot")
    assert list_changes(done) == [
        "C.6: a deviation from a limit is new or has ended",
        "maintenance (reboot) is completed: 1 of 1 node passed",
    ]
    assert "etcd was restored" in list_changes(done.restore())


def test_changes_that_do_not_fit_are_counted(done):
    approve(done).add(LineKind.IDENTITY, identity=None)
    assert "more, which log dod lists" in render_signed_text(done)


def test_a_withdrawn_approval_or_a_plain_note_approves_nothing(done):
    approve(approve(done), withdraws=True).add(LineKind.NOTE, name="Grace", text="approved")
    assert "Approved by" not in render_signed_text(done)
