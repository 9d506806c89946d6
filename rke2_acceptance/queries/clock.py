"""How far a host's clock is ahead of this machine's."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.queries.requests import CommandResult

if TYPE_CHECKING:
    from rke2_acceptance.queries.requests import Result

CLOCK_COMMAND = "date -u +%s.%N"
"""The command that `measured_skew` reads."""

_EPOCH = re.compile(rb"\s*(\d{9,11}(?:\.\d{1,9})?)\s*")


@dataclass(frozen=True, slots=True)
class Skew:
    """How far a host's clock is ahead of this machine's: seconds, and how exactly that is known.

    Measured against the middle of the command's round trip, hence within half of it.
    """

    ahead: float
    within: float

    def exceeds(self, limit: float) -> bool:
        """Whether it is certain that the clocks differ by more than `limit`."""
        return abs(self.ahead) - self.within > limit


def parse_skew(result: Result) -> Skew | None:
    """The clock of the host that answered `date -u +%s.%N`, None if that is no time."""
    if not isinstance(result, CommandResult) or result.rc != 0:
        return None
    epoch = _EPOCH.fullmatch(result.stdout)
    if epoch is None:
        return None
    half = result.seconds / 2
    return Skew(float(epoch[1]) - (result.at.timestamp() + half), half)
