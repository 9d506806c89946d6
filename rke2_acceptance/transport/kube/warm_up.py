"""Opens the first connections to the API while a run is still working out what to request."""

from __future__ import annotations

import threading
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Final

from rke2_acceptance.transport.deadline import Deadline
from rke2_acceptance.transport.errors import EndpointError, TransportError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

MAX_CONNECTIONS: Final = 4
"""More connections would cost more time for TLS handshakes than they save in round trips."""
_SHARING_SECONDS: Final = 0.2
"""How long requests prefer waiting for one of these connections to opening another one."""


class WarmUp:
    """Calls `connect` in `count` threads, and lets the first requests share those connections.

    A failure is not reported here, because the first request runs into it again.
    """

    def __init__(self, connect: Callable[[], None], count: int) -> None:
        self._ready = threading.Semaphore(0)
        self._sharing: Deadline | None = None
        for _ in range(count):
            threading.Thread(target=self._run, args=(connect,), name="warm-up", daemon=True).start()

    @contextmanager
    def wait_for_turn(self) -> Iterator[None]:
        """Wait until one of the connections is free. A slow link or API ends the sharing."""
        self._sharing = self._sharing or Deadline(_SHARING_SECONDS)
        has_turn = self._ready.acquire(timeout=self._sharing.remaining)
        try:
            yield
        finally:
            if has_turn:
                self._ready.release()

    def _run(self, connect: Callable[[], None]) -> None:
        """Open one connection, and then let one more request through."""
        try:
            with suppress(EndpointError, TransportError):
                connect()
        finally:
            self._ready.release()
