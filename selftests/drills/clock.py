"""Clocks that a test controls, and a sampler that is driven by one."""

import threading
import time

from rke2_acceptance.drills.availability.sampler import Sampler
from rke2_acceptance.drills.availability.samples import SampleTarget

ALL = tuple(SampleTarget)
TIMEOUT_SECONDS = 20.0


def wait_until(condition):
    """Poll until the condition is true, and fail if that takes too long."""
    end = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < end
        time.sleep(0.002)


class ManualClock:
    """A clock that advances only when `go_to` is called."""

    def __init__(self):
        self._now = 0.0
        self._moved = threading.Condition()

    def __call__(self):
        return self._now

    def go_to(self, seconds):
        with self._moved:
            self._now = seconds
            self._moved.notify_all()

    def pause(self, stop, seconds):
        until = self._now + seconds - 1e-9
        with self._moved:
            while self._now < until and not stop.is_set():
                # Setting `stop` does not notify this condition, so poll.
                self._moved.wait(0.01)


class PatientClock:
    """A clock that advances only while the sampler waits, so load cannot cause missed slots."""

    def __init__(self):
        self._now = 0.0

    def __call__(self):
        return self._now

    def pause(self, stop, seconds):
        stop.wait(seconds)
        self._now += seconds


class Stepped:
    """A sampler that the test advances one slot at a time.

    Attributes:
        records: The records that were passed to the sampler's sink.
        changes: The state changes that the sampler reported.
    """

    def __init__(self, probes, pace):
        self.records = []
        self.changes = []
        self.clock = ManualClock()
        self.pace = pace
        self.probes = probes
        self.slot = -1
        self._recorded = threading.Condition()
        self.sampler = Sampler(
            probes,
            pace,
            sink=self._record,
            on_change=self.changes.append,
            clock=self.clock,
            pause=self.clock.pause,
        )

    def step(self, times=1, *, until=ALL):
        """Advance by `times` slots, each time waiting for the samples of the `until` targets."""
        for _ in range(times):
            self.slot += 1
            self.clock.go_to(self.slot * self.pace.interval)
            if self.slot == 0:
                self.sampler.start()
            self.wait_for(*((target, self.slot) for target in until))

    def wait_for(self, *wanted):
        """Wait until the samples with these (target, slot) pairs have finished."""

        def all_recorded():
            finished = {
                (record["target"], round(record["t"] / self.pace.interval))
                for record in self.records
            }
            return finished.issuperset((target.value, slot) for target, slot in wanted)

        with self._recorded:
            assert self._recorded.wait_for(all_recorded, TIMEOUT_SECONDS), (
                f"{wanted} did not finish"
            )

    def kinds(self, target):
        """Return the result kinds of the target's samples, ordered by start time."""
        records = [record for record in self.records if record["target"] == target]
        return [record["kind"] for record in sorted(records, key=lambda record: record["t"])]

    def stop(self):
        return self.sampler.stop()

    def _record(self, record):
        with self._recorded:
            self.records.append(record)
            self._recorded.notify_all()
