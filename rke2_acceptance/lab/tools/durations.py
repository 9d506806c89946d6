"""Durations as Go programs read and print them."""

import re

from rke2_acceptance.lab.tools.call import UsageError

_DURATION_PART_PATTERN = re.compile(r"(\d+(?:\.\d+)?)(ms|h|m|s)")
_SECONDS_PER_UNIT = {"ms": 0.001, "s": 1.0, "m": 60.0, "h": 3600.0}


def parse_go_duration(text: str) -> float:
    """Convert a Go duration such as `1m30s` to seconds, or raise pflag's error."""
    if text != "0" and (not text or _DURATION_PART_PATTERN.sub("", text)):
        raise UsageError(
            f'invalid argument "{text}" for "--timeout" flag: time: invalid duration "{text}"'
        )
    return sum(
        float(number) * _SECONDS_PER_UNIT[unit]
        for number, unit in _DURATION_PART_PATTERN.findall(text)
    )


def format_go_duration(seconds: float) -> str:
    """Format seconds as Go prints a duration, such as `5m0s`, `8s` or `1.5s`."""
    total_minutes, rest = divmod(seconds, 60)
    hours, minutes = divmod(int(total_minutes), 60)
    text = f"{rest:.9f}".rstrip("0").rstrip(".") + "s"
    if hours:
        return f"{hours}h{minutes}m{text}"
    return f"{minutes}m{text}" if minutes else text
