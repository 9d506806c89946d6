"""Polling with a timeout.

A condition that may take time is awaited with the runbook's own timeout. It is sampled immediately,
after each polling interval, and once more at the timeout, using a monotonic clock. A sample is
never interrupted, so its own timeout bounds how far a wait can overrun.

To require that a state lasts, make the check itself track how long it has lasted, as
`components.nodes.readiness.StableReadinessCheck` does.
"""

from __future__ import annotations

import math
import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, TypeAlias, TypeVar

from rke2_acceptance.inventory.limits import Seconds
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.queries.findings import FindingsMessage, format_findings

if TYPE_CHECKING:
    from collections.abc import Callable

T = TypeVar("T")
Clock: TypeAlias = "Callable[[], float]"
Sleep: TypeAlias = "Callable[[float], None]"
OnWait: TypeAlias = "Callable[[str, float, float], None]"

CONDITION_SEPARATOR = ", waiting until "
"""Separates the duration of a wait from its condition, in the log's `since` field."""
MAX_VALUE_LENGTH = 400


@dataclass(frozen=True, slots=True)
class Deadline:
    """A point in monotonic time, `limit` seconds after `start`."""

    start: float
    limit: float
    clock: Clock = field(default=time.monotonic, repr=False)

    @classmethod
    def after(cls, limit: float, clock: Clock = time.monotonic) -> Deadline:
        """Return the deadline that is `limit` seconds from now.

        Raises:
            ValueError: The limit is negative or not finite.
        """
        if not math.isfinite(limit) or limit < 0:
            raise ValueError(f"a limit must be finite and not negative, not {limit}")
        return cls(clock(), limit, clock)

    @property
    def elapsed(self) -> float:
        """Return the number of seconds since the start."""
        return self.clock() - self.start

    @property
    def remaining(self) -> float:
        """Return the number of seconds left, or 0 if the deadline has passed."""
        return max(0.0, self.limit - self.elapsed)

    @property
    def expired(self) -> bool:
        """Return whether the deadline has passed."""
        return self.remaining == 0.0


class SharedTimeouts:
    """Named timeouts that several waits share. Each timeout starts when it is first used."""

    def __init__(self, clock: Clock = time.monotonic) -> None:
        self._clock = clock
        self._start_times: dict[str, float] = {}

    def remaining(self, name: str, limit: float) -> float:
        """Return how many of `limit` seconds are left for `name`. An empty name gets them all."""
        if not name:
            return limit
        now = self._clock()
        return max(0.0, limit - (now - self._start_times.setdefault(name, now)))

    def reset(self) -> None:
        """Forget all start times, so that each timeout restarts on its next use."""
        self._start_times.clear()


def poll_until(
    observe: Callable[[], T],
    until: Callable[[T], bool],
    *,
    within: float,
    every: float,
    description: str,
    retry: tuple[type[Exception], ...] = (InconclusiveError,),
    on_wait: OnWait | None = None,
    clock: Clock = time.monotonic,
    sleep: Sleep = time.sleep,
) -> T:
    """Call `observe` repeatedly, and return the first value for which `until` is true.

    Args:
        observe: Takes one sample.
        until: Returns whether a sample is acceptable.
        within: The timeout in seconds. The last sample starts at the timeout.
        every: The pause in seconds between the end of a sample and the start of the next.
        description: The awaited condition for messages, such as `the VIP is on rke-cp02`.
        retry: The exceptions from `observe` and `until` that make a sample inconclusive and are
            retried. Any other exception propagates immediately.
        on_wait: Is called with the description, the elapsed time and the timeout before each pause,
            to show progress.
        clock: Returns monotonic time in seconds.
        sleep: Pauses for a number of seconds.

    Raises:
        CheckFailedError: The last sample was not acceptable.
        InconclusiveError: The last sample could not be taken.
        ValueError: `within` or `every` is out of range.
    """
    deadline, attempts, changed, previous = Deadline.after(within, clock), 0, False, ""
    if not math.isfinite(every) or every <= 0:
        raise ValueError(f"a polling interval must be finite and positive, not {every}")
    while True:
        error_type: type[Exception] = CheckFailedError
        try:
            value = observe()
            if until(value):
                return value
            observed = (
                value
                if isinstance(value, FindingsMessage)
                else sanitize(str(value), MAX_VALUE_LENGTH)
            )
        except retry as error:
            error_type = InconclusiveError
            observed = (
                str(error)
                if isinstance(error, InconclusiveError)
                else sanitize(repr(error), MAX_VALUE_LENGTH)
            )
        attempts, changed, previous = (
            attempts + 1,
            changed or (attempts > 0 and observed != previous),
            observed,
        )
        if deadline.expired:
            since = format_attempts(within, attempts, changed=changed)
            raise error_type(
                format_findings([observed], since=f"{since}{CONDITION_SEPARATOR}{description}")
            )
        if on_wait is not None:
            on_wait(description, deadline.elapsed, within)
        sleep(min(every, deadline.remaining))


def format_attempts(seconds: float, attempts: int, *, changed: bool) -> str:
    """Describe how long and how often a check ran, as in `60 s, 12 attempts, no change`."""
    count = (
        "1 attempt" if attempts == 1 else f"{attempts} attempts{'' if changed else ', no change'}"
    )
    key = f" ({seconds.key})" if isinstance(seconds, Seconds) else ""
    return f"{round(seconds, 1):g} s, {count}{key}"
