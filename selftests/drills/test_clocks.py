"""A pause of the workstation is time without samples, and does not shorten an undo."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from rke2_acceptance.drills import clocks
from rke2_acceptance.drills.availability.sampler import Sampler, SamplingSchedule
from selftests.drills.refusals.harness import Hosts
from selftests.drills.test_sampler import fake_probes


@pytest.fixture
def now(monkeypatch):
    now = SimpleNamespace(monotonic=0.0, wall=1000.0)
    fake_time = SimpleNamespace(monotonic=lambda: now.monotonic, time=lambda: now.wall)
    monkeypatch.setattr(clocks, "time", fake_time)
    return now


def test_a_wall_clock_that_is_set_back_neither_counts_nor_hides_a_later_sleep(now):
    clock = clocks.ClockIncludingSleep()
    assert clock() == 0
    now.wall -= 500
    assert clock() == 0
    now.wall += 21
    now.monotonic += 1
    assert clock() == 21


def test_sleep_is_blind_time_even_if_sampling_stops_before_the_sampler_wakes(now):
    sampler = Sampler(
        fake_probes(),
        SamplingSchedule(interval=1.0, timeout=1.0),
        sink=Mock(),
        on_change=Mock(),
        pause=lambda stopping, _seconds: stopping.wait(),
    )
    sampler.start()
    now.wall += 20
    assert sampler.stop().longest_blind == 20


@pytest.mark.parametrize("monotonic_seconds", [0, 3600], ids=["sleep", "suspended process"])
def test_a_pause_does_not_use_up_the_time_of_an_undo(now, monotonic_seconds):
    context = Hosts().build_context()
    results = [("not yet",), ("not yet",), ()]

    def check_after_pause():
        now.wall += 3600
        now.monotonic += monotonic_seconds
        return results.pop(0)

    with context.recovering(60):
        context.wait_until_passes(check_after_pause, "it is back", within=10)
        assert context.remaining_recovery_time > 50
