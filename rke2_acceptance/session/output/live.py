"""The progress line, which shows what the run is waiting for, and the steps of a running drill."""

import os
import re
import shutil
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from rke2_acceptance.common.messages.exhaustion import LostOutput
from rke2_acceptance.common.messages.text import drop_cut_words, shorten
from rke2_acceptance.drills.recovery import RECOVERY_LABELS
from rke2_acceptance.records.applylog.describe import format_api_label
from rke2_acceptance.records.applylog.escaping import escape_invisible_and_newlines, to_single_line
from rke2_acceptance.records.applylog.redaction.redact import redact
from rke2_acceptance.records.report.layout import wrap_text
from rke2_acceptance.session.arguments.options import Terminal

_MIN_PROGRESS_INTERVAL_SECONDS, _MAX_PROGRESS_INTERVAL_SECONDS = 30.0, 240.0
_SHARE_INTERVAL_SECONDS = 0.1
_MAX_PIPED_LINE_LENGTH = 240
_VERDICT_COLORS = {
    "PASS|GREEN|UNDONE|RECOVERED|ADOPTED:|HEALTH:|CUSTOM CHECKS:|PHASES? [^:]+:": "32",
    "ATTESTED|DEFERRED": "36",
    "FAIL|STOP|FROZEN|UNDO FAILED|UNDO NOT CONFIRMED": "1;31",
    "UNKNOWN|INCOMPLETE": "1;35",
    "ACCEPTED|BLOCKED|PAUSED|UNAUTHORIZED|note:": "33",
}


