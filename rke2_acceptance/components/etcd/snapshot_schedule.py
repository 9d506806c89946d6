"""Reads the cron expression of RKE2's snapshot schedule."""

import re
from datetime import date, timedelta
from functools import cache
from itertools import pairwise
from typing import Final

_SHORTHANDS: Final = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}
_MONTHS: Final = "jan feb mar apr may jun jul aug sep oct nov dec"
_WEEKDAYS: Final = "sun mon tue wed thu fri sat"
_FIELDS: Final = ((0, 59, ""), (0, 23, ""), (1, 31, ""), (1, 12, _MONTHS), (0, 6, _WEEKDAYS))
_SECONDS: Final = {"h": 3600, "m": 60, "s": 1}
# These days include two leap days, so every possible schedule runs at least twice in them.
_FIRST_DAY, _DAY_COUNT = date(2024, 1, 1), 5 * 366


@cache
def find_longest_interval(expression: str) -> timedelta:
    """Return the longest time between two runs, which does not depend on the node's time zone.

    Raises:
        ValueError: The expression is not valid, or never runs.
    """
    text = re.sub(r"^(?:cron_)?tz=\S+\s+", "", expression.strip().lower())
    if every := re.fullmatch(r"@every ((?:\d{1,6}(?:\.\d+)?[hms]){1,3})", text):
        parts = re.findall(r"([\d.]+)(\w)", every[1])
        return timedelta(seconds=sum(float(number) * _SECONDS[unit] for number, unit in parts))
    fields = _SHORTHANDS.get(text, text).replace("?", "*").split()
    minutes, hours, days, months, weekdays = (
        _parse_field(field, *bounds) for field, bounds in zip(fields, _FIELDS, strict=True)
    )
    # If both the day of the month and the weekday are restricted, either of them is enough.
    matches = all if {"*", "*/1"} & {fields[2], fields[4]} else any
    dates = [
        day
        for day in (_FIRST_DAY + timedelta(number) for number in range(_DAY_COUNT))
        if day.month in months and matches((day.day in days, day.isoweekday() % 7 in weekdays))
    ]
    times = sorted(timedelta(hours=hour, minutes=minute) for hour in hours for minute in minutes)
    overnight = max(later - earlier for earlier, later in pairwise(dates)) + times[0] - times[-1]
    return max([overnight, *(later - earlier for earlier, later in pairwise(times))])


def _parse_field(field: str, lowest: int, highest: int, names: str) -> set[int]:
    """Return the numbers that one field of a cron expression matches."""
    for number, name in enumerate(names.split(), lowest):
        field = field.replace(name, str(number))
    values: set[int] = set()
    for part in field.split(","):
        span, _, step = part.partition("/")
        start, _, end = span.replace("*", f"{lowest}-{highest}").partition("-")
        first, last = int(start), int(end or (highest if step else start))
        if not lowest <= first <= last <= highest or int(step or 1) < 1:
            raise ValueError(f"{part} is out of range")
        values.update(range(first, last + 1, int(step or 1)))
    return values
