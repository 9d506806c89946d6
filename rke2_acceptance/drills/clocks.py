"""Clocks for a workstation that may sleep, and for a process that may be suspended.

The cluster keeps running during such a pause. The pause must therefore count as time without
samples, but it must not count against the time that an undo may take.
"""

import math
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

_MIN_SLEEP_SECONDS: Final = 0.1
"""A smaller difference between two clocks is drift or rounding."""
_TICK_SECONDS: Final = 0.25
_MAX_TICK_SECONDS: Final = 2.0
"""If a tick takes longer than this, the process was not running."""


class ClockIncludingSleep:
    """A monotonic clock that, unlike `time.monotonic`, advances while the workstation sleeps.

    Sleep shows as a forward jump of the wall clock. `CLOCK_BOOTTIME` would miss it in a virtual
    machine whose host sleeps, and exists only on Linux.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._slept = 0.0
        self._wall_offset = math.inf

    def __call__(self) -> float:
        """Return the time in seconds."""
        with self._lock:
            # With a reading on each side, a delay of this thread cannot look like a jump.
            before = time.monotonic()
            wall_time = time.time()
            after = time.monotonic()
            jump = wall_time - after - self._wall_offset
            if jump > _MIN_SLEEP_SECONDS:
                self._slept += jump
            self._wall_offset = wall_time - before
            return after + self._slept


class ClockExcludingPauses:
    """A monotonic clock that stands still while the process is suspended, as by Ctrl-Z.

    It is only accurate inside `ticking`.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._elapsed = 0.0
        self._last_reading = time.monotonic()

    def __call__(self) -> float:
        """Return the seconds for which the process has run since the clock was created."""
        with self._lock:
            now = time.monotonic()
            self._elapsed += min(now - self._last_reading, _MAX_TICK_SECONDS)
            self._last_reading = now
            return self._elapsed

    @contextmanager
    def ticking(self) -> Iterator[None]:
        """Read the clock in the background, so that a slow request is not taken for a pause."""
        finished = threading.Event()

        def tick() -> None:
            while not finished.wait(_TICK_SECONDS):
                self()

        threading.Thread(target=tick, name="recovery clock", daemon=True).start()
        try:
            yield
        finally:
            finished.set()
