"""The wait (design, "Waiting and selecting"): `poll_until` it is so.

What may lag is waited for with the runbook's own limit: looked at once, then at every poll, and a
last time at the limit; the clock is monotonic. An observation is never cut off: its own limit
bounds how far a wait can run past its end. What must stay so is judged by what is waited for: a
look says since when it has been so (`rke2_acceptance.components.nodes.readiness.StableReadinessCheck`).
"""

from __future__ import annotations

import math
import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, TypeAlias, TypeVar

from rke2_acceptance.inventory.seconds import Seconds
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.queries.findings import FindingsMessage, format_findings

if TYPE_CHECKING:
    from collections.abc import Callable

T = TypeVar("T")
Clock: TypeAlias = "Callable[[], float]"
Sleep: TypeAlias = "Callable[[float], None]"
OnWait: TypeAlias = "Callable[[str, float, float], None]"

MAX_VALUE_LENGTH = 400


@dataclass(frozen=True, slots=True)
class Deadline:
    """A point in monotonic time: `limit` seconds after `start`."""

    start: float
    limit: float
    clock: Clock = field(default=time.monotonic, repr=False)

    @classmethod
    def after(cls, limit: float, clock: Clock = time.monotonic) -> Deadline:
        """The deadline `limit` seconds from now.

        Raises:
            ValueError: the limit is negative or not finite.
        """
        if not math.isfinite(limit) or limit < 0:
            raise ValueError(f"a limit must be finite and not negative, not {limit}")
        return cls(clock(), limit, clock)

    @property
    def elapsed(self) -> float:
        """Seconds since the start."""
        return self.clock() - self.start

    @property
    def remaining(self) -> float:
        """Seconds left; 0 once it has passed."""
        return max(0.0, self.limit - self.elapsed)

    @property
    def expired(self) -> bool:
        """Whether nothing is left."""
        return self.remaining == 0.0


class SharedTimeouts:
    """Waits that share their time: each name's begins when it is first asked for."""

    def __init__(self, clock: Clock = time.monotonic) -> None:
        self._clock = clock
        self._began: dict[str, float] = {}

    def remaining(self, name: str, limit: float) -> float:
        """Seconds that are left of so many; all of them for no name."""
        if not name:
            return limit
        now = self._clock()
        return max(0.0, limit - (now - self._began.setdefault(name, now)))

    def reset(self) -> None:
        """Let every name begin anew."""
        self._began.clear()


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
    """The first value for which `until` holds.

    Args:
        observe: asks once.
        until: judges one value.
        within: seconds; no sample begins after the one at the limit.
        every: seconds between the end of a sample and the next one.
        description: the claim, for messages: `the VIP is on rke-cp02`.
        retry: errors of `observe` and `until` that mean "could not be asked, try again"; any
            other error passes through at once.
        on_wait: told (what, elapsed, within) before each pause, for the live line.
        clock: monotonic seconds.
        sleep: pauses.

    Raises:
        CheckFailedError: the last sample answered no.
        InconclusiveError: the last sample could not be asked.
        ValueError: `within` or `every` is no usable number.
    """
    deadline, looks, changed, before = Deadline.after(within, clock), 0, False, ""
    if not math.isfinite(every) or every <= 0:
        raise ValueError(f"a poll must be finite and positive, not {every}")
    while True:
        ending: type[Exception] = CheckFailedError
        try:
            value = observe()
            if until(value):
                return value
            seen = (
                value
                if isinstance(value, FindingsMessage)
                else sanitize(str(value), MAX_VALUE_LENGTH)
            )
        except retry as error:
            ending = InconclusiveError
            seen = (
                str(error)
                if isinstance(error, InconclusiveError)
                else sanitize(repr(error), MAX_VALUE_LENGTH)
            )
        looks, changed, before = looks + 1, changed or (looks > 0 and seen != before), seen
        if deadline.expired:
            since = format_attempts(within, looks, changed=changed)
            raise ending(format_findings([seen], since=f"{since}, waiting until {description}"))
        if on_wait is not None:
            on_wait(description, deadline.elapsed, within)
        sleep(min(every, deadline.remaining))


def format_attempts(seconds: float, attempts: int, *, changed: bool) -> str:
    """How long, and how often: `60 s, 12 looks, always the same`."""
    often = (
        "1 look" if attempts == 1 else f"{attempts} looks{'' if changed else ', always the same'}"
    )
    key = f" ({seconds.key})" if isinstance(seconds, Seconds) else ""
    return f"{round(seconds, 1):g} s, {often}{key}"
