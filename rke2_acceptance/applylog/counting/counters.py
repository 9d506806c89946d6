"""What has counted since some start, and how much of it falls into the last 24 hours."""

from dataclasses import dataclass, field
from datetime import datetime, timedelta
from math import ceil
from typing import NamedTuple

from rke2_acceptance.applylog.record import GateRecord, list_in

DAY = timedelta(hours=24)
_BY_DRILLS = {"H9", "H17"}  # each drill may cause one election, and one restart of each container
_EVERY_OTHER = "*"  # stands for all counters that are left out, because they are zero


class _Reading(NamedTuple):
    value: int
    at: datetime
    drills: int
    rises: tuple[tuple[datetime, int], ...] = ()


@dataclass(slots=True)
class Counters:
    """The readings in the log (`facts.counters`), whoever made them; `drills` were begun so far."""

    drills: int = 0
    _last: dict[tuple[str | None, str], dict[str, _Reading]] = field(default_factory=dict)

    def read(self, check: GateRecord) -> None:
        """Take a check's readings in."""
        key, now = (check.identity, check.gate), {}
        for pair in list_in(check.facts.get("counters")):
            match pair:
                case [str(name), int(value)]:
                    now[name] = self._next(key, name, value, check.started)
        self._last[key] = now if _EVERY_OTHER in now else self._last.get(key, {}) | now

    def growth(self, key: tuple[str | None, str], name: str, value: int, at: datetime) -> int:
        """By how much a counter of this cluster and check has grown; 0 at its first reading."""
        return sum(rise for _, rise in self._next(key, name, value, at).rises)

    def _next(self, key: tuple[str | None, str], name: str, value: int, at: datetime) -> _Reading:
        known = self._last.get(key, {})
        if (last := known.get(name) or known.get(_EVERY_OTHER)) is None:
            return _Reading(value, at, self.drills)
        # One that fell has begun at zero; of a longer time than a day, a day's share counts.
        rise = value - last.value if value >= last.value else value
        rise -= self.drills - last.drills if key[1] in _BY_DRILLS else 0
        rise = ceil(rise * (DAY / max(DAY, at - last.at)))
        rises = (each for each in (*last.rises, (at, rise)) if each[1] > 0 and at - each[0] < DAY)
        return _Reading(value, at, self.drills, tuple(rises))
