"""Parses ISO 8601 times that may be invalid, because they come from a host or a stored file."""

from datetime import UTC, datetime


def parse_time(value: object) -> datetime | None:
    """Return the time, which may lack a time zone, or None unless the value is ISO 8601 text."""
    try:
        return datetime.fromisoformat(value) if isinstance(value, str) else None
    except ValueError:
        return None


def parse_utc(value: object) -> datetime | None:
    """Return the time in UTC, or None if it is invalid, out of range or has no time zone."""
    time = parse_time(value)
    try:
        return time.astimezone(UTC) if time and time.tzinfo else None
    except OverflowError:
        return None
