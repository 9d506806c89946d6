"""The signal handling, retries and sync loop that `rke2 server` and `rke2 agent` share."""

from __future__ import annotations

import contextlib
import http.client
import itertools
import signal
import threading
import time
from typing import TYPE_CHECKING, Final, NoReturn

from . import containers, journal
from .api import ApiError

if TYPE_CHECKING:
    import subprocess
    from collections.abc import Callable, Iterator
    from types import FrameType

SYNC_INTERVAL_SECONDS: Final = 2.0
"""The interval between two checks of what should be running."""

API_ERRORS: Final = (ApiError, OSError, http.client.HTTPException)
"""The exceptions that a failed API request raises."""

_FULL_SYNC_EVERY_ROUNDS: Final = 5
_POLL_INTERVAL_SECONDS: Final = 0.25
_POLLS_PER_MESSAGE: Final = 80


def install_exit_handlers() -> None:
    """Make SIGTERM and SIGINT exit with status 0, which stops the kubelet but no container."""
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, _exit_on_signal)


def retry_until_success(description: str, action: Callable[[], None]) -> None:
    """Call `action` repeatedly until it no longer raises an API error."""
    while True:
        try:
            action()
        except API_ERRORS as error:
            journal.info(f"Waiting to {description}: {error}")
            time.sleep(SYNC_INTERVAL_SECONDS / 2)
        else:
            return


def wait_until(condition: Callable[[], bool], message: str) -> None:
    """Wait until the condition is true, and log the message about every 20 seconds until then."""
    for polls in itertools.count():
        if condition():
            return
        if polls % _POLLS_PER_MESSAGE == 0:
            journal.info(message)
        time.sleep(_POLL_INTERVAL_SECONDS)


def wait_until_replaced(component: str) -> None:
    """Wait until no container from an earlier manifest of the static pod is running."""
    while component in containers.list_outdated_pods():
        time.sleep(SYNC_INTERVAL_SECONDS / 4)


def run_sync_loop(
    kubelet: subprocess.Popen[bytes], sync: Callable[[], None], full_sync: Callable[[], None]
) -> int:
    """Call `sync` in a loop until the kubelet exits, and then return the exit status 1.

    Every fifth round also calls `full_sync`.
    """
    rounds = 0
    while kubelet.poll() is None:
        sync()
        if rounds % _FULL_SYNC_EVERY_ROUNDS == 0:
            full_sync()
        rounds += 1
        time.sleep(SYNC_INTERVAL_SECONDS)
    journal.fatal(f"Kubelet exited: exit status {kubelet.returncode}")
    return 1


@contextlib.contextmanager
def keep_containers_running() -> Iterator[None]:
    """Keep a container running for each current manifest, for the duration of the block."""
    stopping = threading.Event()
    threading.Thread(target=_restart_containers_loop, args=(stopping,), daemon=True).start()
    try:
        yield
    finally:
        stopping.set()


def _restart_containers_loop(stop_event: threading.Event) -> None:
    """Restart stopped and outdated containers at regular intervals until the event is set."""
    while True:
        containers.stop_outdated_containers()
        containers.start_stopped_containers()
        if stop_event.wait(SYNC_INTERVAL_SECONDS):
            return


def _exit_on_signal(signal_number: int, frame: FrameType | None) -> NoReturn:
    """Log the request to stop, and exit with status 0."""
    del signal_number, frame
    journal.info("Shutdown request received")
    raise SystemExit(0)
