"""A drill as it goes: its steps stay on the screen, and below them what Ctrl-C does now."""

from __future__ import annotations

import time
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from rke2_acceptance.applylog.escaping import to_single_line
from rke2_acceptance.applylog.redaction.redact import redact
from rke2_acceptance.report.layout import wrap_text

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rke2_acceptance.session.output.live import LiveLine


@dataclass
class DrillProgress:
    """Follows the lines that one drill writes to the log.

    Attributes:
        on_interrupt: what Ctrl-C does now.
        recovery_line: the word and the sentence that stand below its verdict, once it is over.
    """

    live: LiveLine
    on_interrupt: Callable[[], str]
    recovery_line: tuple[str, str] | None = None
    _connection_states: dict[str, str] = field(default_factory=dict)
    _last_change_at: float = 0.0
    _outage_seconds: float = 0.0

    def show_step(self, fields: Mapping[str, Any]) -> None:
        """Show a step that is meant for a person."""
        for word in ("undone", "whole"):
            if isinstance(fields.get(word), str):
                self.recovery_line = word.upper(), fields[word]
        if said := fields.get("said"):
            mark = fields.get("mark", "ok")
            margin = f"  {datetime.now(UTC):%H:%M:%S}Z  {mark:<6} "
            room = self.live.get_terminal_size().columns - 1
            self.live.on_step(mark, wrap_text(margin, to_single_line(redact(said)), max_width=room))
            self.live.footer = self._format_footer
            self.live.show_progress("")

    def record_api_change(self, change: Mapping[str, Any]) -> None:
        """Take in that a connection to the API has changed its state."""
        if change.get("target") in {"new", "reused"}:
            self._outage_seconds, self._last_change_at = self._get_total_outage(), time.monotonic()
            self._connection_states = {**self._connection_states, change["target"]: change["to"]}

    def _get_total_outage(self) -> float:
        return self._outage_seconds + (
            time.monotonic() - self._last_change_at
            if "down" in self._connection_states.values()
            else 0
        )

    def _format_footer(self) -> str:
        states = set(self._connection_states.values())
        state = "AWAY" if "down" in states else "answering" if states == {"up"} else "not seen"
        api = (
            f"API through the VIP: {state}, {self._get_total_outage():.1f} s away so far.  "
            if states
            else ""
        )
        return f"{api}Ctrl-C once = {self.on_interrupt()}."
