"""Where a gate stands: what counts now, what was shown on its day, and why something does not."""

import pytest

from rke2_acceptance.applylog.record import LineKind
from rke2_acceptance.applylog.state.gate_status import list_gate_statuses
from rke2_acceptance.gates import GATES
from selftests.applylog.story import NODES, OTHER, Story, keys

STATED = {gate.id for gate in GATES if gate.attested or gate.attestable}
RECALLED = {gate.id for gate in GATES if gate.attestable_retroactively}
OLDER = "older than the restore of 2026-11-30 03:04Z"


def standing(story, key):
    return next(each for each in list_gate_statuses(story.log) if each.key == key)


def counts(story, key):
    """True, or the remark why not."""
    found = standing(story, key)
    assert found.is_satisfied is found.counts_as_done
    return found.is_satisfied or found.invalid_reason


def test_what_it_stands_on_fell(story):
    assert counts(story.decide("B.3").decide("C.1"), "C.1") is True
    assert counts(story.decide("B.3", "FAIL"), "C.1") == "it needs B.3, which is FAIL now"


def test_another_cluster(story):
    story.decide("B.1").bind(OTHER)
    assert counts(story, "B.1") == "does not count: another cluster runs here now"


def test_a_drill_nobody_authorized_says_so_itself(story):
    assert counts(story.decide("C.5", "UNAUTHORIZED"), "C.5") is None
    assert standing(story, "C.5").record.verdict == "UNAUTHORIZED"


@pytest.mark.parametrize(
    ("verdict", "allowed", "word"),
    [("ATTESTED", STATED | RECALLED, "stated"), ("DEFERRED", {"0.8", "G.9"}, "deferred")],
)
def test_a_word_counts_only_where_it_is_an_answer(applied, verdict, allowed, word):
    for key in (key for gate in GATES for key in keys(gate)):
        applied.decide(key, verdict)
    for found in list_gate_statuses(applied.log):
        if found.record.verdict == verdict:
            assert found.counts_as_done is (found.gate.id in allowed), found.key
            assert found.counts_as_done or f"cannot be {word}" in found.invalid_reason
        else:
            assert found.gate.id in RECALLED, "a drill's own verdict is no statement's to replace"


@pytest.mark.parametrize("drill", sorted(RECALLED))
@pytest.mark.parametrize("measured", ["PASS", "FAIL", "UNKNOWN"])
def test_a_drill_of_before_the_log_is_shown_until_it_is_run(story, drill, measured):
    for verdict in ("ATTESTED", measured):
        found = standing(story.decide(drill, verdict).decide(drill, "ATTESTED"), drill)
        assert (found.record.verdict, found.counts_as_done) == (
            verdict,
            verdict in {"ATTESTED", "PASS"},
        )


def test_what_was_deferred_for_want_of_a_cluster_is_due_once_there_is_one():
    story = Story().decide("0.8", "DEFERRED", identity=None)
    assert counts(story, "0.8") is True
    assert counts(story.bind(), "0.8") == "due now, the cluster exists: pytest --gate=0.8"


def test_a_restore_leaves_what_came_before_it_shown_and_nothing_to_build_on(story):
    found = standing(story.decide("C.1").restore(), "C.1")
    assert (found.counts_as_done, found.is_satisfied, found.invalid_reason.split(";")[0]) == (
        True,
        False,
        OLDER,
    )
    assert counts(story.decide("C.1"), "C.1") is True


@pytest.mark.parametrize("gate", ["F6-3", "F6-3.journal", "F6-1R", "F6-2R", "E.2", "D2.dns", "G.1"])
def test_what_the_runbook_has_after_the_restore_has_to_be_shown_after_it(story, gate):
    assert counts(story.decide(gate).restore(), gate) == f"does not count: {OLDER}"
    assert counts(story.decide(gate), gate) is True


def test_a_cluster_that_cannot_be_identified_shows_nothing_until_it_can(story):
    story.decide("C.1", identity=None)
    assert counts(story, "C.1") == "does not count: its run could not identify the cluster"
    story.decide("C.1").decide("C.2", "FAIL").bind(None, reason="no answer")
    assert "03:04Z could not identify the cluster" in counts(story, "C.1")
    assert counts(story, "C.2") is None
    assert counts(story.bind(), "C.1") is True


def test_a_node_that_no_run_selected_is_open_all_the_same(story):
    story.add(LineKind.RUN_START, gates=["C.3[rke-cp01]"], nodes=NODES | {"worker": []})
    found = list_gate_statuses(story.decide("C.3[rke-cp01]").log)
    shown = [(each.node, each.counts_as_done) for each in found if each.gate.id == "C.3"]
    assert shown == [("rke-cp01", True), ("rke-cp02", False), ("rke-cp03", False)]


def test_a_statement_is_about_one_plan(applied):
    applied.decide("F0.plan", plan={"sha256": "a" * 64}).decide("F0.apply", "ATTESTED")
    assert counts(applied.decide("F0.plan", plan={"sha256": "a" * 64}), "F0.apply") is True
    assert "saw bbbb" in counts(applied.decide("F0.plan", plan={"sha256": "b" * 64}), "F0.apply")


def test_a_verdict_about_every_node_names_those_that_it_was_not_asked_of(applied):
    applied.decide("E.6", covered=["rke-cp01", "rke-platform01"])
    (found,) = (each for each in list_gate_statuses(applied.log) if not each.counts_as_done)
    assert "rke-platform02, rke-platform03 joined later" in found.invalid_reason


def test_revisions_that_went_back_are_a_restore(applied):
    for revision, shown in ((500, True), (900, True), (700, False)):
        applied.bind(workers=3, revisions={"rke-cp01": revision})
        assert [standing(applied, key).counts_as_done for key in ("D2.nodes", "F6-2R")] == [
            shown,
            True,
        ]
