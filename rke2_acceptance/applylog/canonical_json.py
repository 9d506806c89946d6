"""The one spelling of a record: JSON with sorted keys, no spaces and ASCII only.

So an edit of white space or of an escape is an edit, and a hash has one input.
"""

import json
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import NoReturn, TypeAlias

from rke2_acceptance.applylog.errors import RecordError

# Read-only on purpose: a list of objects is then a list of JSON.
JSON: TypeAlias = bool | int | float | str | Sequence["JSON"] | Mapping[str, "JSON"] | None
MAX_DEPTH = 64  # levels of lists and objects: more has no reader, and breaks those there are
_MAX_DIGITS = 100
INTEGER_LIMIT = 10 ** (
    _MAX_DIGITS - 1
)  # larger numbers fit in no float, and Python may not spell them


def is_nested_too_deep(value: JSON, max_depth: int = MAX_DEPTH) -> bool:
    """Whether lists and objects stand in one another deeper than there is room."""
    held = value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
    return (
        any(not max_depth or is_nested_too_deep(each, max_depth - 1) for each in held)
        if held
        else False
    )


def encode_canonical(value: Mapping[str, JSON]) -> bytes:
    """The one spelling of a JSON object; a `ValueError` for what JSON cannot hold."""
    try:
        return _ENCODER.encode(value).encode("ascii")
    except (TypeError, RecursionError) as error:
        raise ValueError(f"not JSON: {error}") from None


def format_timestamp(at: datetime) -> str:
    """UTC with `Z`, to the millisecond."""
    return at.astimezone(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def parse_timestamp(text: str) -> datetime:
    """The time that `format_timestamp` wrote."""
    return datetime.fromisoformat(text)


def parse_canonical_object(raw: bytes) -> dict[str, JSON]:
    """Read one JSON object that is spelled as `encode_canonical` spells it, so with no key twice."""
    if not raw.isascii():
        raise RecordError("it holds bytes that are not ASCII")
    try:
        value = _DECODER.decode(raw.decode())
        same = encode_canonical(value) == raw
    except RecordError:
        raise
    except (ValueError, RecursionError):
        raise RecordError("it is not JSON") from None
    if not isinstance(value, dict):
        raise RecordError("it is not a JSON object")
    if raw.count(b"[") + raw.count(b"{") > MAX_DEPTH and is_nested_too_deep(value):
        raise RecordError(f"it nests deeper than {MAX_DEPTH} levels")
    if not same:
        raise RecordError("it is not spelled as the writer spells it, or has the same key twice")
    return value


def _parse_integer(digits: str) -> int:
    if len(digits) > _MAX_DIGITS:
        raise RecordError(f"it holds a number of {len(digits)} digits")
    return int(digits)


def _reject_non_finite(name: str) -> NoReturn:
    raise RecordError(f"it holds the number {name}")


_ENCODER = json.JSONEncoder(sort_keys=True, separators=(",", ":"), allow_nan=False)
_DECODER = json.JSONDecoder(parse_constant=_reject_non_finite, parse_int=_parse_integer)
