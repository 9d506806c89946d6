"""A deadline that several waits can share, and a stopwatch for results."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime

type Clock = Callable[[], float]

WAIT_SLICE_SECONDS = 0.2
"""The longest single wait. A signal that arrives just before a wait does not end it."""


class Deadline:
    """A point on a monotonic clock, `timeout` seconds from now.

    Attributes:
        extension: The seconds by which it has been postponed.
    """

    def __init__(self, timeout: float, clock: Clock | None = None) -> None:
        self.timeout = timeout
        self.extension = 0.0
        self._clock = clock
        self._start = self.now()

    @property
    def elapsed(self) -> float:
        """Return the seconds since the deadline was created."""
        return self.now() - self._start

    @property
    def remaining(self) -> float:
        """Return the seconds until the deadline, or 0 if it has passed."""
        return max(0.0, self.timeout + self.extension - self.elapsed)

    @property
    def expired(self) -> bool:
        """Return whether the deadline has passed."""
        return self.remaining == 0.0

    def extend(self, seconds: float) -> None:
        """Postpone the deadline, so that time spent in a queue does not count against the host."""
        self.extension += seconds

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Postpone the deadline by the time that the block takes."""
        started = self.now()
        try:
            yield
        finally:
            self.extend(self.now() - started)

    def now(self) -> float:
        """Return the current time on the clock of this deadline."""
        return self._clock() if self._clock else time.monotonic()


class Stopwatch:
    """Measures the duration of one request, starting when it is created."""

    def __init__(self) -> None:
        self._at, self.started = datetime.now(UTC), time.monotonic()

    def read(self) -> tuple[datetime, float]:
        """Return the start time and the elapsed seconds, for a result's `at` and `seconds`."""
        return self._at, time.monotonic() - self.started
