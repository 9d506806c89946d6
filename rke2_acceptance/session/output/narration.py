"""A drill as it goes: its steps stay on the screen, and below them what Ctrl-C does now."""

from __future__ import annotations

import time
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from rke2_acceptance.applylog.redaction.redact import redact
from rke2_acceptance.applylog.visible import one_line
from rke2_acceptance.report.layout import wrapped

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rke2_acceptance.session.output.live import LiveLine


@dataclass
class Narration:
    """Follows the lines that one drill writes to the log.

    Attributes:
        on_interrupt: what Ctrl-C does now.
        undone: the word and the sentence that stand below its verdict, once it is over.
    """

    live: LiveLine
    on_interrupt: Callable[[], str]
    undone: tuple[str, str] | None = None
    _lanes: dict[str, str] = field(default_factory=dict)
    _since: float = 0.0
    _away: float = 0.0

    def step(self, fields: Mapping[str, Any]) -> None:
        """Show a step that is meant for a person."""
        for word in ("undone", "whole"):
            if isinstance(fields.get(word), str):
                self.undone = word.upper(), fields[word]
        if said := fields.get("said"):
            mark = fields.get("mark", "ok")
            margin = f"  {datetime.now(UTC):%H:%M:%S}Z  {mark:<6} "
            room = self.live.size().columns - 1
            self.live.on_step(mark, wrapped(margin, one_line(redact(said)), room=room))
            self.live.footer = self._footer
            self.live.say("")

    def sample(self, change: Mapping[str, Any]) -> None:
        """Take in that a connection to the API has changed its state."""
        if change.get("target") in {"new", "reused"}:
            self._away, self._since = self._so_far(), time.monotonic()
            self._lanes = {**self._lanes, change["target"]: change["to"]}

    def _so_far(self) -> float:
        return self._away + (
            time.monotonic() - self._since if "down" in self._lanes.values() else 0
        )

    def _footer(self) -> str:
        states = set(self._lanes.values())
        state = "AWAY" if "down" in states else "answering" if states == {"up"} else "not seen"
        api = (
            f"API through the VIP: {state}, {self._so_far():.1f} s away so far.  " if states else ""
        )
        return f"{api}Ctrl-C once = {self.on_interrupt()}."
