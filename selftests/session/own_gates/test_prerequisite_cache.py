"""A run reuses what it knows about prerequisites, but only while no log line could change it."""

from dataclasses import replace

import pytest

from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state.gate_status import StatusEvaluator
from rke2_acceptance.session.order.prerequisite_cache import PrerequisiteCache
from selftests.records.applylog.log_builder import LogBuilder
from selftests.session.own_gates.test_declarations import decide, define, evaluate, start_run

RUNBOOK = "phase('one', 'One'); phase('two', 'Two', after='one')\n" + define("'one.1'", "'two.1'")


@pytest.fixture
def builder(repository):
    repository.write(RUNBOOK)
    return decide(start_run(LogBuilder().bind(), repository.load()), "one.1")


def fill_cache(builder):
    last = builder.log.lines[-1]
    return PrerequisiteCache(last.seq, {"one.1"}, satisfied_keys={"one.1"}), last.run


def test_the_verdict_of_a_later_gate_keeps_the_cache(builder):
    cache, run_id = fill_cache(builder)
    decide(builder, "two.1", "FAIL")
    assert cache.refresh(builder.log, run_id).satisfied_keys == {"one.1"}


CHANGES = {
    "a prerequisite fails": lambda builder: decide(builder, "one.1", "FAIL"),
    "a prerequisite starts again": lambda builder: builder.add(
        LineKind.STEP, gate="one.1", step="run", state="sending"
    ),
    "a built-in gate fails": lambda builder: decide(builder, "C.1", "FAIL"),
    "the cluster is not identified": lambda builder: builder.add(LineKind.IDENTITY, identity=None),
    "etcd is restored": lambda builder: builder.restore(),
}


@pytest.mark.parametrize("change", CHANGES)
def test_a_line_that_could_change_a_conclusion_empties_the_cache(builder, change):
    cache, run_id = fill_cache(builder)
    CHANGES[change](builder)
    decide(builder, "two.1")
    assert replace(cache.refresh(builder.log, run_id), last_seq=0) == PrerequisiteCache()


def test_a_line_of_another_run_empties_the_cache(builder):
    cache, _ = fill_cache(builder)
    decide(builder, "two.1")
    assert not cache.refresh(builder.log, "another run").satisfied_keys


def test_each_prerequisite_is_evaluated_once(builder, monkeypatch):
    evaluated = []
    get_status = StatusEvaluator.get_status
    monkeypatch.setattr(
        StatusEvaluator, "get_status", lambda *args: evaluated.append(args[1]) or get_status(*args)
    )
    gate = builder.log.build_graph().get_gate("two.1")
    open_statuses = {}
    for _ in range(3):
        assert not evaluate(builder).list_open_declared_prerequisites(gate, open_statuses)
    assert evaluated == ["one.1"]
