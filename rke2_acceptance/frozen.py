"""Defines frozen dataclasses more quickly, because every command imports hundreds of them."""

from __future__ import annotations

from dataclasses import dataclass, field, fields
from operator import attrgetter
from reprlib import recursive_repr
from typing import TYPE_CHECKING, Any, TypeVar, dataclass_transform

if TYPE_CHECKING:
    from collections.abc import Callable

T = TypeVar("T")


@dataclass_transform(frozen_default=True, field_specifiers=(field,))
def frozen_dataclass(cls: type[T]) -> type[T]:
    """Return the class as `@dataclass(frozen=True, slots=True)` would, but about a third faster.

    `dataclass` compiles source text for each method of each class. Here, `__eq__`, `__hash__` and
    `__repr__` are closures instead. As with `dataclass`, a class may define its own.
    """
    result: Any = dataclass(frozen=True, slots=True, eq=False, repr=False)(cls)
    declared = fields(result)
    get_compared = _make_getter([item.name for item in declared if item.compare])
    get_hashed = _make_getter(
        [item.name for item in declared if (item.compare if item.hash is None else item.hash)]
    )
    repr_names = [item.name for item in declared if item.repr]

    def is_equal(self: object, other: object) -> Any:
        if type(other) is not type(self):
            return NotImplemented
        return get_compared(self) == get_compared(other)

    def get_hash(self: object) -> int:
        return hash(get_hashed(self))

    @recursive_repr()
    def get_repr(self: object) -> str:
        arguments = ", ".join(f"{name}={getattr(self, name)!r}" for name in repr_names)
        return f"{type(self).__qualname__}({arguments})"

    for name, method in (("__eq__", is_equal), ("__hash__", get_hash), ("__repr__", get_repr)):
        if vars(cls).get(name) is None:
            setattr(result, name, method)
    return result  # type: ignore[no-any-return]


def _make_getter(names: list[str]) -> Callable[[object], tuple[object, ...]]:
    """Return a function that reads these attributes into a tuple, however few they are."""
    if len(names) > 1:
        return attrgetter(*names)
    return lambda instance: tuple(getattr(instance, name) for name in names)
