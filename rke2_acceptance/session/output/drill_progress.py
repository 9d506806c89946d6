"""Shows a running drill: its steps, and below them the API's state and what Ctrl-C would do."""

from __future__ import annotations

import time
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from rke2_acceptance.applylog.describe import format_api_label
from rke2_acceptance.applylog.escaping import to_single_line
from rke2_acceptance.applylog.redaction.redact import redact
from rke2_acceptance.drills.recovery import RECOVERY_LABELS
from rke2_acceptance.report.layout import wrap_text

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rke2_acceptance.session.output.live import LiveLine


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
            margin = f"  {datetime.now(UTC):%H:%M:%S}Z  {mark:<6} "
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
