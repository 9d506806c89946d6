"""A step records a pass only on the roll's own cluster, in its turn, and while nothing stops it."""

from dataclasses import dataclass
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.procedures.model.repeatable import RepeatableStep
from rke2_acceptance.procedures.rolls.events import EventType
from rke2_acceptance.session.rolls import steps
from rke2_acceptance.session.rolls.steps import Outcome
from selftests.operations.rolls.test_gate_refusals import build_context
from selftests.operations.rolls.test_skips import CLUSTER
from selftests.procedures.rolls.test_rule_refusals import A1, S1, S2, passed, reserved

IDENTITY = build_context().state.identity


@dataclass
class FakeTask:
    gate: SimpleNamespace
    waits_for: tuple = ()


class Runner(MagicMock):
    """A runner whose gates pass. It keeps the errors of the step's own checks in `errors`."""

    def run_check(self, _gate_id, _title, _claim, check, _node=None):
        try:
            check()
        except (CheckFailedError, InconclusiveError) as error:
            self.errors.append(error)
            return False
        return True

    def report_error(self, _gate_id, _title, error, _node):
        self.errors.append(error)

    def _get_child_mock(self, **keywords):
        return MagicMock(**keywords)


@pytest.fixture(autouse=True)
def identity(monkeypatch):
    """Return the query of the cluster's identity. Its `refresh` is asked after the gates."""
    query = MagicMock(return_value=IDENTITY)
    query.refresh.return_value = IDENTITY
    monkeypatch.setattr(steps, "Identity", lambda *_: SimpleNamespace(cluster_id=query))
    return query


@pytest.fixture
def runner(monkeypatch):
    monkeypatch.setattr(steps, "_summarize", str)
    monkeypatch.setattr(steps, "optional_gates", MagicMock())
    monkeypatch.setattr(RepeatableStep, "expand", MagicMock())
    context = build_context(S1, [], drains=True)
    runner = Runner(roll=context.state, errors=[], accepted={}, is_cancelled=False)
    runner.create_context.return_value = context
    runner.run_gates.return_value = []
    runner.request.format_command = str
    runner.state.store.read_baseline.return_value = {}
    runner.run.cluster = CLUSTER
    runner.run.identity = None
    locks = runner.run.drills.locks
    locks.list_flags.return_value = set()
    locks.describe_latch.return_value = "the latch is set"
    locks.describe_stop_file.return_value = "a STOP file exists"
    locks.read_lock_owner.return_value = {"run": "another"}
    # The first node may go only shortly after `before`, and the test's roll is older.
    for event in passed(S2):
        runner.roll.apply(event)
    return runner


def assert_refused(runner, result, message, error_type=CheckFailedError):
    (error,) = runner.errors
    assert isinstance(error, error_type)
    assert message in str(error)
    assert result.outcome is Outcome.REFUSED
    runner.record.assert_not_called()


def test_a_node_whose_gates_pass_is_reserved(runner):
    assert steps.run_next(runner, S1)
    assert runner.record.call_args.args == (EventType.RESERVED, S1)


def test_a_node_whose_gates_fail_is_not_reserved(runner):
    runner.run_gates.return_value = ["a gate that failed"]
    assert steps.run_next(runner, S1).outcome is Outcome.FAILED
    runner.record.assert_not_called()


def test_a_cancelled_step_records_nothing(runner):
    runner.is_cancelled = True
    assert steps.run_next(runner, S1).outcome is Outcome.CANCELLED
    runner.record.assert_not_called()


def test_a_node_whose_further_gates_fail_is_recorded_as_failed(runner):
    for event in reserved(S1):
        runner.roll.apply(event)
    runner.state.read.return_value = runner.roll
    assert steps.run_node(runner, S1, lambda _: ["a gate that failed"]).outcome is Outcome.FAILED
    assert [call.args for call in runner.record.call_args_list] == [(EventType.NODE_FAILED, S1)]


@pytest.mark.parametrize(
    ("run_step", "message"),
    [
        (lambda runner: steps.run_next(runner, A1), "all servers go first"),
        (lambda runner: steps.run_node(runner, A1), "all servers go first"),
        (steps.run_after, "not every node has passed"),
    ],
    ids=["next", "node", "after"],
)
def test_a_step_that_is_out_of_turn_runs_no_gate(runner, run_step, message):
    assert_refused(runner, run_step(runner), message)
    runner.run_gates.assert_not_called()


FLAGS = [("latch", "the latch is set"), ("STOP", "a STOP file exists"), ("lock", "lock")]


@pytest.mark.parametrize(("flag", "message"), FLAGS)
def test_a_flag_refuses_the_step_before_its_gates(runner, flag, message):
    runner.run.drills.locks.list_flags.return_value = {flag}
    assert_refused(runner, steps.run_next(runner, S1), message)
    runner.run_gates.assert_not_called()


