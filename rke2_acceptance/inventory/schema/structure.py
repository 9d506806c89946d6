"""The building blocks with which the `keys` module defines tables, lists and their keys."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto
from typing import Any, TypeAlias

from rke2_acceptance.inventory.values import Scalar


class Required(Enum):
    """When a table must have a key."""

    NEVER = auto()
    ALWAYS = auto()
    FOR_RUNBOOK = auto()


@dataclass(frozen=True, slots=True)
class Key:
    """The definition of a key.

    Attributes:
        type: The type of its value.
        description: What it means, for editors and for the comments of a written inventory.
        required: When it must be present.
        default: The value that applies if it is absent, as it would be written in the file.
        advice: What the error for a missing key adds.
    """

    type: ValueType
    description: str
    required: Required = Required.NEVER
    default: str | float | bool | None = None
    advice: str = ""


@dataclass(frozen=True, slots=True)
class Table:
    """A table with fixed keys. If it has a `shorthand`, one text may stand for several keys."""

    keys: dict[str, Key]
    shorthand: Scalar[dict[str, Any]] | None = None


@dataclass(frozen=True, slots=True)
class ListOf:
    """A list. With `allow_single`, a single element may be written without the brackets."""

    element: Scalar[Any] | Table
    allow_empty: bool = False
    allow_single: bool = False


@dataclass(frozen=True, slots=True)
class MapOf:
    """A table whose keys the operator chooses. `expected` describes their `pattern`."""

    element: Scalar[Any] | Table
    pattern: str = r"[a-z0-9][a-z0-9_.-]{0,62}"
    expected: str = "lower-case letters, digits, `_`, `.` and `-`"


ValueType: TypeAlias = Scalar[Any] | Table | ListOf | MapOf
