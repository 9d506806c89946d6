"""One budget of time for everything that a command has to wait for."""

from __future__ import annotations

import time
from datetime import UTC, datetime

WAIT_SLICE_SECONDS = 0.2
"""Seconds of one wait: a signal that comes just before a wait does not end it."""


class Deadline:
    """A point on the monotonic clock, `timeout` seconds from now."""

    def __init__(self, timeout: float) -> None:
        self.timeout = timeout
        self._end = time.monotonic() + timeout

    @property
    def remaining(self) -> float:
        """Seconds left, never negative."""
        return max(0.0, self._end - time.monotonic())

    @property
    def expired(self) -> bool:
        """Whether nothing is left."""
        return self.remaining == 0.0

    def extend(self, seconds: float) -> None:
        """Move the end: waiting for a turn is not the host's fault."""
        self._end += seconds


class Stopwatch:
    """Times one answer, from now."""

    def __init__(self) -> None:
        self._at, self.started = datetime.now(UTC), time.monotonic()

    def read(self) -> tuple[datetime, float]:
        """Its `at` and `seconds`."""
        return self._at, time.monotonic() - self.started
