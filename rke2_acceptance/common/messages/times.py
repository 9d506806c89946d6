"""Parses ISO 8601 times from a host or a stored file, which may be invalid, and formats times."""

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


def format_minute(time: datetime) -> str:
    """Return a time that is in UTC in the form `2026-11-30 14:03Z`."""
    return f"{time:%Y-%m-%d %H:%M}Z"
