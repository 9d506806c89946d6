"""JSON read strictly by its declared type: the wrong type is `Misread`, never a guess."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Network
from typing import TYPE_CHECKING, Annotated, Any, TypeVar

from msgspec import Meta, Struct, ValidationError, convert

from rke2_acceptance.asking.answers import Misread
from rke2_acceptance.asking.fields import parsed

if TYPE_CHECKING:
    from collections.abc import Callable

T = TypeVar("T")
Count = Annotated[int, Meta(ge=0)]


class Row(Struct, frozen=True, rename="camel"):
    """An object of an answer: `node_name` reads `nodeName`; other keys are passed over."""


def typed(value: object, kind: type[T]) -> T:
    """Parsed JSON as that type.

    Raises:
        Misread: it is none, and where.
    """
    try:
        return convert(value, kind, dec_hook=_address)
    except (ValidationError, RecursionError, UnicodeError) as error:
        raise Misread(str(error)) from None


def json_of(kind: type[T]) -> Callable[[str], T]:
    """The parser of a JSON text of that type."""
    return lambda text: typed(parsed(text), kind)


def _address(kind: type, value: object) -> Any:
    if kind not in {IPv4Address, IPv4Network} or not isinstance(value, str):
        raise TypeError(f"Expected `{kind.__name__}`")
    return kind(value)
