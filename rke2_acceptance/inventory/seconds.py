"""Timeouts that remember their inventory key, so that a message can say which one to raise."""

from __future__ import annotations

from typing import Self


class Seconds(float):
    """A number of seconds from the inventory's `limits` table; `key` is `limits.command`."""

    key: str

    def __new__(cls, value: float, key: str = "") -> Self:
        """Create the number; `key` has a default because `copy` passes only the value."""
        seconds = super().__new__(cls, value)
        seconds.key = key
        return seconds

    def __add__(self, other: float) -> float:
        if not isinstance(other, int | float):
            return NotImplemented
        key = f"{self.key} + {other.key}" if isinstance(other, Seconds) else self.key
        return Seconds(float(self) + float(other), key)

    __radd__ = __add__


def format_timeout(seconds: float) -> str:
    """Return `15 s (limits.command)`, or only `15 s` if no inventory key sets the timeout."""
    text = f"{round(seconds, 2):g} s"
    return f"{text} ({seconds.key})" if isinstance(seconds, Seconds) else text
