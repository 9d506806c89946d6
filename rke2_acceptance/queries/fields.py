"""Strict access to parsed JSON: the wrong type is `ParseError`, never a guess."""

from __future__ import annotations

import json
import re
from contextlib import suppress
from datetime import datetime
from ipaddress import ip_address
from typing import Any, TypeAlias, TypeVar

from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.results import ParseError

JsonObject: TypeAlias = dict[str, Any]
T = TypeVar("T")

_KEY = 80
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,9})?Z", re.ASCII)


def parse_json(text: str) -> object:
    """The JSON value of a text.

    Raises:
        ParseError: it is not JSON.
    """
    try:
        value: object = json.loads(text)
    except (ValueError, RecursionError) as error:
        raise ParseError(f"not JSON ({error})") from None
    return value


def require_object(value: object, description: str) -> JsonObject:
    """`value` as a JSON object."""
    return _require_type(value, dict, description)


def require_array(value: object, description: str) -> list[Any]:
    """`value` as a JSON array."""
    return _require_type(value, list, description)


def require_text(value: object, description: str) -> str:
    """`value` as a string."""
    return _require_type(value, str, description)


def require_text_map(value: object, description: str) -> dict[str, str]:
    """`value` as an object whose values are strings (labels, annotations, selectors)."""
    return {
        key: require_text(each, f"{description}.{sanitize(key, _KEY)}")
        for key, each in require_object(value, description).items()
    }


def require_address(value: object, description: str) -> str:
    """`value` as an IPv4 or IPv6 address, in its canonical text."""
    try:
        return str(ip_address(require_text(value, description)))
    except ValueError:
        raise ParseError(f"{description} is not an address") from None


def require_time(value: object, description: str) -> datetime:
    """`value` as the API writes a moment: UTC, in seconds or parts of them; Go's zero is none."""
    text = require_text(value, description)
    if text >= "1970" and _TIME.fullmatch(text):
        with suppress(ValueError):
            return datetime.fromisoformat(text)
    raise ParseError(f"{description} is not a time")


def parse_optional_time(value: object) -> datetime | None:
    """The same; None for anything else, where nothing is decided by it alone."""
    with suppress(ParseError):
        return require_time(value, "")
    return None


def _require_type(value: object, expected: type[T], description: str) -> T:
    if not isinstance(value, expected):
        raise ParseError(f"{description} is not {_NAMES[expected]}")
    return value


_NAMES: dict[type[Any], str] = {dict: "an object", list: "an array", str: "a string"}
