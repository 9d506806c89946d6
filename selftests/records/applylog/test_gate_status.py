"""The status of a gate: whether it is valid now, whether it counts as done, and why not."""

import pytest

from rke2_acceptance.procedures.gates import GATES
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state.gate_status import StatusEvaluator, list_gate_statuses
from selftests.records.applylog.log_builder import (
    NODES,
    OTHER_IDENTITY,
    LogBuilder,
    list_record_keys,
)

ATTESTABLE = {gate.id for gate in GATES if gate.attested or gate.attestable}
RETROACTIVE = {gate.id for gate in GATES if gate.attestable_retroactively}
OLDER = "older than the restore of 2026-11-30 03:04Z"


def get_status(story, key):
    return next(candidate for candidate in list_gate_statuses(story.log) if candidate.key == key)


def satisfied_or_reason(story, key):
    """Return True if the gate is satisfied, or else the reason why its record does not count."""
    status = get_status(story, key)
    assert status.is_satisfied is status.counts_as_done
    return status.is_satisfied or status.invalid_reason


def test_pass_is_still_evidence_but_unblocks_nothing_while_a_prerequisite_fails(story):
    assert satisfied_or_reason(story.decide("B.3").decide("C.1"), "C.1") is True
    status = get_status(story.decide("B.3", "FAIL"), "C.1")
    assert status.invalid_reason == "it needs B.3, which is FAIL now"
    assert not status.is_satisfied
    assert status.counts_as_done


def test_another_cluster_invalidates_a_pass(story):
    story.decide("B.1").bind(OTHER_IDENTITY)
    assert satisfied_or_reason(story, "B.1") == "does not count: another cluster runs here now"


def test_unauthorized_drill_needs_no_further_reason(story):
    assert satisfied_or_reason(story.decide("C.5", "UNAUTHORIZED"), "C.5") is None
    assert get_status(story, "C.5").record.verdict == "UNAUTHORIZED"


@pytest.mark.parametrize(
    ("verdict", "allowed", "action"),
    [("ATTESTED", ATTESTABLE | RETROACTIVE, "attested"), ("DEFERRED", {"0.8", "G.9"}, "deferred")],
)
def test_attestation_and_deferral_count_only_where_allowed(applied, verdict, allowed, action):
    for key in (key for gate in GATES for key in list_record_keys(gate)):
        applied.decide(key, verdict)
    for status in list_gate_statuses(applied.log):
        if status.record.verdict == verdict:
            assert status.counts_as_done is (status.gate.id in allowed), status.key
            assert status.counts_as_done or f"cannot be {action}" in status.invalid_reason
        else:
            assert status.gate.id in RETROACTIVE, "an attestation cannot replace a drill's verdict"


@pytest.mark.parametrize("drill", sorted(RETROACTIVE))
@pytest.mark.parametrize("measured", ["PASS", "FAIL", "UNKNOWN"])
def test_retroactive_attestation_counts_until_the_drill_is_run(story, drill, measured):
    for verdict in ("ATTESTED", measured):
        status = get_status(story.decide(drill, verdict).decide(drill, "ATTESTED"), drill)
        assert (status.record.verdict, status.counts_as_done) == (
            verdict,
            verdict in {"ATTESTED", "PASS"},
        )


def test_gate_deferred_without_a_cluster_is_due_once_there_is_one():
    story = LogBuilder().decide("0.8", "DEFERRED", identity=None)
    assert satisfied_or_reason(story, "0.8") is True
    assert satisfied_or_reason(story.bind(), "0.8") == "due now, because the cluster exists"


def test_gate_deferred_for_servers_that_had_not_joined_is_due_after_the_restore(story):
    status = get_status(story.decide("0.8", "DEFERRED").restore(), "0.8")
    assert not status.counts_as_done
    assert status.invalid_reason == f"does not count: {OLDER}"
    assert get_status(story.decide("0.8"), "0.8").counts_as_done


def test_gates_before_a_restore_stay_done_but_satisfy_no_dependent(story):
    status = get_status(story.decide("C.1").restore(), "C.1")
    assert (status.counts_as_done, status.is_satisfied, status.invalid_reason.split(";")[0]) == (
        True,
        False,
        OLDER,
    )
    assert satisfied_or_reason(story.decide("C.1"), "C.1") is True


@pytest.mark.parametrize("gate", ["F6-3", "F6-3.journal", "F6-1R", "F6-2R", "E.2", "D2.dns", "G.1"])
def test_later_gates_must_pass_after_the_restore(story, gate):
    assert satisfied_or_reason(story.decide(gate).restore(), gate) == f"does not count: {OLDER}"
    assert satisfied_or_reason(story.decide(gate), gate) is True


def test_no_gate_may_depend_on_a_pass_while_the_cluster_is_unidentified(story):
    story.decide("C.1", identity=None)
    assert (
        satisfied_or_reason(story, "C.1")
        == "does not count: its run could not identify the cluster"
    )
    story.decide("C.1").decide("C.2", "FAIL").bind(None, reason="no answer")
    status = StatusEvaluator(story.log, story.log.build_graph()).get_status("C.1")
    assert not status.is_satisfied
    assert "03:04Z could not identify the cluster" in status.invalid_reason
    assert satisfied_or_reason(story, "C.1") is True, "the reports keep the verdict"
    assert satisfied_or_reason(story, "C.2") is None
    assert satisfied_or_reason(story.bind(), "C.1") is True


def test_node_that_no_run_selected_is_still_open(story):
    story.add(LineKind.RUN_START, gates=["C.3[rke-cp01]"], nodes=NODES | {"worker": []})
    statuses = list_gate_statuses(story.decide("C.3[rke-cp01]").log)
    done_by_node = [
        (candidate.node, candidate.counts_as_done)
        for candidate in statuses
        if candidate.gate.id == "C.3"
    ]
    assert done_by_node == [("rke-cp01", True), ("rke-cp02", False), ("rke-cp03", False)]


def test_attestation_applies_to_one_plan_only(applied):
    applied.decide("F0.plan", plan={"sha256": "a" * 64}).decide("F0.apply", "ATTESTED")
    assert (
        satisfied_or_reason(applied.decide("F0.plan", plan={"sha256": "a" * 64}), "F0.apply")
        is True
    )
    assert "checked bbbb" in satisfied_or_reason(
        applied.decide("F0.plan", plan={"sha256": "b" * 64}), "F0.apply"
    )


def test_verdict_about_all_nodes_names_the_unchecked_ones(applied):
    applied.decide("E.6", covered=["rke-cp01", "rke-platform01"])
    (status,) = (
        candidate for candidate in list_gate_statuses(applied.log) if not candidate.counts_as_done
    )
    assert "rke-platform02, rke-platform03 joined later" in status.invalid_reason


def test_decreasing_revisions_indicate_a_restore(applied):
    for revision, is_done in ((500, True), (900, True), (700, False)):
        applied.bind(workers=3, revisions={"rke-cp01": revision})
        assert [get_status(applied, key).counts_as_done for key in ("D2.nodes", "F6-2R")] == [
            is_done,
            True,
        ]
