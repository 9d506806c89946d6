"""Values that were tuples in release 0.1 and are dicts or lists since 0.2."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Self

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence


class Rows(tuple[Any, ...]):  # noqa: SLOT001
    """The tuple of release 0.1. It also has the methods and the keys of the dict."""

    mapping: Mapping[str, Any]

    def __getattr__(self, name: str) -> Any:
        __tracebackhide__ = True
        if name not in {"get", "items", "values"}:
            raise AttributeError(f"'tuple' object has no attribute {name!r}")
        return getattr(self.mapping, name)

    def __getitem__(self, key: Any) -> Any:
        return self.mapping[key] if isinstance(key, str) else super().__getitem__(key)

    def __contains__(self, item: object) -> bool:
        return item in self.mapping if isinstance(item, str) else super().__contains__(item)


class RowKey(str):  # noqa: SLOT000
    """A key of the dict that also acts as the row that iteration gave in release 0.1."""

    _row: Any

    @classmethod
    def create(cls, key: str, row: object) -> Self:
        """Return a string equal to `key` that also exposes the attributes of `row`."""
        instance = cls(key)
        instance._row = row
        return instance

    def __getattr__(self, name: str) -> Any:
        __tracebackhide__ = True
        if name.startswith("_"):
            raise AttributeError(f"'str' object has no attribute {name!r}")
        return getattr(self._row, name)

    def __iter__(self) -> Iterator[Any]:
        return iter(self._row) if isinstance(self._row, tuple) else super().__iter__()


def as_rows(
    mapping: Mapping[str, Any], make_row: Callable[[str, Any], object], for_0_1: bool
) -> Any:
    """Convert a dict to a tuple of rows if `for_0_1` is true, and otherwise to a new dict.

    `make_row(key, value)` builds each row. The tuple, which code written for release 0.1 expects,
    also supports lookup by key. The keys of the new dict also expose the attributes of their rows.
    """
    if not for_0_1:
        return {RowKey.create(key, make_row(key, value)): value for key, value in mapping.items()}
    rows = Rows(make_row(key, value) for key, value in mapping.items())
    rows.mapping = mapping
    return rows


def as_pairs(_owner: object, mapping: Mapping[str, Any], for_0_1: bool) -> Any:
    """Return a dict as a tuple of (key, value) pairs for release 0.1, or else as a dict."""
    return as_rows(mapping, lambda key, value: (key, value), for_0_1)


def as_tuple(_owner: object, items: Sequence[Any], for_0_1: bool) -> Sequence[Any]:
    """Return the items as a tuple for code written for release 0.1, or else unchanged."""
    return tuple(items) if for_0_1 else items
