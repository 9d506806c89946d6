"""Which records count for a cluster, and what is held of a long log."""

import pytest

from rke2_acceptance.applylog.counting import history
from rke2_acceptance.applylog.counting.excerpt import Excerpt
from rke2_acceptance.applylog.counting.log import Log
from rke2_acceptance.applylog.counting.standing import standings
from rke2_acceptance.applylog.counting.unfinished import unfinished
from rke2_acceptance.applylog.record import Kind, Line
from rke2_acceptance.asking.milestones import LOCKING, RECOVERED
from rke2_acceptance.gates import Phase, of_phase
from rke2_acceptance.inventory.verdicts import Verdict
from selftests.applylog.story import IDENTITY, NODES, OTHER, Story, keys


def verdicts(story, identity=IDENTITY):
    return {key: record.verdict for key, record in story.log.now.latest(identity).items()}


@pytest.mark.parametrize("verdict", Verdict)
def test_only_a_gate_that_ran_supersedes_and_has_a_record(story, verdict):
    story.decide("C.1").decide("C.1", verdict).decide("C.2", verdict)
    silent = verdict in {"BLOCKED", "UNAUTHORIZED"}
    assert verdicts(story) == ({"C.1": "PASS"} if silent else {"C.1": verdict, "C.2": verdict})


def test_records_are_kept_per_node(story):
    story.decide("C.3[rke-cp01]").decide("C.3[rke-cp02]", "FAIL")
    assert verdicts(story) == {"C.3[rke-cp01]": "PASS", "C.3[rke-cp02]": "FAIL"}


def test_records_of_no_cluster_count_and_the_first_identity_binds_them():
    story = Story().decide("0.4", identity=None)
    assert verdicts(story, None) == verdicts(story.bind()) == {"0.4": "PASS"}
    assert (verdicts(story, OTHER), story.log.now.bound) == ({}, IDENTITY)


def test_nothing_counts_for_a_cluster_that_cannot_be_identified(story):
    assert (verdicts(story.decide("B.1"), None), verdicts(story)) == ({}, {"B.1": "PASS"})


def test_another_identity_voids_for_good(story):
    story.decide("B.1", applied=["rke-cp01"]).bind(OTHER).decide("B.2", identity=OTHER)
    assert verdicts(story, OTHER) == {"B.2": "PASS"}
    assert (set(story.log.now.void), story.log.now.applied) == ({"B.1"}, set())
    assert verdicts(story.bind()) == {}


def test_only_the_restore_drill_changes_identity_without_voiding(story):
    assert verdicts(story.decide("B.1").bind(OTHER, drill="F6-3"), OTHER) == {"B.1": "PASS"}


def test_the_reset_of_a_restore_voids_and_no_other_step(story):
    assert verdicts(story.decide("C.1").restore()) == {}
    story.decide("F6-3").add(Kind.STEP, gate="C.6", step="stop rke2-server", state="sending")
    assert verdicts(story) == {"F6-3": "PASS"}


@pytest.mark.parametrize("identity", [IDENTITY, None])
def test_a_latch_that_was_set_voids_its_own_gate(story, identity):
    story.decide("G.3").decide("G.4").add(Kind.LATCH, gate="G.4", identity=OTHER, voids=True)
    both = verdicts(story.add(Kind.LATCH, gate="G.4", state="released", identity=IDENTITY))
    story.add(Kind.LATCH, gate="G.4", identity=identity, voids=True)
    assert verdicts(story) == {"G.3": "PASS"}
    assert verdicts(story.decide("G.4")) == both == {"G.3": "PASS", "G.4": "PASS"}


def test_what_was_decided_without_identity_can_only_make_things_worse(story):
    story.decide("B.1").decide("B.2").decide("B.1", "UNKNOWN", identity=None)
    story.decide("B.2", identity=None).decide("B.3", identity=None)
    assert verdicts(story) == {"B.1": "UNKNOWN", "B.2": "PASS"}


def test_a_line_of_another_cluster_or_of_no_gate_says_nothing(story):
    assert verdicts(story.decide("B.1", identity=OTHER)) == {}
    assert verdicts(Story().add(Kind.GATE, verdict="PASS")) == {}


def test_applied_control_planes_never_shrink(story):
    story.decide("B.5", applied=["cp01", "cp02"]).decide("B.5", "FAIL", applied=["cp01"])
    assert story.decide("B.6", applied="cp03").log.now.applied == {"cp01", "cp02"}


def test_a_run_without_an_end_is_unfinished(story):
    story.add(Kind.RUN_START).add(Kind.RUN_START, "two").add(Kind.STEP).add(Kind.RUN_END, "two")
    assert [run.id for run in history.runs(story.lines)] == ["one", "two"]
    assert [run.id for run in history.unfinished(story.lines)] == ["one"]


@pytest.mark.parametrize("phase", [Phase.B, Phase.C])
def test_a_phase_has_passed_when_each_gate_holds_on_each_node(story, phase):
    for gate in of_phase(phase):
        for key in keys(gate):
            records = story.decide(key).log.now.records
    assert history.passed(phase, records, NODES)
    assert not history.passed(Phase.C, records, {})
    assert not history.passed(Phase.W, records, NODES)
    for lacking in records:
        assert not history.passed(phase, {k: v for k, v in records.items() if k != lacking}, NODES)


def test_only_what_is_new_is_read(ledger, decide, monkeypatch):
    decide("B.1")
    ledger.read()
    decide("B.2")
    decode, read = Line.decode, []
    monkeypatch.setattr(Line, "decode", lambda raw: read.append(raw) or decode(raw))
    assert list(ledger.read().said) == list(ledger.read().said) == ["B.1", "B.2"]
    assert len(read) == 1


def test_old_runs_are_let_go_but_for_what_they_left_open(applied):
    for run in ("killed", *map(str, range(500))):
        applied.add(Kind.RUN_START, run, nodes=NODES)
        for step in (LOCKING, "stop"):
            for state in ("sending", "done"):
                applied.add(Kind.STEP, run, gate="C.6", step=step, state=state)
        if run != "killed":
            applied.add(Kind.STEP, run, gate="C.6", step=RECOVERED, state="done")
            applied.add(Kind.RUN_END, run)
    short, whole = Log(Excerpt(most=50)), Log(Excerpt(most=None))
    for line in applied.lines:
        short.take(line)
        whole.take(line)
    assert len(short.lines) < 200 < len(whole.lines) / 10
    assert standings(short) == standings(whole)
    assert unfinished(short.lines) == unfinished(whole.lines) != []
    assert [each.run for each in short.undos] == ["killed"]
