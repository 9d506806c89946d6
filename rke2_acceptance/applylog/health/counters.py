"""Works out how much a counter has grown in the last 24 hours, from its readings in the log."""

from __future__ import annotations

from datetime import datetime, timedelta
from math import ceil
from typing import TYPE_CHECKING, Final

import msgspec

if TYPE_CHECKING:
    from collections.abc import Mapping

DAY: Final = timedelta(hours=24)


class Counter(msgspec.Struct, frozen=True, array_like=True):
    """The last reading of a counter, and its recent increases.

    Attributes:
        drills: How many drills had been started when it was read.
        increases: Each is dated at the middle of the interval between its two readings. With
            the end of the interval, a daily run that came five minutes early would count the
            previous day's increase again.
    """

    value: int
    read_at: datetime
    drills: int = 0
    increases: tuple[tuple[datetime, int], ...] = ()

    @property
    def growth(self) -> int:
        """Return the sum of the increases in the 24 hours before the last reading."""
        return sum(amount for _, amount in self.increases)


def is_wildcard(name: str) -> bool:
    """Return whether the name stands for all counters that a row omits because they are zero."""
    return name == "*" or name.endswith(":*")


def find_previous_reading(counters: Mapping[str, Counter], name: str) -> Counter | None:
    """Return the last reading of a counter. `group:*` covers the names that start with `group:`."""
    group, colon, _ = name.partition(":")
    return counters.get(name) or counters.get(f"{group}:*" if colon else "*")


def apply_counter_reading(
    previous: Counter | None, reading: Counter, started: datetime | None
) -> Counter:
    """Return the reading with the increases of the last 24 hours.

    Args:
        previous: The reading before, if there is one. A first reading only sets the base.
        reading: The new reading. Each drill since the previous one excuses an increase of one.
        started: When the counter started at zero, if that is known.
    """
    now = reading.read_at
    if started is not None and (previous.read_at if previous else now - DAY) < started:
        base = previous or reading
        previous = Counter(0, min(started, now), base.drills, base.increases)
    if previous is None:
        return reading
    was_reset = reading.value < previous.value
    amount = reading.value - (0 if was_reset else previous.value)
    amount -= reading.drills - previous.drills
    interval = max(now - previous.read_at, timedelta())
    # Of an interval that is longer than a day, one day's share counts.
    latest = now - min(interval, DAY) / 2, ceil(amount * (DAY / max(DAY, interval)))
    recent = tuple(
        (at, increase)
        for at, increase in (*previous.increases, latest)
        if increase > 0 and now - at < DAY
    )
    return Counter(reading.value, now, reading.drills, recent)
