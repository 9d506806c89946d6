"""Wire-level answers: what one command answers, whatever the model says.

`host` and `pod` (`namespace/name`) are globs; `command` is searched in the line as it was sent.
"""

import asyncio
import re
from dataclasses import dataclass, field
from enum import Enum, auto
from fnmatch import fnmatchcase

from rke2_acceptance.compat.scenarios import is_meant_for_older_command

LOCALE_WARNING = b"bash: warning: setlocale: LC_ALL: cannot change locale (es_ES.UTF-8)\n"
FILLER_BLOCK = b"0123456789abcdef" * 4095 + b"0123456789abcde\n"


@dataclass(frozen=True, slots=True)
class StderrNoise:
    """`size` bytes that commands print on stderr beside their answer; one `block` at least."""

    host: str
    command: re.Pattern[str]
    size: int
    block: bytes = FILLER_BLOCK

    def count_blocks(self, host: str, line: str) -> int:
        """How many blocks this command line prints on this host."""
        if not fnmatchcase(host, self.host) or not self.command.search(line):
            return 0
        return max(1, self.size // len(self.block))


class CutLocation(Enum):
    """What is cut in the middle of an answer."""

    BASTION = auto()
    NODE = auto()


@dataclass(slots=True)
class PendingLinkCut:
    """A link that breaks so many `times` after a command has done its work, before its answer."""

    host: str
    command: re.Pattern[str]
    location: CutLocation = CutLocation.BASTION
    times: int = 1

    def consume_if_matches(self, host: str, line: str) -> bool:
        """Whether the link breaks now; that is counted."""
        if self.times < 1 or not fnmatchcase(host, self.host) or not self.command.search(line):
            return False
        self.times -= 1
        return True


@dataclass(slots=True)
class CannedReply:
    """One answer (contract: design, section 2.6).

    Attributes:
        times: how many calls it still answers; None is all.
        after: seconds before the answer; infinity hangs.
        repeat: how often stdout and stderr are sent (floods without keeping them in memory).
        cut: the link that breaks after the answer's first bytes, instead of an exit status.
        signal: the signal name the command dies of, instead of an exit status.
    """

    command: re.Pattern[str]
    host: str | None = None
    pod: str | None = None
    stdout: bytes = b""
    stderr: bytes = b""
    rc: int = 0
    times: int | None = None
    after: float = 0.0
    repeat: int = 1
    cut: CutLocation | None = None
    signal: str | None = None
    use_count: int = field(default=0, compare=False)

    def matches_host_command(self, host: str, line: str) -> bool:
        """Whether it answers this command line on this host."""
        return self.host is not None and fnmatchcase(host, self.host) and self._matches(line)

    def matches_pod_command(self, pod: str, line: str) -> bool:
        """Whether it answers this line executed inside this pod."""
        return self.pod is not None and fnmatchcase(pod, self.pod) and self._matches(line)

    def _matches(self, line: str) -> bool:
        left = self.times is None or self.use_count < self.times
        matches = left and self.command.search(line) is not None
        return matches and not is_meant_for_older_command(self.command, line)

    async def consume_and_wait(self) -> None:
        """Count this answer as given and wait as long as it wants."""
        self.use_count += 1
        if self.after:
            await asyncio.sleep(self.after)
