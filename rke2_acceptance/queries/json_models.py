"""JSON read strictly by its declared type: the wrong type is `ParseError`, never a guess."""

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
    """An object of an answer: `node_name` reads `nodeName`; other keys are passed over."""


def convert_json(value: object, model: type[T]) -> T:
    """Parsed JSON as that type.

    Raises:
        ParseError: it is none, and where.
    """
    try:
        return convert(value, model, dec_hook=_decode_address)
    except (ValidationError, RecursionError, UnicodeError) as error:
        raise ParseError(str(error)) from None


def as_json(model: type[T]) -> Callable[[str], T]:
    """The parser of a JSON text of that type."""
    return lambda text: convert_json(parse_json(text), model)


def _decode_address(kind: type, value: object) -> Any:
    if kind not in {IPv4Address, IPv4Network} or not isinstance(value, str):
        raise TypeError(f"Expected `{kind.__name__}`")
    return kind(value)
