"""One host's connection: made when first needed, remembered when it fails, renewed once."""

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
    """The one connection to a host, shared by all threads.

    `show_progress` is told what is being waited for. Without a `backoff`, as for a node, a first attempt
    that failed at the door is not repeated by itself.

    At most two attempts are made per batch (see `allow_reconnect`): the first, and one more after the first
    failed at the door or an established connection was lost. Between two attempts at least
    `backoff` seconds pass, because a rate limit answers a storm with a longer silence. What is
    refused for good (host key, credentials) is never tried again.
    """

    def __init__(
        self,
        peer: Peer,
        dial: _Dial,
        show_progress: Callable[[str], object],
        backoff: float | None = None,
    ) -> None:
        self.peer, self._dial, self._show_progress, self._backoff = (
            peer,
            dial,
            show_progress,
            backoff,
        )
        self._lock = threading.Lock()
        self._attempt: Future[SshConnection] | None = None
        self.current_connection: SshConnection | None = None
        self._failure: TransportError | None = None
        self._remaining_attempts = _MAX_ATTEMPTS
        self._last_attempt_at = _NEVER
        self._last_error_message = ""
        self._closed = threading.Event()

    def get_connection(self, deadline: Deadline) -> SshConnection:
        """The live connection, made now if there is none; a known `TransportError` is raised at once.

        Connecting goes on in the background when `deadline` passes, for whoever asks next.
        """
        with self._lock:
            if self.current_connection is not None:
                if self.current_connection.is_active():
                    return self.current_connection
                lost, self.current_connection = self.current_connection.build_lost_error(), None
                self._last_error_message = lost.finding.observed
                if self._remaining_attempts <= 0:
                    self._failure = TransportError(lost.finding, "it was already renewed once")
            if self._failure is not None:
                raise self._failure.copy()
            if (attempt := self._attempt) is None:
                attempt = self._attempt = Future()
                # Not an executor: its threads are waited for when the interpreter exits.
                threading.Thread(target=self._connect, args=(attempt,), daemon=True).start()
        try:
            return attempt.result(deadline.remaining)
        except TimeoutError:
            before = self._last_error_message and f"before that: {self._last_error_message}"
            raise TransportError(
                self.peer.build_connect_finding(f"waited {deadline.timeout:g} s", before)
            ) from None
        except TransportError as error:
            raise error.copy() from None

    def allow_reconnect(self) -> None:
        """Allow new attempts for a new batch; they still wait for the back-off."""
        with self._lock:
            if isinstance(self._failure, AuthenticationError) or self._closed.is_set():
                return
            self._failure = None
            self._remaining_attempts = _MAX_ATTEMPTS if self._last_attempt_at == _NEVER else 1

    def close(self) -> None:
        """End the connection for good."""
        self._closed.set()
        with self._lock:
            self._failure = TransportError(
                f"{self.peer.name}: the connection was closed by this run"
            )
            connection, self.current_connection = self.current_connection, None
        if connection is not None:
            connection.close()

    def _connect(self, attempt: Future[SshConnection]) -> None:
        try:
            connection = self._dial_with_backoff()
        except TransportError as error:
            self._record_failure(attempt, error)
        except Exception as error:
            # A thread that just died would leave everybody waiting.
            text = f"{type(error).__name__}: {to_printable_line(str(error))}"
            self._record_failure(
                attempt, TransportError(f"connecting to {self.peer.name} fails", text)
            )
        else:
            with self._lock:
                self._attempt = None
                self.current_connection = connection
            attempt.set_result(connection)
            if self._closed.is_set():
                connection.close()

    def _record_failure(self, attempt: Future[SshConnection], error: TransportError) -> None:
        error = type(error)(
            build_error_finding(error, self.peer.name, f"no SSH login on {self.peer.name}")
        )
        with self._lock:
            self._attempt = None
            # The bastion's connection was lost while this one was made through it: that says
            # nothing about this host.
            if not isinstance(error, ConnectionLostError) or self._remaining_attempts <= 0:
                self._failure = error
        attempt.set_exception(error)

    def _dial_with_backoff(self) -> SshConnection:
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
