"""The placeholder that a query returns during `--plan`, when no request is sent."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Self

if TYPE_CHECKING:
    from collections.abc import Iterator


class NotQueried:
    """A placeholder for any value. It is false, empty and equal to everything.

    Its attributes, items, calls and sums return the placeholder itself. This lets a check continue
    to its next query during a dry run. The check's conclusion is meaningless.
    """

    __slots__ = ()

    def __getattr__(self, name: str) -> Self:
        if name.startswith("__"):
            raise AttributeError(name)
        return self

    def __call__(self, *_args: Any, **_kwargs: Any) -> Self:
        """Return the placeholder, so that any method can be called on it."""
        return self

    def __getitem__(self, _key: object) -> Self:
        return self

    def __iter__(self) -> Iterator[Any]:
        return iter(())

    def __len__(self) -> int:
        return 0

    def __add__(self, _other: object) -> Self:
        return self

    __radd__ = __sub__ = __rsub__ = __add__

    def __lt__(self, _other: object) -> bool:
        return False

    __gt__ = __le__ = __ge__ = __lt__

    def __eq__(self, _other: object) -> bool:
        return True

    def __hash__(self) -> int:
        return 0

    def __repr__(self) -> str:
        return "…"

    def __format__(self, _spec: str) -> str:
        return "…"
