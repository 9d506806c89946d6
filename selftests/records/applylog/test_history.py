"""Which records are valid for a cluster, and which lines of a long log stay in memory."""

import pytest

from rke2_acceptance.cluster.queries.milestones import LOCKING, RECOVERED
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.gates import Phase, list_phase_gates, select_procedure
from rke2_acceptance.records.applylog.record import LineKind, LogLine
from rke2_acceptance.records.applylog.state import history
from rke2_acceptance.records.applylog.state.acceptances import find_applied_plan
from rke2_acceptance.records.applylog.state.drills import find_unfinished_drills
from rke2_acceptance.records.applylog.state.gate_status import list_gate_statuses
from rke2_acceptance.records.applylog.state.log_state import LogExcerpt, LogState
from rke2_acceptance.session.order.earlier_runs import list_gate_history
from selftests.records.applylog.log_builder import (
    IDENTITY,
    NODES,
    OTHER_IDENTITY,
    LogBuilder,
    list_record_keys,
)


def verdicts(story, identity=IDENTITY):
    return {key: record.verdict for key, record in story.log.current.get_records(identity).items()}


@pytest.mark.parametrize("verdict", sorted(set(Verdict) - {Verdict.ACCEPTED}))
def test_only_a_gate_that_ran_supersedes_and_has_a_record(story, verdict):
    story.decide("C.1").decide("C.1", verdict).decide("C.2", verdict)
    did_not_run = verdict in {"BLOCKED", "UNAUTHORIZED"}
    assert verdicts(story) == ({"C.1": "PASS"} if did_not_run else {"C.1": verdict, "C.2": verdict})


def test_records_are_kept_per_node(story):
    story.decide("C.3[rke-cp01]").decide("C.3[rke-cp02]", "FAIL")
    assert verdicts(story) == {"C.3[rke-cp01]": "PASS", "C.3[rke-cp02]": "FAIL"}


def test_records_without_a_cluster_are_bound_to_the_first_identity():
    story = LogBuilder().decide("0.4", identity=None)
    assert verdicts(story, None) == verdicts(story.bind()) == {"0.4": "PASS"}
    assert (verdicts(story, OTHER_IDENTITY), story.log.current.identity) == ({}, IDENTITY)


def test_nothing_counts_for_a_cluster_that_cannot_be_identified(story):
    assert (verdicts(story.decide("B.1"), None), verdicts(story)) == ({}, {"B.1": "PASS"})


def test_another_identity_invalidates_records_permanently(story):
    story.decide("B.1", applied=["rke-cp01"]).bind(OTHER_IDENTITY).decide(
        "B.2", identity=OTHER_IDENTITY
    )
    assert verdicts(story, OTHER_IDENTITY) == {"B.2": "PASS"}
    assert (set(story.log.current.invalidated), story.log.current.applied_servers) == (
        {"B.1"},
        set(),
    )
    assert verdicts(story.bind()) == {}


def test_only_the_restore_drill_may_change_the_identity(story):
    assert verdicts(story.decide("B.1").bind(OTHER_IDENTITY, drill="F6-3"), OTHER_IDENTITY) == {
        "B.1": "PASS"
    }


def test_only_the_reset_step_invalidates_records(story):
    assert verdicts(story.decide("C.1").restore()) == {}
    story.decide("F6-3").add(LineKind.STEP, gate="C.6", step="stop rke2-server", state="sending")
    assert verdicts(story) == {"F6-3": "PASS"}


@pytest.mark.parametrize("identity", [IDENTITY, None])
def test_latch_invalidates_its_own_gate(story, identity):
    story.decide("G.3").decide("G.4").add(
        LineKind.LATCH, gate="G.4", identity=OTHER_IDENTITY, voids=True
    )
    both = verdicts(story.add(LineKind.LATCH, gate="G.4", state="released", identity=IDENTITY))
    story.add(LineKind.LATCH, gate="G.4", identity=identity, voids=True)
    assert verdicts(story) == {"G.3": "PASS"}
    assert verdicts(story.decide("G.4")) == both == {"G.3": "PASS", "G.4": "PASS"}


def test_unidentified_record_can_fail_a_gate_but_not_pass_it(story):
    story.decide("B.1").decide("B.2").decide("B.1", "UNKNOWN", identity=None)
    story.decide("B.2", identity=None).decide("B.3", identity=None)
    assert verdicts(story) == {"B.1": "UNKNOWN", "B.2": "PASS"}


