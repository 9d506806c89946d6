"""What an observation gives in a plan, where nothing was asked and so nothing is known."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Self

if TYPE_CHECKING:
    from collections.abc import Iterator


class NotQueried:
    """Stands for any value: false, empty, equal to anything, and blank in every part and sum.

    So the code that looks at it goes on to its next question. What it concludes is worth nothing.
    """

    __slots__ = ()

    def __getattr__(self, name: str) -> Self:
        if name.startswith("__"):
            raise AttributeError(name)
        return self

    def __call__(self, *_args: Any, **_kwargs: Any) -> Self:
        """Every method gives a blank, too."""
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
