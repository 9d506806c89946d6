"""What a login shell prints before a command is no part of its answer."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from rke2_acceptance.inventory.preamble import MARKER

NOISY: Final = "the login shell prints text before each answer (see ~/.bashrc); it is left out"
_KEPT: Final = 64 * 1024


@dataclass(slots=True)
class LoginNoise:
    """Of one stream. If it is never `over`, the command was not begun, and `text` says why."""

    text: bytes = b""
    over: bool = False

    def without(self, data: bytes) -> bytes:
        """What of the stream's next bytes is the answer."""
        if self.over:
            return data
        noise, marker, answer = (self.text + data).partition(MARKER)
        self.text, self.over = noise[-_KEPT:], bool(marker)
        return answer