def test_line_of_another_cluster_or_without_a_gate_is_ignored(story):
    assert verdicts(story.decide("B.1", identity=OTHER_IDENTITY)) == {}
    assert verdicts(LogBuilder().add(LineKind.GATE, verdict="PASS")) == {}


def test_applied_control_planes_never_shrink(story):
    story.decide("B.5", applied=["cp01", "cp02"]).decide("B.5", "FAIL", applied=["cp01"])
    assert story.decide("B.6", applied="cp03").log.current.applied_servers == {"cp01", "cp02"}


def test_a_run_without_an_end_is_unfinished(story):
    story.add(LineKind.RUN_START).add(LineKind.RUN_START, "two").add(LineKind.STEP).add(
        LineKind.RUN_END, "two"
    )
    assert [run.id for run in history.group_by_run(story.lines)] == ["one", "two"]
    assert [run.id for run in history.list_unfinished_runs(story.lines)] == ["one"]


@pytest.mark.parametrize("phase", [Phase.B, Phase.C])
def test_phase_passes_when_every_gate_passes_on_every_node(story, phase):
    for gate in list_phase_gates(phase):
        for key in list_record_keys(gate):
            records = story.decide(key).log.current.records
    graph = select_procedure().expand(NODES)
    assert history.is_phase_satisfied(phase, records, graph)
    assert not history.is_phase_satisfied(Phase.C, records, select_procedure().expand({}))
    assert not history.is_phase_satisfied(Phase.W, records, graph)
    for missing in records:
        assert not history.is_phase_satisfied(
            phase, {k: v for k, v in records.items() if k != missing}, graph
        )


def test_only_new_lines_are_read(ledger, decide, monkeypatch):
    decide("B.1")
    ledger.read()
    decide("B.2")
    decode, read = LogLine.decode, []
    monkeypatch.setattr(LogLine, "decode", lambda raw: read.append(raw) or decode(raw))
    assert (
        list(ledger.read().latest_records) == list(ledger.read().latest_records) == ["B.1", "B.2"]
    )
    assert len(read) == 1


@pytest.mark.thorough
def test_old_runs_are_dropped_except_for_open_drills(applied):
    for run in ("killed", *map(str, range(500))):
        applied.add(LineKind.RUN_START, run, nodes=NODES)
        for step in (LOCKING, "stop"):
            for state in ("sending", "done"):
                applied.add(LineKind.STEP, run, gate="C.6", step=step, state=state)
        if run != "killed":
            applied.add(LineKind.STEP, run, gate="C.6", step=RECOVERED, state="done")
            applied.add(LineKind.RUN_END, run)
    short, full = (
        LogState(LogExcerpt(max_recent_lines=50)),
        LogState(LogExcerpt(max_recent_lines=None)),
    )
    for line in applied.lines:
        short.add_line(line)
        full.add_line(line)
    assert len(short.lines) < 200 < len(full.lines) / 10
    assert list_gate_statuses(short) == list_gate_statuses(full)
    assert find_unfinished_drills(short.lines) == find_unfinished_drills(full.lines) != []
    assert [undo.run for undo in short.open_undos] == ["killed"]


def read_as_long_log(story):
    """Return the state of the log once its lines are no longer recent."""
    log = LogState(LogExcerpt(max_recent_lines=1))
    for line in story.add(LineKind.RUN_END).lines:
        log.add_line(line)
    return log


def test_a_long_log_remembers_which_plan_was_applied(story):
    story.decide("F0.plan", plan={"sha256": "applied"})
    story.decide("F0.apply", "ATTESTED")
    story.decide("F0.plan", plan={"sha256": "later"})
    plan = find_applied_plan(read_as_long_log(story), "F0.plan", "F0.apply", IDENTITY)
    assert plan == {"sha256": "applied", "destroys_nothing": True}


@pytest.mark.parametrize("gate_id", ["F1.a", "F1.b", "F1.nat", "F1.f"])
def test_a_long_log_remembers_a_pass_from_before_routing_was_enabled(story, gate_id):
    story.decide(gate_id, flipped=False)
    story.decide(gate_id, flipped=True)
    facts = list_gate_history(read_as_long_log(story).lines, gate_id, IDENTITY)
    assert facts == [{"flipped": False}, {"flipped": True}]
