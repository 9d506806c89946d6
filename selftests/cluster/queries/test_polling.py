"""Tests of `poll_until` with a fake clock that advances only during sleeps and samples."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import chain, repeat
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.deadline import Deadline
from rke2_acceptance.cluster.queries.polling import poll_until
from rke2_acceptance.common.findings.verdicts import InconclusiveError


@dataclass
class Time:
    """A fake clock that advances only through `sleep` and through slow observations."""

    now: float = 1000.0
    slept: list[float] = field(default_factory=list)

    def clock(self):
        return self.now

    def sleep(self, seconds):
        assert seconds >= 0
        self.slept.append(seconds)
        self.now += seconds


@dataclass
class Observation:
    """A callable that returns its results in order, and raises those that are exceptions."""

    time: Time
    results: Iterator[Any]
    duration: float = 0.0
    start_times: list[float] = field(default_factory=list)

    def __call__(self):
        self.start_times.append(self.time.now)
        self.time.now += self.duration
        result = next(self.results)
        if isinstance(result, BaseException):
            raise result
        return result


@pytest.fixture
def time():
    return Time()


@pytest.fixture
def observe(time):
    def observe_(*results, duration=0.0):
        return Observation(time, chain(results, repeat(results[-1])), duration)

    return observe_


def wait(time, observation, **changes):
    settings = {"within": 10, "every": 3, "description": "the VIP is on cp02", **changes}
    return poll_until(
        observation, lambda value: value == "cp02", clock=time.clock, sleep=time.sleep, **settings
    )


class TestDeadline:
    def test_it_counts_down_and_stops_at_zero(self, time):
        deadline = Deadline(5, time.clock)
        assert (deadline.elapsed, deadline.remaining, deadline.expired) == (0, 5, False)
        time.now += 4
        assert (deadline.elapsed, deadline.remaining, deadline.expired) == (4, 1, False)
        time.now += 4
        assert (deadline.elapsed, deadline.remaining, deadline.expired) == (8, 0, True)

    @pytest.mark.parametrize("limit", [-1, float("nan"), float("inf")])
    def test_an_invalid_limit_is_rejected(self, limit):
        with pytest.raises(ValueError, match="a limit must be finite and not negative"):
            poll_until(bool, bool, within=limit, every=1, description="it is ready")

    def test_the_default_clock_is_monotonic(self):
        deadline = Deadline(3600)
        assert 3599 < deadline.remaining <= 3600


class TestPollUntil:
    def test_the_first_sample_is_immediate(self, time, observe):
        assert wait(time, observe("cp02")) == "cp02"
        assert time.slept == []

    def test_it_samples_at_every_interval_and_at_the_timeout(self, time, observe):
        observation = observe("cp01")
        with pytest.raises(AssertionError):
            wait(time, observation)
        assert observation.start_times == [1000, 1003, 1006, 1009, 1010]

    def test_success_at_the_timeout_counts(self, time, observe):
        assert wait(time, observe(*["cp01"] * 4, "cp02")) == "cp02"

    def test_it_fails_if_the_last_sample_fails(self, time, observe):
        observation = observe(InconclusiveError("rke-cp02: no link"), "cp01")
        with pytest.raises(AssertionError) as caught:
            wait(time, observation)
        assert str(caught.value) == ("cp01; 10 s, 5 attempts, waiting until the VIP is on cp02")

    def test_it_is_inconclusive_if_the_last_sample_is(self, time, observe):
        gone = InconclusiveError("rke-cp02: no link")
        with pytest.raises(InconclusiveError) as caught:
            wait(time, observe("cp01", gone))
        assert str(caught.value) == (
            "rke-cp02: no link; 10 s, 5 attempts, waiting until the VIP is on cp02"
        )

    def test_a_zero_timeout_takes_one_sample(self, time, observe):
        with pytest.raises(InconclusiveError, match=r"^no link; 0 s, 1 attempt, waiting"):
            wait(time, observe(InconclusiveError("no link")), within=0)

    def test_only_named_errors_are_retried(self, time, observe):
        with pytest.raises(KeyError, match="members"):
            wait(time, observe(KeyError("members"), "cp02"))
        assert wait(time, observe(KeyError("members"), "cp02"), retry=(KeyError,)) == "cp02"
        with pytest.raises(InconclusiveError, match=r"^not retried$"):
            wait(time, observe(InconclusiveError("not retried"), "cp02"), retry=(KeyError,))

    def test_a_retried_error_in_the_last_sample_is_inconclusive(self, time, observe):
        with pytest.raises(InconclusiveError, match=r"ConnectionResetError\(.gone"):
            wait(time, observe(ConnectionResetError("gone")), retry=(ConnectionError,))

    def test_an_inconclusive_predicate_is_retried(self, time, observe):
        def until(value):
            if value < 2:
                raise InconclusiveError("cut output")
            return True

        observation = observe(0, 1, 2)
        assert (
            poll_until(
                observation,
                until,
                within=9,
                every=1,
                description="decided",
                clock=time.clock,
                sleep=time.sleep,
            )
            == 2
        )

    @pytest.mark.parametrize("stop", [KeyboardInterrupt(), SystemExit(2)])
    def test_an_interrupt_passes_through(self, stop, time, observe):
        with pytest.raises(type(stop)):
            wait(time, observe("cp01", stop), retry=(Exception,))

    def test_an_interrupt_during_a_pause_passes_through(self, time, observe):
        def sleep(_seconds):
            raise KeyboardInterrupt

        with pytest.raises(KeyboardInterrupt):
            poll_until(
                observe(""), bool, within=1, every=1, description="x", clock=time.clock, sleep=sleep
            )

    def test_progress_is_reported_before_each_pause(self, time, observe):
        progress = []
        wait(time, observe("cp01", "cp01", "cp02"), on_wait=lambda *line: progress.append(line))
        assert progress == [("the VIP is on cp02", 0, 10), ("the VIP is on cp02", 3, 10)]

    @pytest.mark.parametrize("every", [0, -1, float("nan"), float("inf")])
    def test_an_invalid_interval_is_rejected(self, every, time, observe):
        with pytest.raises(ValueError, match="a polling interval must be finite and positive"):
            wait(time, observe("cp02"), every=every)

    def test_a_hostile_value_stays_harmless_and_short(self, time, observe):
        with pytest.raises(AssertionError) as caught:
            wait(time, observe("\x1b[2J" + "x" * 10**6), within=0)
        assert str(caught.value).isprintable()
        assert len(str(caught.value)) < 1000

    @given(
        within=st.floats(0, 1000),
        every=st.floats(0.01, 1000),
        duration=st.floats(0, 50),
    )
    def test_no_sample_starts_after_the_timeout(self, within, every, duration):
        every = max(every, within / 100)
        time = Time(now=0.0)
        observation = Observation(time, repeat("cp01"), duration)
        with pytest.raises(AssertionError):
            wait(time, observation, within=within, every=every)
        assert observation.start_times[0] == 0
        assert observation.start_times[-1] <= within + 1e-6
        assert all(pause <= every for pause in time.slept)
