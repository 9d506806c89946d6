"""Lets a scenario write a timestamp relative to the start of the lab, such as `now-5m`."""

import re
from datetime import datetime, timedelta
from typing import Any, Final

from rke2_acceptance.lab.api.builders import format_timestamp

_RELATIVE_TIME_PATTERN: Final = re.compile(r"now([+-]\d{1,5})([smhd])")
_SECONDS_PER_UNIT: Final = {"s": 1, "m": 60, "h": 3600, "d": 86400}


def resolve_relative_times(value: Any, now: datetime) -> Any:
    """Return a copy of JSON data in which each relative time has become a timestamp."""
    if isinstance(value, dict):
        return {key: resolve_relative_times(item, now) for key, item in value.items()}
    if isinstance(value, list):
        return [resolve_relative_times(item, now) for item in value]
    if isinstance(value, str) and (match := _RELATIVE_TIME_PATTERN.fullmatch(value)):
        return format_timestamp(
            now + timedelta(seconds=int(match[1]) * _SECONDS_PER_UNIT[match[2]])
        )
    return value
