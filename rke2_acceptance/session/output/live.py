"""The live line: what is being waited for, how long already, and the limit."""

from __future__ import annotations

import os
import shutil
import time
from typing import TYPE_CHECKING

from rke2_acceptance.session.arguments.options import Terminal

if TYPE_CHECKING:
    from collections.abc import Callable

_EVERY = 10.0


class LiveLine:
    """Writes progress to the terminal pytest was started on, past its capturing.

    On a terminal it is one line rewritten in place; elsewhere (a pipe, CI) a line every ten
    seconds, so that a log shows that a long wait is alive.
    """

    def __init__(self, prefix: str = "") -> None:
        self.prefix = prefix
        self._fd = Terminal.fd
        self._tty = self._fd is not None and os.isatty(self._fd)
        self._said = time.monotonic()
        self._shown = False

    def say(self, text: str) -> None:
        """Show a short text; a host's control characters never reach the terminal."""
        plain = _plain(f"{self.prefix}{text}")
        if self._tty:
            width = shutil.get_terminal_size().columns
            self._write(f"\r\x1b[K{plain[: width - 1]}")
            self._shown = True
        elif time.monotonic() - self._said >= _EVERY:
            self._said = time.monotonic()
            self._write(f"{plain}\n")

    def tell(self, text: str) -> None:
        """Show a line that stays, on a terminal or not."""
        self.clear()
        self._write(f"{_plain(text)}\n")

    def waiting(self, what: str, elapsed: float, limit: float) -> None:
        """Show a wait: what, how long already, the limit."""
        self.say(f"waiting until {what}: {elapsed:.0f} s of {limit:.0f} s")

    def following(self, what: str, limit: float) -> Callable[[str | None], None]:
        """Show what a long command does: call the result with that, or with None for no news."""
        began, doing = time.monotonic(), "begins"

        def show(now: str | None) -> None:
            nonlocal doing
            if now != doing:
                doing = now or doing
                elapsed = time.monotonic() - began
                self.say(f"{what}: {doing} ({elapsed:.0f} s of {limit:.0f} s)")

        return show

    def clear(self) -> None:
        """Remove the line before a lasting one is printed."""
        if self._shown:
            self._write("\r\x1b[K")
            self._shown = False

    def _write(self, text: str) -> None:
        if self._fd is None:
            return
        try:
            os.write(self._fd, text.encode("utf-8", errors="replace"))
        except OSError:
            self._fd = None


def _plain(text: str) -> str:
    from rke2_acceptance.applylog.redaction.redact import redact

    return "".join(char for char in redact(text) if char.isprintable())
