"""Lets a scenario write a timestamp relative to the start of the lab, such as `now-5m`."""

import re
from datetime import datetime, timedelta
from typing import Any, Final

from rke2_acceptance.lab.api.kinds import stamp

_RELATIVE: Final = re.compile(r"now([+-]\d{1,5})([smhd])")
_SECONDS: Final = {"s": 1, "m": 60, "h": 3600, "d": 86400}


def resolve_times(value: Any, now: datetime) -> Any:
    """Return a copy of JSON data in which each relative time has become a timestamp."""
    if isinstance(value, dict):
        return {key: resolve_times(item, now) for key, item in value.items()}
    if isinstance(value, list):
        return [resolve_times(item, now) for item in value]
    if isinstance(value, str) and (match := _RELATIVE.fullmatch(value)):
        return stamp(now + timedelta(seconds=int(match[1]) * _SECONDS[match[2]]))
    return value
