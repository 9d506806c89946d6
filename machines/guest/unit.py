"""What `rke2 server` and `rke2 agent` share: their end, their patience, their rounds."""

from __future__ import annotations

import contextlib
import http.client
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
"""Seconds between two looks at what should run."""

API_ERRORS: Final = (ApiError, OSError, http.client.HTTPException)
"""What a question to the API raises when it is not answered as it should."""

_FULL_SYNC_EVERY_ROUNDS: Final = 5


def install_exit_handlers() -> None:
    """SIGTERM and SIGINT end the process with rc 0; containers go on, the kubelet does not."""
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, _exit_on_signal)


def retry_until_success(description: str, action: Callable[[], None]) -> None:
    """Try it until the API takes it."""
    while True:
        try:
            action()
        except API_ERRORS as reason:
            journal.info(f"Waiting to {description}: {reason}")
            time.sleep(SYNC_INTERVAL_SECONDS / 2)
        else:
            return


def run_sync_loop(
    kubelet: subprocess.Popen[bytes], sync: Callable[[], None], full_sync: Callable[[], None]
) -> int:
    """Look after the node, every fifth time thoroughly, until its kubelet ends; our exit status."""
    rounds = 0
    while kubelet.poll() is None:
        sync()
        if rounds % _FULL_SYNC_EVERY_ROUNDS == 0:
            full_sync()
        rounds += 1
        time.sleep(SYNC_INTERVAL_SECONDS)
    journal.fatal(f"Kubelet exited with status {kubelet.returncode}")
    return 1


@contextlib.contextmanager
def keep_containers_running() -> Iterator[None]:
    """Inside, a container that has a manifest and does not run is started."""
    stopping = threading.Event()
    threading.Thread(target=_restart_containers_loop, args=(stopping,), daemon=True).start()
    try:
        yield
    finally:
        stopping.set()


def _restart_containers_loop(stop_event: threading.Event) -> None:
    while True:
        containers.start_stopped_containers()
        if stop_event.wait(SYNC_INTERVAL_SECONDS):
            return


def _exit_on_signal(signal_number: int, frame: FrameType | None) -> NoReturn:
    del frame
    journal.info(f"Received signal {signal.Signals(signal_number).name}, stopping the kubelet")
    raise SystemExit(0)
