"""Prints progress lines that say what is running and how long it took."""

import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

_HEARTBEAT_INTERVAL_SECONDS: Final = 15.0


def print_line(text: str) -> None:
    """Print one line and flush it, so that it also appears immediately in a pipe."""
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


@contextmanager
def progress_step(description: str) -> Iterator[None]:
    """Print `description`, a heartbeat every 15 seconds, and finally the elapsed time."""
    started = time.monotonic()
    done = threading.Event()

    def heartbeat() -> None:
        while not done.wait(_HEARTBEAT_INTERVAL_SECONDS):
            print_line(f"    … {description}: {time.monotonic() - started:.0f} s so far")

    print_line(f"  {description}")
    watcher = threading.Thread(target=heartbeat, daemon=True)
    watcher.start()
    outcome = "failed after"
    try:
        yield
        outcome = "done in"
    finally:
        done.set()
        watcher.join()
        print_line(f"    {outcome} {time.monotonic() - started:.1f} s")
