"""Manages one host's connection: connects on first use, caches failures, reconnects once."""

from __future__ import annotations

import threading
import time
from concurrent.futures import Future
from typing import TYPE_CHECKING

from rke2_acceptance.transport.errors import (
    AuthenticationError,
    ConnectFailedError,
    ConnectionLostError,
    TransportError,
    build_error_finding,
)
from rke2_acceptance.transport.text import to_printable_line

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.transport.deadline import Deadline
    from rke2_acceptance.transport.ssh.connection import SshConnection
    from rke2_acceptance.transport.ssh.peer import Peer

    _Dial = Callable[[Peer], SshConnection]

_MAX_ATTEMPTS = 2
_NEVER = float("-inf")


class HostConnector:
    """The single connection to a host, shared by all threads.

    At most two attempts are made per batch (see `allow_reconnect`): the first, and one more if that
    failed before the key exchange ended or an established connection was lost. Attempts are at
    least `backoff` seconds apart, because a rate limiter blocks rapid retries for longer. Without a
    `backoff`, as for a node, a failed first attempt is not retried automatically. A rejected host
    key or rejected credentials are never retried.

    `show_progress` is called with a description of each wait.
    """

    def __init__(
        self,
        peer: Peer,
        dial: _Dial,
        show_progress: Callable[[str], object],
        backoff: float | None = None,
    ) -> None:
        self.peer, self._dial = peer, dial
        self._show_progress, self._backoff = show_progress, backoff
        self._lock = threading.Lock()
        self._attempt: Future[SshConnection] | None = None
        self.current_connection: SshConnection | None = None
        self._failure: TransportError | None = None
        self._remaining_attempts = _MAX_ATTEMPTS
        self._last_attempt_at = _NEVER
        self._last_error_message = ""
        self._closed = threading.Event()

    def get_connection(self, deadline: Deadline) -> SshConnection:
        """Return the live connection, connecting if necessary, or raise `TransportError`.

        A cached failure is raised at once. If the deadline passes, the attempt continues in the
        background for the next caller.
        """
        with self._lock:
            if self.current_connection is not None:
                if self.current_connection.is_active():
                    return self.current_connection
                lost, self.current_connection = self.current_connection.build_lost_error(), None
                self._last_error_message = lost.finding.observed
                if self._remaining_attempts <= 0:
                    self._failure = TransportError(lost.finding, "already reconnected once")
            if self._failure is not None:
                raise self._failure.copy()
            if (attempt := self._attempt) is None:
                attempt = self._attempt = Future()
                # An executor is avoided because its threads would block the interpreter's exit.
                threading.Thread(target=self._connect, args=(attempt,), daemon=True).start()
        try:
            return attempt.result(deadline.remaining)
        except TimeoutError:
            previous_error = self._last_error_message and f"before that: {self._last_error_message}"
            raise TransportError(
                self.peer.build_connect_finding(
                    f"timed out after {deadline.timeout:g} s", previous_error
                )
            ) from None
        except TransportError as error:
            raise error.copy() from None

    def allow_reconnect(self) -> None:
        """Allow new connection attempts for a new batch. The backoff still applies."""
        with self._lock:
            if isinstance(self._failure, AuthenticationError) or self._closed.is_set():
                return
            self._failure = None
            self._remaining_attempts = _MAX_ATTEMPTS if self._last_attempt_at == _NEVER else 1

    def close(self) -> None:
        """Close the connection permanently."""
        self._closed.set()
        with self._lock:
            self._failure = TransportError(
                f"{self.peer.name}: the connection was closed by this run"
            )
            connection, self.current_connection = self.current_connection, None
        if connection is not None:
            connection.close()

    def _connect(self, attempt: Future[SshConnection]) -> None:
        """Connect in a background thread, and complete `attempt` with the outcome."""
        try:
            connection = self._dial_with_backoff()
        except TransportError as error:
            self._record_failure(attempt, error)
        except Exception as error:
            # If this thread died silently, every caller would keep waiting.
            text = f"{type(error).__name__}: {to_printable_line(str(error))}"
            self._record_failure(
                attempt, TransportError(f"connecting to {self.peer.name} failed", text)
            )
        else:
            with self._lock:
                self._attempt = None
                self.current_connection = connection
            attempt.set_result(connection)
            if self._closed.is_set():
                connection.close()

    def _record_failure(self, attempt: Future[SshConnection], error: TransportError) -> None:
        """Fail the attempt, and cache the error for later callers if it concerns this host."""
        error = type(error)(
            build_error_finding(error, self.peer.name, f"no SSH login on {self.peer.name}")
        )
        with self._lock:
            self._attempt = None
            # Losing the bastion's connection while connecting through it says nothing about this
            # host, so that error is cached only when no attempts remain.
            if not isinstance(error, ConnectionLostError) or self._remaining_attempts <= 0:
                self._failure = error
        attempt.set_exception(error)

    def _dial_with_backoff(self) -> SshConnection:
        """Wait for the backoff and connect, retrying while attempts remain."""
        name = self.peer.name
        while True:
            if (pause := self._last_attempt_at + (self._backoff or 0) - time.monotonic()) > 0:
                self._show_progress(
                    f"waiting {pause:.1f} s to connect to {name} again ({self._last_error_message})"
                )
                if self._closed.wait(pause):
                    raise TransportError(f"{name}: the connection was closed by this run")
            self._remaining_attempts -= 1
            try:
                return self._dial(self.peer)
            except ConnectFailedError as error:
                if self._backoff is None or self._remaining_attempts <= 0:
                    raise
                self._last_error_message = error.finding.observed
            finally:
                self._last_attempt_at = time.monotonic()
