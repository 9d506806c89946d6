"""Typed JSON parsing. A value that does not match its declared type raises `ParseError`."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Network
from typing import TYPE_CHECKING, Annotated, Any, TypeVar

from msgspec import Meta, Struct, ValidationError, convert

from rke2_acceptance.queries.fields import parse_json
from rke2_acceptance.queries.results import ParseError

if TYPE_CHECKING:
    from collections.abc import Callable

T = TypeVar("T")
Count = Annotated[int, Meta(ge=0)]


class JsonModel(Struct, frozen=True, rename="camel"):
    """The base class of typed JSON objects.

    Field names map to camel case, so `node_name` reads `nodeName`. Unknown keys are ignored.
    """


def convert_json(value: object, model: type[T]) -> T:
    """Convert parsed JSON to the type `model`.

    Raises:
        ParseError: The value does not match the type. The message says where.
    """
    try:
        return convert(value, model, dec_hook=_decode_address)
    except (ValidationError, RecursionError, UnicodeError) as error:
        raise ParseError(str(error)) from None


def as_json(model: type[T]) -> Callable[[str], T]:
    """Return a function that parses a JSON document into the type `model`."""
    return lambda text: convert_json(parse_json(text), model)


def _decode_address(kind: type, value: object) -> Any:
    """Convert a string to an IPv4 address or network. This is msgspec's decoding hook."""
    if kind not in {IPv4Address, IPv4Network} or not isinstance(value, str):
        raise TypeError(f"Expected `{kind.__name__}`")
    return kind(value)