class LiveLine:
    """Writes progress to the terminal on which pytest was started, bypassing its capturing.

    On a terminal, the line is rewritten in place. In a pipe or in CI, a line is printed after half
    a minute and then less often, so that the log shows that a long wait is still running.

    Attributes:
        footer: Returns the text below the progress line during a drill.
        preview_lines: Lines that are shown above the progress line until they are printed.
        on_step: Receives the label and the lines of each step of a drill.
        printed_line_count: How many permanent lines have been printed.
    """

    def __init__(self, *, results_to_stderr: bool = False) -> None:
        self._results_fd = Terminal.stderr_fd if results_to_stderr else Terminal.stdout_fd
        self.use_color = False
        self._last_share_at = 0.0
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
        """Return the terminal's size from the saved descriptor, which works despite capturing."""
        with suppress(OSError):
            if self._fd is not None and all(size := os.get_terminal_size(self._fd)):
                return size
        return shutil.get_terminal_size((100, 24))

    def show_progress(self, text: str, *more_lines: str) -> None:
        """Show a short progress text, redacted and without control characters."""
        size = self.get_terminal_size()
        # A terminal echoes Ctrl-C as `^C`. If that wrapped, the line could not be erased.
        width = min(100, size.columns - 2) - 1
        lines = [text, *more_lines]
        if self.footer:
            status, footer_text = re.sub(r"^\S+: (?:waiting )?", "", text), self.footer()
            footer = [footer_text] if len(footer_text) + 2 <= width else footer_text.split("  ")
            lines = [
                f"  {line}" for line in (status and f"........   wait   {status}", *footer) if line
            ]
        if self.is_tty:
            # Lines that have scrolled off the screen cannot be rewritten.
            lines = [
                _make_printable(line)[:width]
                for line in [*self.preview_lines, *lines][-max(3, size.lines // 2) :]
            ]
            self.clear()
            _write(self._fd, "\n".join(lines))
            self._live_line_count = len(lines)
        elif time.monotonic() - self._last_output_at >= self._progress_interval:
            self._last_output_at, self._progress_interval = (
                time.monotonic(),
                min(_MAX_PROGRESS_INTERVAL_SECONDS, 2 * self._progress_interval),
            )
            # Nothing has to erase this line, so it may wrap.
            line = shorten(_make_printable(lines[0]), _MAX_PIPED_LINE_LENGTH)
            self.print_notice(drop_cut_words(line) if line.endswith("…") else line)

    def print_notice(self, text: str) -> None:
        """Print a permanent line on stderr, so that it is seen even if stdout is redirected."""
        self.clear()
        self.printed_line_count += 1
        _write(self._fd, f"{_make_printable(text)}\n")

    def print_results(self, lines: Iterable[str]) -> None:
        """Print already redacted lines on stdout, and colour a verdict at the start of a line."""
        self.clear()
        if not (text := "".join(f"{escape_invisible_and_newlines(line)}\n" for line in lines)):
            return
        self._last_output_at, self.printed_line_count = (
            time.monotonic(),
            self.printed_line_count + text.count("\n"),
        )
        for pattern, code in _VERDICT_COLORS.items() if self.use_color else ():
            text = re.sub(rf"(?m)^( {{0,2}})({pattern})(?= )", f"\\1\x1b[{code}m\\2\x1b[0m", text)
        _write(self._results_fd, text)

    def show_wait(self, description: str, elapsed: float, timeout: float, gate: str = "") -> None:
        """Show the condition that is being waited for, the elapsed time and the timeout."""
        # The times come first, because a long condition is cut off.
        status = f"waiting ({elapsed:.0f} s of {timeout:.0f} s) until {description}"
        self.show_progress(f"{gate}: {status}" if gate else status)

    def show_share(self, activity: str, done: int, total: int) -> None:
        """Show how much is done, at most ten times a second. `total` is 0 if it is not known."""
        if (now := time.monotonic()) - self._last_share_at >= _SHARE_INTERVAL_SECONDS:
            self._last_share_at = now
            share = f"{min(100, 100 * done // total)} %" if total else f"{done:,}"
            self.show_progress(f"{activity}: {share}")

    def track_command(self, description: str, timeout: float) -> Callable[[str | None], None]:
        """Return a function that shows the status of a long command.

        Call it with a new status, or with None to update only the elapsed time.
        """
        started, status = time.monotonic(), "starting"

        def show(new_status: str | None) -> None:
            nonlocal status
            if new_status != status:
                status = new_status or status
                elapsed = time.monotonic() - started
                self.show_progress(f"{description} ({elapsed:.0f} s of {timeout:.0f} s): {status}")

        return show

    def clear(self) -> None:
        """Erase the progress line, so that a permanent line can be printed."""
        if self._live_line_count:
            _write(self._fd, "\x1b[A".join(["\r\x1b[K"] * self._live_line_count))
            self._live_line_count = 0


def _write(fd: int | None, text: str) -> None:
    """Write the text and raise nothing, because a closed terminal must not end a drill."""
    remaining = text.encode("utf-8", errors="replace")
    try:
        while fd is not None and remaining:
            remaining = remaining[os.write(fd, remaining) :]
    except OSError as error:
        if fd == Terminal.stdout_fd:
            LostOutput.record(error)


def _make_printable(text: str) -> str:
    """Return the text redacted and without unprintable characters."""
    return "".join(char for char in redact(text) if char.isprintable())


@dataclass
class DrillProgress:
    """Displays the lines that one drill writes to the log.

    Attributes:
        on_interrupt: Returns a description of what Ctrl-C would do now.
        recovery_line: The label and the message to print below the verdict after the recovery.
    """

    live: LiveLine
    on_interrupt: Callable[[], str]
    has_vip: bool = True
    recovery_line: tuple[str, str] | None = None
    _connection_states: dict[str, str] = field(default_factory=dict)
    _last_change_at: float = 0.0
    _outage_seconds: float = 0.0

    def show_step(self, fields: Mapping[str, Any]) -> None:
        """Print a logged step if it has display text, and remember a successful recovery."""
        for name, label in RECOVERY_LABELS.items():
            if isinstance(fields.get(name), str):
                self.recovery_line = label, fields[name]
        if text := fields.get("said"):
            mark = fields.get("mark", "ok")
            # In capitals, the step that stops a service would look like the STOP of a failed gate.
            margin = f"  {datetime.now(UTC):%H:%M:%S}Z  {str(mark).lower():<6} "
            max_width = self.live.get_terminal_size().columns - 1
            self.live.on_step(
                mark, wrap_text(margin, to_single_line(redact(text)), max_width=max_width)
            )
            self.live.footer = self._format_footer
            self.live.show_progress("")

    def record_api_change(self, change: Mapping[str, Any]) -> None:
        """Update the footer's data when an API connection goes up or down."""
        if change.get("target") in {"new", "reused"}:
            self._outage_seconds, self._last_change_at = self._get_total_outage(), time.monotonic()
            self._connection_states = {**self._connection_states, change["target"]: change["to"]}

    def _get_total_outage(self) -> float:
        """Return the seconds for which the API has been down, including a current outage."""
        return self._outage_seconds + (
            time.monotonic() - self._last_change_at
            if "down" in self._connection_states.values()
            else 0
        )

    def _format_footer(self) -> str:
        """Format the status line with the API's availability and the effect of Ctrl-C."""
        states = set(self._connection_states.values())
        state = "DOWN" if "down" in states else "up" if states == {"up"} else "unknown"
        label = format_api_label(has_vip=self.has_vip)
        api = (
            f"{label}: {state}, {self._get_total_outage():.1f} s of downtime so far.  "
            if states
            else ""
        )
        return f"{api}Ctrl-C once = {self.on_interrupt()}."
