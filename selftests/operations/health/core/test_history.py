"""Counters, samples, trends and open findings across runs."""

import io
import pickle
from datetime import timedelta

import pytest

from rke2_acceptance.cluster.queries.context import Measurement
from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.records.applylog.health.results import get_findings
from rke2_acceptance.records.applylog.state import checkpoint
from selftests.operations.health.core.runs import Runs
from selftests.records.applylog.log_builder import AT, IDENTITY, OTHER_IDENTITY

FULL = Finding("/ is 100 % full", code="H11.disk", where="rke-cp01")


def growth(runs, hours, value, name="restarts", *, check="H13", started=None, **options):
    measured = []
    started = None if started is None else AT + timedelta(hours=started)

    def body(ctx):
        measured.append(ctx.measure_growth(name, value, started=started))

    runs.check(check, body, hours=hours, **options)
    return measured[0]


@pytest.mark.parametrize(
    ("readings", "expected"),
    [
        pytest.param([(0, 60)], 0, id="the first reading is the base"),
        pytest.param([(0, 5), (24, 7), (47.92, 9)], 2, id="a daily run is five minutes early"),
        pytest.param([(0, 5), (24.08, 8)], 3, id="a daily run is five minutes late"),
        pytest.param([(0, 0), (12, 1), (24, 2), (35.92, 3)], 2, id="twice a day and early"),
        pytest.param([(0, 5), (1, 8), (1.1, 8), (24, 8)], 3, id="an increase stays for a day"),
        pytest.param([(0, 5), (1, 8), (25, 8)], 0, id="and is then forgotten"),
        pytest.param([(0, 5), (24, 8), (24.01, 8)], 3, id="a second run does not clear it"),
        pytest.param([(0, 0), (240, 20)], 2, id="a day's share of a long gap"),
        pytest.param([(0, 50), (1, 4)], 4, id="a counter that was reset"),
        pytest.param([(5, 1), (4, 4)], 3, id="a clock that was set back"),
    ],
)
def test_growth_in_the_last_day(readings, expected):
    runs = Runs()
    assert [growth(runs, *reading) for reading in readings][-1] == expected


def test_the_restarts_of_a_young_pod_are_not_diluted_by_a_long_gap():
    runs = Runs()
    growth(runs, 0, 0, "container:*")
    assert growth(runs, 240, 9, "container:web", started=238) == 9
    assert growth(runs, 241, 9, "container:web", started=238) == 9


def test_a_first_reading_counts_only_if_the_counter_started_within_a_day():
    assert growth(Runs(), 0, 9, started=-2) == 9
    assert growth(Runs(), 0, 9, started=-48) == 0


def test_a_wildcard_covers_only_its_own_group():
    runs = Runs()
    growth(runs, 0, 0, "*")
    assert growth(runs, 1, 60, "container:web") == 0


def test_a_drill_excuses_one_election_but_no_restart_of_a_unit():
    runs = Runs()
    for check in ("H9", "H13"):
        growth(runs, 0, 0, check=check)
    runs.log.health.drills += 1
    assert [growth(runs, 1, 3, check=check) for check in ("H9", "H13")] == [2, 3]


def test_another_cluster_has_its_own_counters():
    runs = Runs()
    growth(runs, 0, 0)
    assert growth(runs, 1, 60, identity=OTHER_IDENTITY) == 0


def test_the_baseline_is_about_a_day_old_and_the_history_is_bounded():
    runs, baselines = Runs(), []

    def body(ctx):
        baselines.append(ctx.exchange_sample("fsync", [len(baselines)]))
        ctx.record(Measurement("size", len(baselines), trend=True))

    for quarter in range(4 * 72):
        runs.check("H9", body, hours=quarter / 4)
    assert baselines[0] is None
    assert abs(baselines[-1].values[0] - (4 * 72 - 1 - 4 * 24)) <= 2
    history = runs.log.health.get(IDENTITY, "H9")
    assert len(history.samples["fsync"]) <= 26
    assert len(history.trends["size "].points) == 24 + 3
    stored = pickle.dumps(runs.log.health)
    assert checkpoint._DataUnpickler(io.BytesIO(stored)).load() == runs.log.health


def test_a_finding_keeps_its_start_until_its_check_runs_completely_without_it():
    runs = Runs()
    (first,) = get_findings(runs.find(FULL))
    runs.find(
        Finding("unreachable", code="H11.unknown", where="rke-cp01", level=Level.UNKNOWN), hours=1
    )
    worse = FULL.copy_with(observed="/ is 101 % full")
    assert get_findings(runs.find(worse, hours=2))[0].since == first.since
    runs.check("H11", lambda _: (), hours=3)
    assert get_findings(runs.find(FULL, hours=4))[0].since > first.since


def test_a_state_lasts_while_every_run_observes_it():
    runs, durations = Runs(), []

    def observe(ctx):
        durations.append(ctx.measure_duration("pending").total_seconds() / 3600)

    for hours, body in enumerate([observe, observe, observe, lambda _: (), observe]):
        runs.check("H17", body, hours=hours)
    assert durations == [0, 1, 2, 0]
