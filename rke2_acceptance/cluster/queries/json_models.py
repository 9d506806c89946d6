"""Strict parsing of JSON, with typed models or accessors. A wrong type raises `ParseError`.

The `description` argument of each accessor names the value in the error message.
"""

import json
import re
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from ipaddress import IPv4Address, IPv4Network, ip_address
from typing import Annotated, Any

from msgspec import Meta, Struct, ValidationError, convert

from rke2_acceptance.cluster.queries.results import ParseError

JsonObject = dict[str, Any]

_TIMESTAMP_PATTERN = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,9})?Z", re.ASCII)

Count = Annotated[int, Meta(ge=0)]


def parse_json(text: str) -> object:
    """Parse a JSON document.

    Raises:
        ParseError: The text is not valid JSON.
    """
    try:
        value: object = json.loads(text)
    except (ValueError, RecursionError) as error:
        raise ParseError(f"not JSON ({error})") from None
    return value


def require_object(value: object, description: str) -> JsonObject:
    """Return `value` if it is a JSON object, and raise `ParseError` otherwise."""
    return _require_type(value, dict, description)


def require_array(value: object, description: str) -> list[Any]:
    """Return `value` if it is a JSON array, and raise `ParseError` otherwise."""
    return _require_type(value, list, description)


def require_text(value: object, description: str) -> str:
    """Return `value` if it is a string, and raise `ParseError` otherwise."""
    return _require_type(value, str, description)


def require_address(value: object, description: str) -> str:
    """Return the canonical form of an IPv4 or IPv6 address, or raise `ParseError`."""
    try:
        return str(ip_address(require_text(value, description)))
    except ValueError:
        raise ParseError(f"{description} is not an IP address") from None


def require_time(value: object, description: str) -> datetime:
    """Parse a Kubernetes API timestamp, which is in UTC and may have fractional seconds.

    Raises:
        ParseError: The value is not such a timestamp, or it is before 1970, like Go's zero time.
    """
    text = require_text(value, description)
    if text >= "1970" and _TIMESTAMP_PATTERN.fullmatch(text):
        with suppress(ValueError):
            return datetime.fromisoformat(text)
    raise ParseError(f"{description} is not a timestamp")


def parse_optional_time(value: object) -> datetime | None:
    """Parse a Kubernetes API timestamp, or return None if the value is not one.

    Use this only where no verdict depends on the timestamp alone.
    """
    with suppress(ParseError):
        return require_time(value, "")
    return None


def _require_type[T](value: object, expected: type[T], description: str) -> T:
    """Return the JSON value, or raise ParseError if it is not of the expected type."""
    if not isinstance(value, expected):
        raise ParseError(f"{description} is not {_JSON_TYPE_NAMES[expected]}")
    return value


_JSON_TYPE_NAMES: dict[type[Any], str] = {dict: "an object", list: "an array", str: "a string"}


class JsonModel(Struct, frozen=True, rename="camel"):
    """The base class of typed JSON objects.

    Field names map to camel case, so `node_name` reads `nodeName`. Unknown keys are ignored.
    """


def convert_json[T](value: object, model: type[T]) -> T:
    """Convert parsed JSON to the type `model`.

    Raises:
        ParseError: The value does not match the type. The message says where.
    """
    try:
        return convert(value, model, dec_hook=_decode_address)
    except (ValidationError, RecursionError, UnicodeError) as error:
        raise ParseError(str(error)) from None


def as_json[T](model: type[T]) -> Callable[[str], T]:
    """Return a function that parses a JSON document into the type `model`."""
    return lambda text: convert_json(parse_json(text), model)


def parse_json_or_none[T](text: str, model: type[T]) -> T | None:
    """Return the value in the text, or None if it does not match the model."""
    with suppress(ParseError):
        return as_json(model)(text)
    return None


def _decode_address(kind: type, value: object) -> Any:
    """Convert a string to an IPv4 address or network. This is msgspec's decoding hook."""
    if kind not in {IPv4Address, IPv4Network} or not isinstance(value, str):
        raise TypeError(f"Expected `{kind.__name__}`")
    return kind(value)
