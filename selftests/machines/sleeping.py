"""A pytest plugin that emulates a workstation which sleeps once a drill has confirmed its fault.

The process is stopped for `SLEEP_SECONDS`, and `time.monotonic` does not count that time.
"""

import os
import subprocess
import threading
import time

from rke2_acceptance.cluster.queries.milestones import FAULT_CONFIRMED
from rke2_acceptance.records.applylog.ledger import Ledger

_real_monotonic = time.monotonic
_real_append = Ledger.append


class HeldClock:
    """A monotonic clock that leaves out the time for which the process was stopped."""

    def __init__(self):
        self._lock = threading.RLock()
        self._slept = 0.0

    def __call__(self):
        with self._lock:
            return _real_monotonic() - self._slept

    def suspend_process(self, seconds):
        pid = os.getpid()
        script = f"kill -STOP {pid}; sleep {seconds}; kill -CONT {pid}"
        with self._lock:
            started = _real_monotonic()
            subprocess.run(["/bin/sh", "-c", script], check=True)
            self._slept += _real_monotonic() - started


def pytest_configure():
    """Replace the monotonic clock, and watch the lines that are written to the apply log."""
    clock = HeldClock()

    def append(ledger, kind, /, **fields):
        line = _real_append(ledger, kind, **fields)
        if fields.get("step") == FAULT_CONFIRMED:
            clock.suspend_process(int(os.environ["SLEEP_SECONDS"]))
        return line

    time.monotonic = clock
    Ledger.append = append
