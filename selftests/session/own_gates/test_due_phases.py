"""A built-in gate is due for a team with its own runbook only if that runbook waits for it."""

import msgspec
import pytest

from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.report.console import format_status_lines
from rke2_acceptance.records.report.run_summary import build_run_cards
from rke2_acceptance.records.standing.decision import compute_standing
from selftests.records.applylog.log_builder import AT, IDENTITY, NODES, LogBuilder, build_record
from selftests.session.own_gates.test_declarations import decide, define, start_run

OWN_PHASE = "phase('own', 'Own')\n" + define("'own.1'")


def start(repository, source):
    """Return a log of a cluster that was not brought up with the built-in runbook."""
    repository.write(source)
    declared = msgspec.to_builtins(repository.load())
    builder = LogBuilder().bind()
    return builder.add(LineKind.RUN_START, nodes=NODES, parts=["etcd", "agents"], declared=declared)


def format_status(builder):
    return "\n".join(format_status_lines(builder.log, AT))


def test_only_the_teams_phases_are_due(repository):
    builder = start(repository, OWN_PHASE)
    assert format_status(builder).splitlines()[-2] == "due   phase own: own.1"
    assert format_status(builder).endswith("-m gate_own")
    assert "left out" not in format_status(builder)
    assert builder.log.build_graph().recheck_step.value == "own"

    status = format_status(decide(builder, "own.1"))
    assert "done  phase own\nnothing remains: every gate of your runbook is done; oldest" in status


def test_a_built_in_phase_is_due_if_the_teams_phase_waits_for_it(repository):
    status = format_status(start(repository, OWN_PHASE.replace("'Own'", "'Own', after='c'")))
    assert "due   phase C: C.1" in status
    assert "C.6" in status
    assert "later phase own\n" in status


@pytest.mark.parametrize(
    ("source", "gate_id"),
    [(OWN_PHASE.replace("'own.1'", "'own.1', after='C.2'"), "C.2"), (define("'C.9'"), "C.9")],
)
def test_one_gate_does_not_make_the_rest_of_its_phase_due(repository, source, gate_id):
    status = format_status(start(repository, source))
    assert f"due   phase C: {gate_id}\n" in status
    assert status.endswith(f"--gate={gate_id}")


def test_a_failure_of_a_built_in_gate_that_is_not_due_is_still_shown(repository):
    status = format_status(decide(start(repository, OWN_PHASE), "C.1", "FAIL"))
    assert "repair what C.1 reports" in status


def test_a_run_of_a_built_in_phase_does_not_advise_its_drills(repository):
    log = decide(decide(start(repository, OWN_PHASE), "C.1"), "C.6", "UNAUTHORIZED").log
    (card,) = build_run_cards(list(log.latest_records.values()), log, selected_count=2)
    assert "still due" not in card.headline
    assert "C.6" not in str(card.rows)


def test_a_refused_gate_without_the_marker_is_not_called_a_drill(repository):
    builder = start(repository, OWN_PHASE + define("'own.2'").replace("def test", "def test_2"))
    log = decide(decide(builder, "own.1"), "own.2", "UNAUTHORIZED").log
    (card,) = build_run_cards(list(log.latest_records.values()), log, selected_count=2)
    assert card.headline.startswith("1 test not run.")


def test_no_built_in_phase_is_due_before_the_runbook_has_been_logged():
    builder = LogBuilder().add(LineKind.RUN_START, nodes=NODES, parts=["etcd"], own_gates=True)
    assert "phase C" not in format_status(builder)
    assert format_status(builder).endswith("-m gate_PHASE")


def test_a_later_phase_that_has_mostly_passed_names_what_is_left():
    builder = LogBuilder().bind().add(LineKind.RUN_START, nodes=NODES)
    for number in (1, 2, 3, 4, 5, 6, 7, 8, 10):
        builder.decide(f"G.{number}")
    assert "G (only G.9)" in format_status(builder)


def test_the_built_in_runbook_stays_due_on_a_cluster_that_uses_it(repository):
    repository.write(OWN_PHASE)
    status = format_status(start_run(LogBuilder(), repository.load()))
    assert "due   phase 0" in status
    assert "later phase B, C" in status


@pytest.mark.parametrize(
    ("after", "keys", "named"),
    [
        ("own", {"own.1", "own.2", "work.1"}, {"own.1", "own.2", "work.1"}),
        ("own.1", {"own.1", "work.1"}, {"work.1"}),
    ],
)
def test_a_run_names_a_phase_before_a_drill_only_if_all_of_it_ran(repository, after, keys, named):
    source = f"""{OWN_PHASE}
phase('work', 'Work')
@gate('own.2')
def test_second(): assert True
@pytest.mark.drill
@gate('work.1', after={after!r})
def test_drill(): assert True
"""
    assert start(repository, source).log.build_graph().exclude_repeated_gates(keys) == named


def test_the_teams_runbook_is_not_done_while_a_gate_that_it_needs_is_only_accepted(repository):
    builder = start(repository, OWN_PHASE.replace("'own.1'", "'own.1', after='C.4'"))
    acceptance = {"name": "Ada", "at": "2026-11-30T03:04:05Z", "reason": "ticket 7"}
    failure = build_record("C.4", "FAIL").to_fields()
    builder.add(LineKind.GATE, identity=IDENTITY, accepted=acceptance, **failure)
    status = format_status(decide(builder, "own.1"))
    assert "nothing remains" not in status
    assert "every gate of your runbook is done" not in status
    assert not compute_standing(builder.log).is_complete


def test_a_check_that_waits_for_a_drill_runs_with_it(repository):
    source = (
        OWN_PHASE + "@pytest.mark.drill\n" + define("'own.2'") + define("'own.3', after='own.2'")
    )
    builder = start(repository, source)
    assert format_status(builder).endswith("--gate=own.1")
    assert format_status(decide(builder, "own.1")).endswith("--gate=own.2,own.3 --authorize=NAME")
