"""The live line: what is being waited for, how long already, and the limit."""

from __future__ import annotations

import os
import re
import shutil
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from rke2_acceptance.applylog.escaping import escape_invisible_and_newlines
from rke2_acceptance.session.arguments.options import Terminal

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

_MIN_PROGRESS_INTERVAL_SECONDS, _MAX_PROGRESS_INTERVAL_SECONDS = 30.0, 240.0
_VERDICT_COLORS = {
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
        preview_lines: what stands above it until it is printed for good.
        on_step: takes the mark and the lines of each step of a drill.
        printed_line_count: how many have been printed for good.
    """

    def __init__(self) -> None:
        self.use_color = False
        self.footer: Callable[[], str] | None = None
        self._fd = Terminal.stderr_fd
        self.is_tty = self._fd is not None and os.isatty(self._fd)
        self.preview_lines: list[str] = []
        self.on_step: Callable[[str, list[str]], None] = lambda _, lines: self.print_results(lines)
        self._last_output_at, self._progress_interval = (
            time.monotonic(),
            _MIN_PROGRESS_INTERVAL_SECONDS,
        )
        self._live_line_count = self.printed_line_count = 0

    def get_terminal_size(self) -> os.terminal_size:
        """Behind a pipe, or pytest's capturing, only our descriptor knows the terminal."""
        with suppress(OSError):
            if self._fd is not None and all(own := os.get_terminal_size(self._fd)):
                return own
        return shutil.get_terminal_size((100, 24))

    def show_progress(self, text: str) -> None:
        """Show a short text; a host's control characters never reach the terminal."""
        size = self.get_terminal_size()
        width, lines = min(100, size.columns) - 1, [text]
        if self.footer:
            doing, below = re.sub(r"^\S+: (?:waiting )?", "", text), self.footer()
            footer = [below] if len(below) + 2 <= width else below.split("  ")
            lines = [
                f"  {each}" for each in (doing and f"........   wait   {doing}", *footer) if each
            ]
        if self.is_tty:
            # What has scrolled away cannot be rewritten.
            lines = [
                _make_printable(e)[:width]
                for e in [*self.preview_lines, *lines][-max(3, size.lines // 2) :]
            ]
            self.clear()
            _write(self._fd, "\n".join(lines))
            self._live_line_count = len(lines)
        elif time.monotonic() - self._last_output_at >= self._progress_interval:
            self._last_output_at, self._progress_interval = (
                time.monotonic(),
                min(_MAX_PROGRESS_INTERVAL_SECONDS, 2 * self._progress_interval),
            )
            self.print_notice(_make_printable(lines[0])[:width])

    def print_notice(self, text: str) -> None:
        """A line that stays, for whoever sits there, wherever the results go."""
        self.clear()
        self.printed_line_count += 1
        _write(self._fd, f"{_make_printable(text)}\n")

    def print_results(self, lines: Iterable[str]) -> None:
        """Results, redacted already, on stdout; a verdict at a line's start has its colour."""
        self.clear()
        if not (text := "".join(f"{escape_invisible_and_newlines(each)}\n" for each in lines)):
            return
        self._last_output_at, self.printed_line_count = (
            time.monotonic(),
            self.printed_line_count + text.count("\n"),
        )
        for words, code in _VERDICT_COLORS.items() if self.use_color else ():
            text = re.sub(rf"(?m)^( {{0,2}})({words})(?= )", f"\\1\x1b[{code}m\\2\x1b[0m", text)
        _write(Terminal.stdout_fd, text)

    def show_wait(self, description: str, elapsed: float, timeout: float) -> None:
        """Show a wait: what, how long already, the limit."""
        self.show_progress(f"waiting until {description}: {elapsed:.0f} s of {timeout:.0f} s")

    def track_command(self, description: str, timeout: float) -> Callable[[str | None], None]:
        """Show what a long command does: call the result with that, or with None for no news."""
        began, doing = time.monotonic(), "begins"

        def show(now: str | None) -> None:
            nonlocal doing
            if now != doing:
                doing = now or doing
                elapsed = time.monotonic() - began
                self.show_progress(f"{description}: {doing} ({elapsed:.0f} s of {timeout:.0f} s)")

        return show

    def clear(self) -> None:
        """Remove the line before a lasting one is printed."""
        if self._live_line_count:
            _write(self._fd, "\x1b[A".join(["\r\x1b[K"] * self._live_line_count))
            self._live_line_count = 0


def _write(fd: int | None, text: str) -> None:
    """A terminal that is gone ends no drill."""
    rest = text.encode("utf-8", errors="replace")
    with suppress(OSError):
        while fd is not None and rest:
            rest = rest[os.write(fd, rest) :]


def _make_printable(text: str) -> str:
    from rke2_acceptance.applylog.redaction.redact import redact

    return "".join(char for char in redact(text) if char.isprintable())
