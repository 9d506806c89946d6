"""The time that `--wait` allows, which discovery and the health checks share.

All attempts are one run, so that it logs in once, and those that are expected to fail reach
neither the history nor the webhook.
"""

import time
from typing import Final

import pytest

from rke2_acceptance.session.health import settings
lazy from rke2_acceptance.session.output.live import LiveLine

_PAUSES: Final = (2.0, 5.0, 10.0, 15.0)
"""The seconds between attempts. The last value repeats, which spares a cluster that struggles."""


class WaitBudget:
    """Paces the attempts of a run. Without `--wait`, it has no time from the start."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._started = time.monotonic()
        self.pause_count = 0

    @property
    def remaining(self) -> float:
        """The seconds in which another attempt may begin."""
        return max(0.0, self._started + self._seconds - time.monotonic())

    def pause(self, live: LiveLine, problem: str) -> None:
        """Sleep until the next attempt, and show the problem that is waited out."""
        pause = _PAUSES[min(self.pause_count, len(_PAUSES) - 1)]
        self.pause_count += 1
        end = time.monotonic() + min(pause, self.remaining)
        while (seconds := end - time.monotonic()) > 0:
            live.show_progress(f"waiting, {self.remaining:.0f} s left: {problem}")
            time.sleep(min(seconds, 1.0))

    def cancel(self) -> None:
        """Give up the remaining time, because waiting cannot solve the problem."""
        self._seconds = 0.0

    def describe(self) -> str:
        """Return the note that says how long the run has waited."""
        elapsed = time.monotonic() - self._started
        limit = ", which used up --wait" if 0 < self._seconds <= elapsed else ""
        return (
            f"waited {elapsed:.0f} s{limit}; this is the result of attempt {self.pause_count + 1}"
        )


_BUDGET: Final = pytest.StashKey[WaitBudget]()


def get_wait_budget(config: pytest.Config) -> WaitBudget:
    """Return the run's budget, whose time starts at the first call."""
    seconds = settings.parse_duration(config.option.rke2_wait or "") or 0
    return config.stash.setdefault(_BUDGET, WaitBudget(seconds))
