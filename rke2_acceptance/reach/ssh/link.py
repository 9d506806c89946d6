"""One host's connection: made when first needed, remembered when it fails, renewed once."""

from __future__ import annotations

import threading
import time
from concurrent.futures import Future
from typing import TYPE_CHECKING

from rke2_acceptance.reach.errors import (
    LinkError,
    LinkLostError,
    NotConnectedError,
    RejectedError,
    completed,
)
from rke2_acceptance.reach.text import printable

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.reach.deadline import Deadline
    from rke2_acceptance.reach.ssh.connection import Connection
    from rke2_acceptance.reach.ssh.peer import Peer

    _Dial = Callable[[Peer], Connection]

_TRIES = 2
_NEVER = float("-inf")


class Link:
    """The one connection to a host, shared by all threads.

    `say` is told what is being waited for. Without a `backoff`, as for a node, a first attempt
    that failed at the door is not repeated by itself.

    At most two attempts are made per batch (see `renew`): the first, and one more after the first
    failed at the door or an established connection was lost. Between two attempts at least
    `backoff` seconds pass, because a rate limit answers a storm with a longer silence. What is
    refused for good (host key, credentials) is never tried again.
    """

    def __init__(
        self, peer: Peer, dial: _Dial, say: Callable[[str], object], backoff: float | None = None
    ) -> None:
        self.peer, self._dial, self._say, self._backoff = peer, dial, say, backoff
        self._lock = threading.Lock()
        self._attempt: Future[Connection] | None = None
        self.live: Connection | None = None
        self._failure: LinkError | None = None
        self._tries = _TRIES
        self._last_try = _NEVER
        self._trouble = ""
        self._closed = threading.Event()

    def connection(self, deadline: Deadline) -> Connection:
        """The live connection, made now if there is none; a known `LinkError` is raised at once.

        Connecting goes on in the background when `deadline` passes, for whoever asks next.
        """
        with self._lock:
            if self.live is not None:
                if self.live.is_active():
                    return self.live
                lost, self.live = self.live.lost(), None
                self._trouble = lost.finding.seen
                if self._tries <= 0:
                    self._failure = LinkError(lost.finding, "it was already renewed once")
            if self._failure is not None:
                raise self._failure.again()
            if (attempt := self._attempt) is None:
                attempt = self._attempt = Future()
                # Not an executor: its threads are waited for when the interpreter exits.
                threading.Thread(target=self._connect, args=(attempt,), daemon=True).start()
        try:
            return attempt.result(deadline.remaining)
        except TimeoutError:
            before = self._trouble and f"before that: {self._trouble}"
            raise LinkError(self.peer.unreachable(f"waited {deadline.limit:g} s", before)) from None
        except LinkError as error:
            raise error.again() from None

    def renew(self) -> None:
        """Allow new attempts for a new batch; they still wait for the back-off."""
        with self._lock:
            if isinstance(self._failure, RejectedError) or self._closed.is_set():
                return
            self._failure = None
            self._tries = _TRIES if self._last_try == _NEVER else 1

    def close(self) -> None:
        """End the connection for good."""
        self._closed.set()
        with self._lock:
            self._failure = LinkError(f"{self.peer.name}: the connection was closed by this run")
            connection, self.live = self.live, None
        if connection is not None:
            connection.close()

    def _connect(self, attempt: Future[Connection]) -> None:
        try:
            connection = self._dial_patiently()
        except LinkError as error:
            self._fail(attempt, error)
        except Exception as error:
            # A thread that just died would leave everybody waiting.
            text = f"{type(error).__name__}: {printable(str(error))}"
            self._fail(attempt, LinkError(f"connecting to {self.peer.name} fails", text))
        else:
            with self._lock:
                self._attempt = None
                self.live = connection
            attempt.set_result(connection)
            if self._closed.is_set():
                connection.close()

    def _fail(self, attempt: Future[Connection], error: LinkError) -> None:
        error = type(error)(completed(error, self.peer.name, f"no SSH login on {self.peer.name}"))
        with self._lock:
            self._attempt = None
            # The bastion's connection was lost while this one was made through it: that says
            # nothing about this host.
            if not isinstance(error, LinkLostError) or self._tries <= 0:
                self._failure = error
        attempt.set_exception(error)

    def _dial_patiently(self) -> Connection:
        name = self.peer.name
        while True:
            if (pause := self._last_try + (self._backoff or 0) - time.monotonic()) > 0:
                self._say(f"waiting {pause:.1f} s to connect to {name} again ({self._trouble})")
                if self._closed.wait(pause):
                    raise LinkError(f"{name}: the connection was closed by this run")
            self._tries -= 1
            try:
                return self._dial(self.peer)
            except NotConnectedError as error:
                if self._backoff is None or self._tries <= 0:
                    raise
                self._trouble = error.finding.seen
            finally:
                self._last_try = time.monotonic()
