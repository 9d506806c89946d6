"""The live line: what is being waited for, how long already, and the limit."""

from __future__ import annotations

import os
import re
import shutil
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from rke2_acceptance.applylog.visible import visible_line
from rke2_acceptance.session.arguments.options import Terminal

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

_EVERY, _RAREST = 30.0, 240.0
_COLOURS = {
    "PASS|GREEN|UNDONE|WHOLE|ADOPTED:|HEALTH:|YOUR CHECKS:|PHASES? [^:]+:": "32",
    "ATTESTED|DEFERRED": "36",
    "FAIL|STOP|FROZEN|NOT UNDONE": "1;31",
    "UNKNOWN|INCOMPLETE": "1;35",
    "BLOCKED|UNAUTHORIZED|note:": "33",
}


class LiveLine:
    """Writes progress to the terminal pytest was started on, past its capturing.

    On a terminal it is rewritten in place; elsewhere (a pipe, CI) it is a line after half a
    minute and then less often, so that a log shows that a long wait is alive.

    Attributes:
        footer: during a drill, what stands below the live line.
        above: what stands above it until it is printed for good.
        on_step: takes the mark and the lines of each step of a drill.
        lines: how many have been printed for good.
    """

    def __init__(self) -> None:
        self.colour = False
        self.footer: Callable[[], str] | None = None
        self._fd = Terminal.fd
        self.tty = self._fd is not None and os.isatty(self._fd)
        self.above: list[str] = []
        self.on_step: Callable[[str, list[str]], None] = lambda _, lines: self.show(lines)
        self._said, self._pause = time.monotonic(), _EVERY
        self._shown = self.lines = 0

    def size(self) -> os.terminal_size:
        """Behind a pipe, or pytest's capturing, only our descriptor knows the terminal."""
        with suppress(OSError):
            if self._fd is not None and all(own := os.get_terminal_size(self._fd)):
                return own
        return shutil.get_terminal_size((100, 24))

    def say(self, text: str) -> None:
        """Show a short text; a host's control characters never reach the terminal."""
        size = self.size()
        width, lines = min(100, size.columns) - 1, [text]
        if self.footer:
            doing, below = re.sub(r"^\S+: (?:waiting )?", "", text), self.footer()
            footer = [below] if len(below) + 2 <= width else below.split("  ")
            lines = [
                f"  {each}" for each in (doing and f"........   wait   {doing}", *footer) if each
            ]
        if self.tty:
            # What has scrolled away cannot be rewritten.
            lines = [_plain(e)[:width] for e in [*self.above, *lines][-max(3, size.lines // 2) :]]
            self.clear()
            _write(self._fd, "\n".join(lines))
            self._shown = len(lines)
        elif time.monotonic() - self._said >= self._pause:
            self._said, self._pause = time.monotonic(), min(_RAREST, 2 * self._pause)
            self.tell(_plain(lines[0])[:width])

    def tell(self, text: str) -> None:
        """A line that stays, for whoever sits there, wherever the results go."""
        self.clear()
        self.lines += 1
        _write(self._fd, f"{_plain(text)}\n")

    def show(self, lines: Iterable[str]) -> None:
        """Results, redacted already, on stdout; a verdict at a line's start has its colour."""
        self.clear()
        if not (text := "".join(f"{visible_line(each)}\n" for each in lines)):
            return
        self._said, self.lines = time.monotonic(), self.lines + text.count("\n")
        for words, code in _COLOURS.items() if self.colour else ():
            text = re.sub(rf"(?m)^( {{0,2}})({words})(?= )", f"\\1\x1b[{code}m\\2\x1b[0m", text)
        _write(Terminal.out, text)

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
            _write(self._fd, "\x1b[A".join(["\r\x1b[K"] * self._shown))
            self._shown = 0


def _write(fd: int | None, text: str) -> None:
    """A terminal that is gone ends no drill."""
    rest = text.encode("utf-8", errors="replace")
    with suppress(OSError):
        while fd is not None and rest:
            rest = rest[os.write(fd, rest) :]


def _plain(text: str) -> str:
    from rke2_acceptance.applylog.redaction.redact import redact

    return "".join(char for char in redact(text) if char.isprintable())