@pytest.mark.parametrize(("flag", "message"), FLAGS)
def test_a_flag_that_appears_during_the_gates_prevents_the_reservation(runner, flag, message):
    runner.run.drills.locks.list_flags.side_effect = [set(), {flag}]
    assert_refused(runner, steps.run_next(runner, S1), message)


def test_a_flag_stops_a_caller_even_if_every_node_has_passed(runner):
    assert steps.report_nothing_left(runner)
    runner.run.drills.locks.list_flags.return_value = {"STOP"}
    assert not steps.report_nothing_left(runner)


def test_the_roll_s_own_lock_does_not_stop_it(runner):
    runner.run.drills.locks.list_flags.return_value = {"lock"}
    runner.run.drills.locks.read_lock_owner.return_value = {"roll": runner.roll.id}
    assert steps.run_next(runner, S1)


def test_custom_checks_that_the_roll_would_not_run_refuse_the_step(runner):
    steps.optional_gates.require_checks_are_used.side_effect = CheckFailedError("they are unused")
    assert_refused(runner, steps.run_next(runner, S1), "they are unused")


def test_no_gate_runs_on_another_cluster(runner, identity):
    identity.return_value = "another"
    assert_refused(runner, steps.run_next(runner, S1), "this is not the cluster")
    runner.run_gates.assert_not_called()


@pytest.mark.parametrize(
    ("answer", "error_type", "message"),
    [
        ("another", CheckFailedError, "this is not the cluster"),
        (None, InconclusiveError, "RKE2 has never run as a server"),
        (InconclusiveError("no answer"), InconclusiveError, "no answer"),
    ],
)
def test_a_cluster_that_was_not_identified_before_the_gates_must_be_afterwards(
    runner, identity, *, answer, error_type, message
):
    identity.side_effect = InconclusiveError("the API is down")
    identity.refresh.side_effect = [answer] * len(CLUSTER.control_planes)
    assert_refused(runner, steps.run_next(runner, S1), message, error_type)
    runner.run_gates.assert_called_once()


@pytest.mark.parametrize("changes", [None, {"id": "another"}, {"is_open": False}])
def test_a_failure_is_not_recorded_in_a_roll_that_has_ended_meanwhile(runner, changes):
    for event in reserved(S1):
        runner.roll.apply(event)
    fields = {"id": runner.roll.id, "is_open": True, "nodes": runner.roll.nodes}
    runner.state.read.return_value = changes and SimpleNamespace(**fields | changes)
    runner.run_gates.return_value = ["a gate that failed"]
    assert steps.run_node(runner, S1).outcome is Outcome.FAILED
    runner.record.assert_not_called()


def test_further_gates_cannot_make_up_for_a_gate_that_failed(runner):
    runner.run_gates.return_value = ["a gate that failed"]
    assert steps.run_node(runner, S1, lambda _: []).outcome is Outcome.FAILED


def test_a_before_that_fails_stops_the_open_roll(runner):
    steps.optional_gates.choose_settings.return_value = {}
    runner.run_gates.return_value = ["a gate that failed"]
    assert steps.run_before(runner, runner.roll).outcome is Outcome.FAILED
    assert runner.record.call_args.args == (EventType.BEFORE_FAILED,)


def test_the_gates_of_next_compare_with_the_stored_baseline(runner):
    runner.state.store.read_baseline.return_value = {"nodes": "as they were"}
    assert steps.run_next(runner, S1)
    assert runner.run_gates.call_args.args[1].baseline == {"nodes": "as they were"}


@pytest.mark.parametrize(("drained", "has_gates"), [([S1], True), ([S2], False), ([], False)])
def test_a_plan_that_drains_the_node_adds_the_gates_of_a_drain(
    monkeypatch, runner, drained, has_gates
):
    runner.roll.drains = False
    monkeypatch.setattr(steps, "run_query", lambda *_: drained)
    assert steps.run_next(runner, S1)
    assert RepeatableStep.expand.call_args.args[0].drains is has_gates


@pytest.mark.parametrize(
    ("is_repair", "expected"), [(False, ["next.outage", "next.quorum"]), (True, ["next.outage"])]
)
def test_only_the_repair_of_an_outage_runs_without_the_gates_that_need_the_api(
    monkeypatch, runner, is_repair, expected
):
    gates = [SimpleNamespace(id=gate_id) for gate_id in ("next.outage", "next.quorum")]
    RepeatableStep.expand.return_value.tasks = [(FakeTask(gate), None) for gate in gates]
    monkeypatch.setattr(steps, "is_outage_repair", lambda _: is_repair)
    assert steps.run_next(runner, S1)
    assert [task.gate.id for task, _ in runner.run_gates.call_args.args[0]] == expected


def test_before_adds_the_gates_of_a_drain_if_a_plan_drains_any_node(monkeypatch, runner):
    steps.optional_gates.choose_settings.return_value = {}
    runner.roll.drains = False
    monkeypatch.setattr(steps, "run_query", lambda *_: [A1])
    assert steps.run_before(runner, runner.roll)
    assert RepeatableStep.expand.call_args.args[0].drains
