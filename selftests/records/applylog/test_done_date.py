"""The date on which a cluster first met the Definition of Done."""

from datetime import timedelta

from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state import log_state
from rke2_acceptance.records.applylog.state.done_progress import compute_done_progress
from selftests.records.applylog.log_builder import AT, NODES, OTHER_IDENTITY


def start_next_day(story, nodes=NODES, **fields):
    story.now += timedelta(days=1)
    return story.add(LineKind.RUN_START, nodes=nodes, **fields).bind()


def get_date(story):
    return compute_done_progress(story.log).first_met_at


def test_date_survives_a_failure_a_repeat_and_a_restore_but_not_another_cluster(applied):
    assert get_date(applied) == AT
    assert get_date(start_next_day(applied).decide("B.3", "FAIL")) == AT
    assert get_date(start_next_day(applied).decide("B.3")) == AT
    assert get_date(start_next_day(applied).restore()) == AT
    assert get_date(start_next_day(applied).bind(OTHER_IDENTITY)) is None
    assert get_date(start_next_day(applied)) is None


def test_date_is_that_of_the_run_which_passed_the_last_gate(applied):
    assert get_date(applied.decide("B.3", "FAIL")) is None
    assert get_date(start_next_day(applied).decide("C.1")) is None
    start_next_day(applied).decide("B.3")
    assert get_date(applied) == AT + timedelta(days=2)
    assert start_next_day(applied).log.historical.done_at == AT + timedelta(days=2)


def test_run_that_leaves_an_undo_open_sets_no_date(applied):
    assert get_date(start_next_day(applied.decide("G.9.undo", "FAIL"))) is None


def test_removing_the_last_failing_node_from_the_inventory_sets_the_date(applied):
    applied.decide("C.3[rke-cp03]", "FAIL")
    start_next_day(applied, NODES | {"control-plane": ["rke-cp01", "rke-cp02"]})
    assert get_date(applied) == applied.now


def test_runs_that_cannot_complete_it_cost_no_evaluation(applied, monkeypatch):
    evaluated = []

    def count_evaluation(log):
        evaluated.append(log)
        return compute_done_progress(log)

    monkeypatch.setattr(log_state, "compute_done_progress", count_evaluation)
    for _ in range(10):
        start_next_day(applied.decide("B.1").decide("B.3", "FAIL"))
    applied.decide("B.3")
    for _ in range(10):
        start_next_day(applied).decide("B.3")
    assert applied.log.historical.done_at == AT + timedelta(days=10)
    assert len(evaluated) == 2
