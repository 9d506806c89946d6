"""Manages one host's connection: connects on first use, caches failures, reconnects once."""

import contextlib
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, wait

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.transport.errors import (
    AuthenticationError,
    ConnectFailedError,
    ConnectionLostError,
    TransportError,
    build_error_finding,
    to_printable_line,
)
lazy from rke2_acceptance.cluster.queries.deadline import Deadline
lazy from rke2_acceptance.cluster.transport.ssh.connection import SshConnection
lazy from rke2_acceptance.cluster.transport.ssh.peer import Peer

_MAX_ATTEMPTS = 2
_NEVER = float("-inf")


class HostConnector:
    """The single connection to a host, shared by all threads.

    At most two attempts are made per batch (see `allow_reconnect`): the first, and one more if that
    failed before the key exchange ended or an established connection was lost. Attempts are at
    least `backoff` seconds apart, because a rate limiter blocks rapid retries for longer. Without a
    `backoff`, as for a node, a failed first attempt is not retried automatically. A rejected host
    key or rejected credentials are never retried. After two failed batches the pause doubles, so
    that waiting for a host to reboot stays within its rate limit.

    `show_progress` is called with a description of each wait.

    Attributes:
        parent: The connector of the host through which this one is reached, if any.
        backoff: The seconds between two attempts, or None for a host that nothing depends on.
        tcp_timeout: A shorter timeout for the TCP connection, if there is another route to try.
        is_guess: Whether discovery guessed the login, so that refusals must be limited.
        has_stream: Whether the latest attempt, or its retry, has opened a stream to the SSH port.
        host_key: The verified host key, once there has been a connection.
        failure: The cached reason why there is no connection.
    """

    def __init__(
        self,
        peer: Peer,
        dial: Callable[[HostConnector], SshConnection],
        show_progress: Callable[[str], object],
        parent: HostConnector | None = None,
    ) -> None:
        self.peer, self.parent = peer, parent
        self._dial, self._show_progress = dial, show_progress
        self.backoff: float | None = None
        self.tcp_timeout: float | None = None
        self.is_guess = False
        self.has_stream = False
        self.host_key: bytes | None = None
        self._lock = threading.Lock()
        self._attempt: Future[SshConnection] | None = None
        self.current_connection: SshConnection | None = None
        self.failure: TransportError | None = None
        self._remaining_attempts = _MAX_ATTEMPTS
        self._last_attempt_at = _NEVER
        self._failures_in_a_row = 0
        self._last_error_message = ""
        self._closed = threading.Event()

    @property
    def chain(self) -> list[HostConnector]:
        """Return the connectors on the way to the host, outermost first, and then this one."""
        return [*(self.parent.chain if self.parent else ()), self]

    @property
    def _keeps_failing(self) -> bool:
        """Return whether the host could not be reached in the last two batches."""
        return self._failures_in_a_row > 1

    def rename(self, peer: Peer) -> None:
        """Use another description of the same host in messages."""
        self.peer = peer
        if connection := self.current_connection:
            connection.peer = peer

    def call_with_reconnect[T](
        self, deadline: Deadline, operation: Callable[[SshConnection], T]
    ) -> T:
        """Call `operation` with the connection, and retry once if that was lost."""
        connection = self.get_connection(deadline)
        with contextlib.suppress(ConnectionLostError):
            return operation(connection)
        return operation(self.get_connection(deadline))

    def get_connection(self, deadline: Deadline) -> SshConnection:
        """Return the live connection, connecting if necessary, or raise `TransportError`.

        A cached failure is raised at once. If the deadline passes, the attempt continues in the
        background for the next caller.
        """
        if self.parent is not None:
            # Connect to the jump host first, so that its backoff is not mistaken for a timeout.
            self.parent.get_connection(deadline)
        with self._lock:
            if self.current_connection is not None:
                if self.current_connection.is_active():
                    return self.current_connection
                lost, self.current_connection = self.current_connection.build_lost_error(), None
                self._last_error_message = lost.finding.observed
                if self._remaining_attempts <= 0:
                    self.failure = TransportError(lost.finding, "already reconnected once")
            if self.failure is not None:
                raise self.failure.copy()
            if (attempt := self._attempt) is None:
                self.has_stream = False
                attempt = self._attempt = Future()
                # An executor is avoided because its threads would block the interpreter's exit.
                threading.Thread(target=self._connect, args=(attempt,), daemon=True).start()
        if self.is_guess:
            # The login may have to queue behind others. The attempt has its own timeouts.
            queued_at = time.monotonic()
            wait([attempt])
            deadline.extend(time.monotonic() - queued_at)
        try:
            return attempt.result(deadline.remaining)
        except TimeoutError:
            previous_error = self._last_error_message and f"before that: {self._last_error_message}"
            raise TransportError(
                self.peer.build_connect_finding(
                    f"timed out after {deadline.timeout:g} s",
                    previous_error,
                    has_stream=self.has_stream,
                )
            ) from None
        except TransportError as error:
            raise error.copy() from None

    def is_unreachable(self, deadline: Deadline) -> bool:
        """Return whether the host does not answer. One that rejects the login has answered."""
        try:
            return not self.get_connection(deadline).probe_peer()
        except TransportError as error:
            return error.finding.code == FindingCode.SSH_UNREACHABLE

    def allow_reconnect(self, backoff: float) -> None:
        """Allow new connection attempts for a new batch. The pause between attempts still applies.

        Args:
            backoff: The cluster's backoff. A node that is reached directly and keeps failing is
                left alone for twice as long. Its requests do not wait for that, but fail at once,
                so that another node can take over the tunnels.
        """
        with self._lock:
            if isinstance(self.failure, AuthenticationError) or self._closed.is_set():
                return
            is_direct_node = self.parent is None and self.backoff is None
            is_too_soon = time.monotonic() < self._last_attempt_at + 2 * backoff
            if is_direct_node and is_too_soon and self._keeps_failing:
                return
            self.failure = None
            self._remaining_attempts = _MAX_ATTEMPTS if self._last_attempt_at == _NEVER else 1

    def close(self) -> None:
        """Close the connection permanently."""
        self._closed.set()
        with self._lock:
            self.failure = TransportError(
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
                self._attempt, self._failures_in_a_row = None, 0
                self.current_connection = connection
                self.host_key = connection.host_key.asbytes()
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
            self._failures_in_a_row += 1
            # Losing a jump host's connection while connecting through it says nothing about this
            # host, so that error is cached only when no attempts remain.
            if not isinstance(error, ConnectionLostError) or self._remaining_attempts <= 0:
                self.failure = error
        attempt.set_exception(error)

    def _dial_with_backoff(self) -> SshConnection:
        """Wait for the backoff and connect, retrying while attempts remain."""
        name = self.peer.name
        while True:
            backoff = (self.backoff or 0) * (2 if self._keeps_failing else 1)
            if (pause := self._last_attempt_at + backoff - time.monotonic()) > 0:
                self._show_progress(
                    f"waiting {pause:.1f} s to connect to {name} again ({self._last_error_message})"
                )
                if self._closed.wait(pause):
                    raise TransportError(f"{name}: the connection was closed by this run")
            self._remaining_attempts -= 1
            try:
                return self._dial(self)
            except ConnectFailedError as error:
                if self.backoff is None or self._remaining_attempts <= 0:
                    raise
                self._last_error_message = error.finding.observed
            finally:
                self._last_attempt_at = time.monotonic()
