"""Shows on standard error how far a slow pass over the log has come."""

import os
from contextlib import suppress
from time import monotonic
from typing import ClassVar, Final

_MIN_BYTES: Final = 2 << 20
_FIRST_DELAY_SECONDS: Final = 2.0
_INTERVAL_SECONDS: Final = 5.0


class ReadProgress:
    """Prints a line every few seconds while a large part of the log is being read.

    Attributes:
        descriptor: Where the lines go, or None for nowhere. A pytest session replaces it, because
            pytest captures standard error.
    """

    descriptor: ClassVar[int | None] = 2

    def __init__(self, action: str, start: int, end: int) -> None:
        self._action = action
        self._end = end
        self._is_large = end - start >= _MIN_BYTES
        self._due_at = monotonic() + _FIRST_DELAY_SECONDS

    def update(self, offset: int) -> None:
        """Print which share of the log lies before this offset, if a line is due."""
        if not self._is_large or self.descriptor is None or monotonic() < self._due_at:
            return
        self._due_at = monotonic() + _INTERVAL_SECONDS
        percent = min(100, 100 * offset // self._end)
        message = f"{self._action} the apply log: {percent} % of {self._end / 1e6:.0f} MB\n"
        with suppress(OSError):
            os.write(self.descriptor, message.encode())
