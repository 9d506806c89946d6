"""The Definition of Done: what meets a row, and what never does."""

import pytest

from rke2_acceptance.applylog.record import LineKind
from rke2_acceptance.applylog.state import done_progress
from rke2_acceptance.applylog.state.done_progress import CriterionState
from rke2_acceptance.gates import GATES, get_gate, get_transitive_prerequisites
from rke2_acceptance.gates.done_criteria import DONE_CRITERIA
from rke2_acceptance.report.command import main
from rke2_acceptance.report.console import format_done_lines
from rke2_acceptance.report.run_summary import format_done_summary
from selftests.applylog.story import IDENTITY, OTHER, Story, keys, usual

QUORUM, DRIFT = "etcd's quorum is right", "drift is detectable"
NEVER = {
    "DSR shown by packet capture": CriterionState.GAP,
    "rollback proved": CriterionState.DOCUMENTED,
}


def not_met(story):
    return {
        each.criterion.claim: each.state
        for each in done_progress.compute_done_progress(story.log).items
        if each.state != "met"
    }


def opened(story):
    """What keeps it from being complete; their rows are unmet, and no others."""
    found = done_progress.compute_done_progress(story.log)
    assert found.complete is not bool(found.unsatisfied)
    for item in found.items:
        assert (item.state is CriterionState.UNMET) is any(
            e.gate in item.criterion.gates for e in found.unsatisfied
        )
    return {proof.key: proof for proof in found.unsatisfied}


def text(story):
    return "\n".join(format_done_lines(done_progress.compute_done_progress(story.log)))


def test_nothing_is_met_by_an_empty_log_another_cluster_or_an_unidentified_one():
    for story in (Story(), Story().accept().bind(OTHER), Story().accept().bind(None)):
        assert not_met(story) == {row.claim: CriterionState.UNMET for row in DONE_CRITERIA} | NEVER
        assert opened(story)


def test_what_no_gate_can_show_is_never_green(story):
    for gate in (gate for row in DONE_CRITERIA for gate in row.gates):
        story.decide(get_gate(gate).id)
    assert not_met(story) == NEVER
    assert format_done_summary(done_progress.compute_done_progress(story.log)).startswith(
        "16 of 16 rows met, 1 explicit gap"
    )


def test_a_row_is_met_by_all_its_gates_and_shown_with_them(story):
    assert not_met(story.decide("B.5").decide("C.1").decide("F6-1"))[QUORUM] is CriterionState.UNMET
    assert QUORUM not in not_met(story.decide("F6-1R"))
    for part in ("met", "B.5 PASS 2026-11-30 03:04Z", *NEVER.values(), "NOT complete: "):
        assert part in text(story)
    assert "            not decided: W-1, W-2" in text(story)
    assert "  phase D2: not decided: D2.nodes, " in text(story)
    assert not_met(story.bind(OTHER))[QUORUM] is CriterionState.UNMET


def test_a_whole_apply_is_complete_and_says_what_it_does_not_show(applied):
    assert not opened(applied)
    assert not_met(applied) == NEVER | {DRIFT: CriterionState.DEFERRED}
    assert all(claim in text(applied).partition("\ncomplete: ")[2] for claim in (*NEVER, DRIFT))


@pytest.mark.parametrize("verdict", ["FAIL", "UNKNOWN"])
@pytest.mark.parametrize("gate", GATES, ids=lambda gate: gate.id)
def test_a_gate_that_falls_takes_what_stands_on_it_and_no_other(applied, gate, verdict):
    fallen = keys(gate)[-1]
    first, *stale = opened(applied.decide(fallen, verdict)).values()
    assert first.key == fallen
    for proof in stale:
        assert gate.id in get_transitive_prerequisites(proof.gate)
        assert proof.note == f"it needs {fallen}, which is {verdict} now"
    assert f"{fallen} {verdict}" in text(applied).split(f"\nNOT complete: {len(stale) + 1} open")[1]
    assert opened(applied.decide(fallen, "BLOCKED")), "who is not asked says nothing"
    assert not opened(applied.decide(fallen, usual(gate)))


@pytest.mark.parametrize("verdict", ["BLOCKED", "UNAUTHORIZED"])
def test_a_gate_that_was_not_asked_again_is_as_it_was(story, verdict):
    assert "C.6" in opened(story.decide("C.6", verdict))
    assert not opened(story.accept().decide("C.6", verdict))


@pytest.mark.parametrize("verdict", ["ATTESTED", "DEFERRED"])
def test_a_word_in_place_of_a_measurement_meets_nothing(applied, verdict):
    assert list(opened(applied.decide("C.1", verdict))) == ["C.1"]
    assert f"C.1 {verdict} 2026-11-30 03:04Z (does not count: " in text(applied)


@pytest.mark.parametrize("resources", [3, "0: Synced and Healthy are trivial", None])
def test_a_drift_check_is_put_off_only_while_nothing_can_drift(applied, resources):
    for verdict in ("PASS", "FAIL", "PASS"):
        applied.decide("G.6", verdict, application={"resources": resources})
        due = resources == 3 or verdict == "FAIL"
        assert not_met(applied)[DRIFT] is (CriterionState.UNMET if due else CriterionState.DEFERRED)
        assert bool(opened(applied)) is due
    assert not opened(applied.decide("G.9", "DEFERRED")), "nothing is managed any more"


def test_another_restore_opens_what_comes_after_it(applied):
    later = GATES[GATES.index(get_gate("F6-3")) :]
    assert list(opened(applied.restore())) == [key for gate in later for key in keys(gate)]


def test_a_failed_undo_keeps_it_from_being_complete(applied):
    (proof,) = opened(applied.decide("C.5.undo", "FAIL")).values()
    assert str(proof) == "C.5.undo FAIL 2026-11-30 03:04Z"


def test_a_gate_that_holds_on_one_node_only_is_open(story):
    story.add(LineKind.RUN_START, gates=["C.3[rke-cp01]", "C.3[rke-cp02]"]).decide("C.3[rke-cp01]")
    assert [key for key in opened(story) if "C.3" in key] == ["C.3[rke-cp02]"]


def test_the_command_prints_it_unless_the_log_was_touched(tmp_path, ledger, decide, capsys):
    ledger.append(LineKind.IDENTITY, identity=IDENTITY)
    decide("C.1")
    assert main(["dod", f"--reports={tmp_path}"]) == 0
    assert "C.1 PASS" in capsys.readouterr().out
    decide("C.1", "FAIL")
    ledger.path.write_bytes(ledger.path.read_bytes().replace(b'"FAIL"', b'"PASS"'))
    assert main(["dod", f"--reports={tmp_path}"]) == 1
    out, err = capsys.readouterr()
    assert out == ""
    assert f"{ledger.path}:3: its content does not match its hash" in err
