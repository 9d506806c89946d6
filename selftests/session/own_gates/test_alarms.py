"""A user's drill that has started and has not passed keeps its alarm, and blocks other drills."""

from importlib import import_module
from unittest.mock import Mock

import msgspec
import pytest

from rke2_acceptance.cluster.queries.milestones import (
    BEGIN,
    INSPECTED_AFTERWARDS,
    LOCKING,
    RECOVERED,
    RUNNING_TEST,
    SETTLED,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.drills.node_return import NODE_OBJECT, RKE2, NodeState
from rke2_acceptance.drills.step import format_id_for_unit, format_step_unit_name
from rke2_acceptance.drills.units import build_transient_unit_request
from rke2_acceptance.procedures import gates
from rke2_acceptance.procedures.model.declarations import (
    Declarations,
    GateDeclaration,
    PhaseDeclaration,
)
from rke2_acceptance.records.applylog.declarations import DIGEST_FACT, describe_changed_code
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state import drills as logged_drills
from rke2_acceptance.records.applylog.state.drills import find_unfinished_drills
from rke2_acceptance.records.applylog.state.gate_status import list_gate_statuses
from rke2_acceptance.records.standing.drill_advice import list_undo_steps
from rke2_acceptance.session.arguments.invocation import FIXTURES_PACKAGE
from rke2_acceptance.session.commands import maintenance
from rke2_acceptance.session.leftovers import unfinished_drills
from rke2_acceptance.session.outcomes import NotRunError
from selftests.drills.refusals.harness import Hosts, runbook_cluster
from selftests.drills.refusals.test_manager import build_manager
from selftests.records.applylog.log_builder import IDENTITY, NODES, LogBuilder, build_record
from selftests.records.next_step import get_next_step

DECLARATIONS = Declarations(
    (PhaseDeclaration("shop", "The shop", "test_a.py:1"),),
    (GateDeclaration("shop.1", "It fails over.", "test_a.py:2", drill=True),),
)


@pytest.fixture
def story():
    declared = msgspec.to_builtins(DECLARATIONS)
    yield LogBuilder().add(LineKind.RUN_START, nodes=NODES, parts=[], declared=declared).bind()
    gates.use_declarations(Declarations())


def start(story, host=""):
    story.add(LineKind.STEP, gate="shop.1", step=LOCKING, state="sending", host="admin")
    return story.add(LineKind.STEP, gate="shop.1", step=RUNNING_TEST, state="sending", host=host)


def finish(story, verdict, host=""):
    key = f"shop.1[{host}]" if host else "shop.1"
    record = build_record(key, verdict, title="It fails over.")
    story.add(LineKind.GATE, identity=IDENTITY, **record.to_fields())
    state = "done" if verdict == "PASS" else "failed"
    return story.add(LineKind.STEP, gate="shop.1", step=RUNNING_TEST, state=state, host=host)


def list_undos(story):
    return [undo.key for undo in story.log.open_undos]


def get_advice(story):
    log = story.log
    return get_next_step(log)


def is_satisfied(story):
    statuses = list_gate_statuses(story.log)
    return next(status.is_satisfied for status in statuses if status.key == "shop.1")


@pytest.mark.parametrize("verdict", ["FAIL", "UNKNOWN", "DEFERRED", None])
def test_neither_a_healthy_cluster_nor_an_attestation_ends_the_alarm(story, verdict):
    start(story)
    if verdict:
        finish(story, verdict).add(LineKind.RUN_END)
    check = {"gate": "shop.1", "step": INSPECTED_AFTERWARDS, "state": "done", "of": "one"}
    story.add(LineKind.STEP, "later", **check)
    story.decide("shop.1", "ATTESTED")
    story.add(LineKind.LATCH, state="lock released")
    story.add(LineKind.LATCH, state="cleared", whole=False)
    assert list_undos(story) == ["shop.1.undo"]
    story.add(LineKind.LATCH, state="cleared", whole=True)
    assert list_undos(story) == []


def test_only_a_pass_on_the_same_host_ends_the_alarm(story):
    finish(start(story, "agent-1"), "FAIL", "agent-1")
    finish(start(story, "agent-2"), "PASS", "agent-2")
    assert list_undos(story) == ["shop.1.undo[agent-1]"]
    finish(start(story, "agent-1"), "PASS", "agent-1")
    assert list_undos(story) == []


def test_a_repeat_that_has_started_cancels_the_pass_even_after_the_latch_is_cleared(story):
    finish(start(story), "PASS")
    story.add(LineKind.STEP, gate="shop.1", step=LOCKING, state="sending", host="admin")
    assert is_satisfied(story)
    start(story).add(LineKind.LATCH, state="cleared", whole=True)
    assert not is_satisfied(story)
    assert is_satisfied(finish(start(story), "PASS"))


def test_the_advice_clears_the_latch_and_a_dead_lock_and_then_repeats_the_drill(story):
    start(story)
    assert "--clear-latch=" in get_advice(story)
    assert "--release-lock=NAME: run one is dead" in get_advice(story)
    finish(story, "FAIL").add(LineKind.RUN_END)
    assert "--release-lock" not in get_advice(story)
    story.add(LineKind.LATCH, state="cleared", whole=True)
    assert get_advice(story).endswith("--gate=shop.1 --authorize=NAME")


def build_manager_with_log(story):
    manager = build_manager(Hosts(runbook_cluster()))
    manager.run.ledger.read.return_value = story.log
    return manager


@pytest.mark.parametrize("other", [None, "shop.2", "shop.1[agent-2]"])
def test_the_alarm_blocks_every_other_drill_without_a_latch_on_the_host(story, other):
    manager = build_manager_with_log(start(story, "agent-1"))
    manager.require_no_latch("shop.1[agent-1]")
    with pytest.raises(NotRunError, match=r"BLOCKED: the drill shop.1\[agent-1\] has started"):
        manager.require_no_latch(other)


def leave_cordon(story):
    record = build_record("shop.1", "PASS", title="It fails over.")
    start(story).add(LineKind.GATE, identity=IDENTITY, **record.to_fields())
    fields = {"step": RUNNING_TEST, "state": "done", "left_behind": ["agent-1 cordoned"]}
    return story.add(LineKind.STEP, gate="shop.1", **fields)


def test_a_first_half_keeps_its_alarm_until_the_next_drill_of_its_run_raises_one(story):
    (undo,) = leave_cordon(story).log.open_undos
    assert undo.summary.startswith("shop.1 has left agent-1 cordoned")
    story.add(LineKind.STEP, gate="shop.2", step=RUNNING_TEST, state="sending")
    assert list_undos(story) == ["shop.2.undo"]
    assert is_satisfied(story.add(LineKind.LATCH, state="cleared", whole=True))


def test_a_first_half_is_due_again_after_a_person_has_undone_it(story):
    assert is_satisfied(leave_cordon(story))
    assert not is_satisfied(story.add(LineKind.LATCH, state="cleared", whole=True))
    assert list_undos(story) == []


def test_a_first_half_admits_only_the_drills_of_its_own_run(story):
    manager = build_manager_with_log(leave_cordon(story))
    manager.run.ledger.run = "later"
    with pytest.raises(NotRunError, match=r"BLOCKED: the drill shop\.1 has started"):
        manager.require_no_latch("shop.2")
    manager.run.ledger.run = "one"
    manager._locks = Mock(require_no_latch_or_stop=Mock(return_value=frozenset({"latch"})))
    manager.require_no_latch("shop.2")
    manager.locks.require_no_latch_or_stop.assert_called_once_with("shop.1")
    assert not manager.has_seen_latch


def test_a_first_half_counts_as_running_while_its_run_is_alive(story, monkeypatch):
    leave_cordon(story).add(LineKind.STEP, gate="shop.1", step=SETTLED, state="done")
    monkeypatch.setattr(logged_drills, "list_live_runs", lambda _folder: ["one"])
    monkeypatch.setattr(logged_drills, "_read_run_lines", lambda *_: story.lines)
    assert [drill.gate for drill in logged_drills.find_running_drills(None)] == ["shop.1"]


def test_a_failed_undo_of_run_drill_blocks_drills_without_a_latch_on_the_host(story):
    manager = build_manager_with_log(story.decide("shop.1.undo", "FAIL"))
    with pytest.raises(NotRunError, match=r"BLOCKED: the drill shop\.1 has started"):
        manager.require_no_latch("shop.2")


@pytest.fixture
def recover(story, monkeypatch):
    """Return a function that starts a later run on a healthy cluster, and returns that run."""
    monkeypatch.setattr(unfinished_drills, "find_running_drills", Mock(return_value=[]))
    monkeypatch.setattr(unfinished_drills, "may_be_running", Mock(return_value=False))
    inspect_cluster = Mock(return_value=([], []))
    monkeypatch.setattr(unfinished_drills, "inspect_cluster_after_drill", inspect_cluster)
    monkeypatch.setattr(unfinished_drills, "undo_worker_drill", Mock(return_value=[]))

    def start_later_run():
        run = Mock(cluster=runbook_cluster(), notes=[])
        run.ledger.read.return_value = story.log
        unfinished_drills.recover_unfinished_drills(run)
        return run

    return start_later_run


def start_with_run_drill(story, host):
    for step in (LOCKING, BEGIN, "stop the shop"):
        story.add(LineKind.STEP, gate="shop.1", step=step, state="sending", host=host)
    return story


@pytest.mark.parametrize("state", ["alarm", "failed undo", "killed under an older release"])
def test_a_later_run_does_not_declare_the_drill_undone(story, recover, state):
    if state == "alarm":
        start(story)
    else:
        start_with_run_drill(story, runbook_cluster().workers[0].name)
    if state == "failed undo":
        story.decide("shop.1.undo", "FAIL")
    run = recover()
    run.log_step.assert_not_called()
    unfinished_drills.undo_worker_drill.assert_not_called()
    assert run.notes == ["check yourself what shop.1 may have left; its test is at test_a.py:2"]
    assert "--clear-latch=" in get_advice(story)
    with pytest.raises(NotRunError, match=r"BLOCKED: the drill shop\.1 has started"):
        build_manager_with_log(story).require_no_latch("shop.2")


def test_a_killed_drill_on_an_agent_keeps_its_own_undo_timer(story, recover):
    start_with_run_drill(start(story), runbook_cluster().workers[0].name)
    story.add(LineKind.LATCH, state="cleared", whole=True)
    recover().log_step.assert_called_once()
    unfinished_drills.undo_worker_drill.assert_not_called()


def test_a_failed_undo_and_the_alarm_of_its_drill_are_one_problem(story):
    start(story).decide("shop.1.undo", "FAIL")
    assert [undo.verdict for undo in story.log.open_undos] == ["FAIL"]
    with pytest.raises(NotRunError):
        build_manager_with_log(story).require_no_latch("shop.1")


def test_a_drill_is_still_running_after_the_undo_of_its_first_fault(story):
    start(story).add(LineKind.STEP, gate="shop.1", step=RECOVERED, state="done")
    assert not find_unfinished_drills(story.lines)[0].recovered


def test_the_advice_begins_with_a_timer_whose_undo_has_failed(story):
    check = {"gate": "shop.1", "step": INSPECTED_AFTERWARDS, "state": "failed", "of": "one"}
    start(story).add(LineKind.STEP, "later", **check, failed_timers=["the timer's undo failed"])
    log = story.log
    assert list_undo_steps(log.open_undos[0], log, lambda *_: "")[0] == "the timer's undo failed"


def test_a_test_that_is_not_a_drill_gets_no_drill_context():
    run = Mock()
    run.is_in_drill.return_value = False
    with pytest.raises(InconclusiveError, match="only a drill may take"):
        import_module(f"{FIXTURES_PACKAGE}.drills").drill_context.__wrapped__(run)


def test_the_digest_of_a_failure_is_kept_until_the_gate_passes(story):
    story.decide("shop.1", "FAIL", **{DIGEST_FACT: "old"})
    story.decide("shop.1", "UNKNOWN", **{DIGEST_FACT: "new"})
    assert story.log.failed_digests == {"shop.1": "old"}
    assert story.decide("shop.1").log.failed_digests == {}


def test_only_a_known_and_different_digest_is_a_deviation():
    assert "between its FAIL and this PASS" in describe_changed_code("shop.1", "old", "new")
    assert not describe_changed_code("shop.1", "old", "old")
    assert not describe_changed_code("shop.1", None, "new")


def test_every_id_gives_a_valid_unit_name_of_its_own():
    ids = ["C.5", "my_shop.1", "my-shop.1", "a/t.py::test_a", "t.py::test_a($(id) é)", "x" * 300]
    assert format_id_for_unit("F6-3.a") == "F6-3-a"
    names = {format_step_unit_name("20261229T233425Z-71750b", gate, 1) for gate in ids}
    assert len(names) == len(ids)
    for name in names:
        assert name in build_transient_unit_request(runbook_cluster(), "rke-cp01", name).command


@pytest.mark.parametrize(
    ("option", "expected"),
    [
        ("--scenario shop.yaml", "--scenario=shop.yaml"),
        ("--scenario 'my shop.yml'", "'--scenario=my shop.yml'"),
        ("'--scenario=my shop.yaml'", "'--scenario=my shop.yaml'"),
    ],
)
def test_advice_keeps_the_scenario_file_that_simulates_a_users_software(story, option, expected):
    command = f"pytest --lab {option} --scenario=vip-on-two -m gate_shop"
    story.add(LineKind.RUN_START, **story.lines[0].fields, command=command)
    finish(story, "FAIL")
    assert get_advice(story).endswith(f" --lab {expected}")

    story.add(LineKind.RUN_START, "later", command="pytest -m health --lab --scenario=dead.yaml")
    assert get_advice(story).endswith(f" --lab {expected}")

    story.add(LineKind.RUN_START, "blocked", command="pytest -m gate_shop --lab")
    blocked = build_record("shop.1", "BLOCKED", title="It fails over.")
    story.add(LineKind.GATE, "blocked", identity=IDENTITY, **blocked.to_fields())
    assert get_advice(story).endswith(f" --lab {expected}")


@pytest.mark.parametrize("is_own_host", [True, False])
@pytest.mark.parametrize(
    ("parts", "is_reported"),
    [
        ({RKE2: ("stopped",), NODE_OBJECT: ()}, True),
        ({RKE2: (), NODE_OBJECT: ()}, False),
        ({RKE2: ("stopped",)}, False),
    ],
    ids=["stopped", "returned", "deleted"],
)
def test_clearing_the_latch_checks_the_agents_of_the_drill(
    story, monkeypatch, is_own_host, parts, is_reported
):
    agent = runbook_cluster().workers[0]
    if is_own_host:
        start(story, agent.name)
    else:
        start(story).add(LineKind.STEP, gate="shop.1", step="check", awaited={agent.name: [RKE2]})
    monkeypatch.setattr(maintenance.Servers, "states", lambda *_: {agent: NodeState(parts)})
    run = Mock(cluster=runbook_cluster())
    run.ledger.read.return_value = story.log
    assert any(maintenance._check_agents_of_drills(run)) == is_reported
    story.add(LineKind.LATCH, state="cleared", whole=True)
    run.ledger.read.return_value = story.log
    assert not any(maintenance._check_agents_of_drills(run))
