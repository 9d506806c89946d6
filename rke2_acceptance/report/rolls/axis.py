"""The time axis of a roll, on which long pauses are shortened so that the work stays readable."""

from __future__ import annotations

from bisect import bisect_right
from datetime import timedelta
from itertools import accumulate, pairwise
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable
    from datetime import datetime

_MIN_PAUSE: Final = timedelta(minutes=45)
"""This is longer than one node may take by default."""
_PAUSE_SHARE, _MAX_SHARE_OF_PAUSES = 0.08, 0.4
_MIN_BAR_PERCENT: Final = 0.4
_TICK_PERCENTS: Final = (0, 33, 67, 100)


class Bar(NamedTuple):
    """A period on the axis, in percent of its width."""

    x: float
    width: float


class TimeAxis:
    """Maps times to positions.

    Attributes:
        pauses: The start and the end of each long period in which nothing happened.
    """

    def __init__(self, times: Iterable[datetime]) -> None:
        self._times = sorted(set(times))
        self.start, self.end = self._times[0], self._times[-1]
        gaps = list(pairwise(self._times))
        self.pauses = [(start, end) for start, end in gaps if end - start > _MIN_PAUSE]
        lengths = [(end - start).total_seconds() for start, end in gaps]
        limit = _MIN_PAUSE.total_seconds()
        self._active_seconds = sum(length for length in lengths if length <= limit)
        share = min(_PAUSE_SHARE, _MAX_SHARE_OF_PAUSES / max(1, len(self.pauses)))
        pause_length = max(1.0, self._active_seconds * share)
        offsets = [0.0, *accumulate(pause_length if gap > limit else gap for gap in lengths)]
        self._positions = [100 * offset / (offsets[-1] or 1) for offset in offsets]

    def place(self, start: datetime, end: datetime) -> Bar:
        """Return the bar between two of the axis's times. It is never too narrow to be seen."""
        left, right = (self._positions[bisect_right(self._times, at) - 1] for at in (start, end))
        width = max(right - left, _MIN_BAR_PERCENT)
        return Bar(round(min(left, 100 - width), 2), round(width, 2))

    def list_ticks(self) -> list[tuple[int, str, str]]:
        """Return each tick's position and time, and its date if that differs from the last one."""
        ticks, previous_date = [], ""
        time_format = "%H:%M:%S" if self._active_seconds < 600 else "%H:%M"
        for percent in _TICK_PERCENTS if self._times[1:] else (0,):
            at = self._find_time(percent)
            if not any(start < at < end for start, end in self.pauses):
                date = f"{at:%Y-%m-%d}"
                ticks.append((percent, f"{at:{time_format}}", date * (date != previous_date)))
                previous_date = date
        return ticks

    def _find_time(self, percent: float) -> datetime:
        """Return the time at a position."""
        index = bisect_right(self._positions, percent + 1e-9) - 1
        if index == len(self._times) - 1:
            return self.end
        (left, right), (start, end) = self._positions[index:][:2], self._times[index:][:2]
        return start + (end - start) * max(0, (percent - left) / (right - left))
