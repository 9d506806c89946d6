"""Ends a run at its deadline, even if it does not react to a signal."""

import signal
import threading
from collections.abc import Callable
from typing import Final

GRACE_SECONDS: Final = 10.0


class Deadline:
    """Sends SIGTERM to the main thread, and calls `abort` if the run still goes on after that."""

    def __init__(self, seconds: float, abort: Callable[[], None]) -> None:
        self.seconds, self.expired = seconds, False
        self._abort, self._cancelled = abort, threading.Event()
        threading.Thread(target=self._watch, name="deadline", daemon=True).start()

    def cancel(self) -> None:
        """Stop watching, because the run has ended."""
        self._cancelled.set()

    def _watch(self) -> None:
        """Send SIGTERM to the main thread at the deadline, and abort after a grace period."""
        if self._cancelled.wait(min(self.seconds, threading.TIMEOUT_MAX)):
            return
        self.expired = True
        signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGTERM)
        if not self._cancelled.wait(GRACE_SECONDS):
            self._abort()
