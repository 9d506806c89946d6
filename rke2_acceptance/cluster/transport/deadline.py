"""A deadline that all waits of one command share, and a stopwatch for results."""

from __future__ import annotations

import time
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

WAIT_SLICE_SECONDS = 0.2
"""The longest single wait. A signal that arrives just before a wait does not end it."""


class Deadline:
    """A point on the monotonic clock, `timeout` seconds from now.

    Attributes:
        extension: The seconds by which it has been postponed.
    """

    def __init__(self, timeout: float) -> None:
        self.timeout = timeout
        self.extension = 0.0
        self._end = time.monotonic() + timeout

    @property
    def remaining(self) -> float:
        """Return the seconds until the deadline, or 0 if it has passed."""
        return max(0.0, self._end - time.monotonic())

    @property
    def expired(self) -> bool:
        """Return whether the deadline has passed."""
        return self.remaining == 0.0

    def extend(self, seconds: float) -> None:
        """Postpone the deadline, so that time spent in a queue does not count against the host."""
        self._end += seconds
        self.extension += seconds

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Postpone the deadline by the time that the block takes."""
        started = time.monotonic()
        try:
            yield
        finally:
            self.extend(time.monotonic() - started)


class Stopwatch:
    """Measures the duration of one request, starting when it is created."""

    def __init__(self) -> None:
        self._at, self.started = datetime.now(UTC), time.monotonic()

    def read(self) -> tuple[datetime, float]:
        """Return the start time and the elapsed seconds, for a result's `at` and `seconds`."""
        return self._at, time.monotonic() - self.started
