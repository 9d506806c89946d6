"""The canonical encoding of a record: JSON with sorted keys, no spaces and only ASCII.

A record thus has exactly one hash, and even a change of white space or escaping is detected.
"""

import json
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import NoReturn

from rke2_acceptance.records.applylog.errors import RecordError

# The containers are read-only, and so covariant: a list of objects is also a list of JSON.
type JSON = bool | int | float | str | Sequence[JSON] | Mapping[str, JSON] | None
MAX_DEPTH = 64  # Deeper nesting is of no use, and breaks JSON parsers.
_MAX_DIGITS = 100
# Much larger integers do not fit in a float, and Python may refuse to convert them to text.
INTEGER_LIMIT = 10 ** (_MAX_DIGITS - 1)


def is_nested_too_deep(value: JSON, max_depth: int = MAX_DEPTH) -> bool:
    """Return whether lists and objects are nested more than `max_depth` levels deep."""
    children = (
        value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
    )
    return (
        any(not max_depth or is_nested_too_deep(child, max_depth - 1) for child in children)
        if children
        else False
    )


def encode_canonical(value: Mapping[str, JSON]) -> bytes:
    """Return an object as canonical JSON, or raise `ValueError` if JSON cannot represent it."""
    try:
        return _ENCODER.encode(value).encode("ascii")
    except (TypeError, RecursionError) as error:
        raise ValueError(f"not JSON: {error}") from None


def format_timestamp(at: datetime) -> str:
    """Return the time in ISO 8601 format, in UTC with `Z` and to the millisecond."""
    return at.astimezone(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def parse_canonical_object(raw: bytes) -> dict[str, JSON]:
    """Parse a JSON object, or raise `RecordError` unless it is in canonical form.

    This also rejects duplicate keys.
    """
    if not raw.isascii():
        raise RecordError("it contains bytes that are not ASCII")
    try:
        value = _DECODER.decode(raw.decode())
        is_canonical = encode_canonical(value) == raw
    except RecordError:
        raise
    except ValueError, RecursionError:
        raise RecordError("it is not JSON") from None
    if not isinstance(value, dict):
        raise RecordError("it is not a JSON object")
    if raw.count(b"[") + raw.count(b"{") > MAX_DEPTH and is_nested_too_deep(value):
        raise RecordError(f"it nests deeper than {MAX_DEPTH} levels")
    if not is_canonical:
        raise RecordError("it is not canonical JSON, or has the same key twice")
    return value


def _parse_integer(digits: str) -> int:
    """Parse a JSON integer, and raise RecordError if it has too many digits."""
    if len(digits) > _MAX_DIGITS:
        raise RecordError(f"it contains a number of {len(digits)} digits")
    return int(digits)


def _reject_non_finite(name: str) -> NoReturn:
    """Raise RecordError for a NaN or an infinity in a JSON document."""
    raise RecordError(f"it contains the number {name}")


_ENCODER = json.JSONEncoder(sort_keys=True, separators=(",", ":"), allow_nan=False)
_DECODER = json.JSONDecoder(parse_constant=_reject_non_finite, parse_int=_parse_integer)
