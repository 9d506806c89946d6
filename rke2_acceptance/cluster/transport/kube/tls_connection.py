"""TLS over an SSH tunnel or a socket, with the socket interface of HTTP libraries."""

import io
import ssl
from collections.abc import Buffer, Callable
from contextlib import suppress
from functools import partial
from typing import Protocol

from rke2_acceptance.cluster.inventory.limits import format_timeout
from rke2_acceptance.cluster.transport.errors import (
    ClientCertificateRejectedError,
    EndpointError,
    IncompleteResponseError,
    ResponseTimeoutError,
    ResponseTooLargeError,
    TransportError,
    UntrustedCertificateError,
    to_printable_line,
)
lazy from rke2_acceptance.cluster.queries.deadline import Deadline
lazy from rke2_acceptance.cluster.transport.ssh.channel import ParentConnection

_READ_CHUNK_BYTES = 64 * 1024


class Stream(Protocol):
    """A TCP stream. The members are those of an SSH `Channel`, which documents them."""

    is_retired: bool
    queued_seconds: float
    closed: bool
    eof_received: int

    @property
    def connection(self) -> ParentConnection | None:
        """Return the SSH connection that carries the stream, or None for a socket."""

    @property
    def is_connection_lost(self) -> bool:
        """Return whether the stream ended because that connection was lost."""

    def recv_ready(self) -> bool:
        """Return whether `receive` has data to return without waiting."""

    def receive(self, deadline: Deadline) -> bytes:
        """Return the next bytes, or `b""` at the end, or raise `TimeoutError`."""

    def write_all(self, data: bytes, deadline: Deadline) -> bool:
        """Send all the data, and return False if the stream closed first."""

    def close(self) -> None:
        """Close the stream. Any thread may call this."""


class TlsConnection:
    """One TLS connection to the API, for one thread at a time. It opens no local port.

    It raises `EndpointError` and `TransportError` but never `OSError`, which the HTTP and WebSocket
    libraries would catch and then retry or wrap.

    Attributes:
        deadline: The deadline of the current request, which its sender sets.
        remaining_bytes: The bytes that may still be received; None if the reader counts them.
        closed_abruptly: Whether the peer disconnected without a TLS close_notify.
        reusable: Whether the last response is complete and the server keeps the connection open.
    """

    def __init__(
        self, channel: Stream, ssl_context: ssl.SSLContext, address: str, deadline: Deadline
    ) -> None:
        self.deadline = deadline
        self.remaining_bytes: int | None = None
        self.closed_abruptly = self.reusable = False
        self._channel = channel
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = ssl_context.wrap_bio(self._incoming, self._outgoing, server_hostname=address)

    def handshake(self) -> None:
        """Perform the TLS handshake, verifying the server and presenting the client certificate."""
        self._run_tls_operation(self._tls.do_handshake)

    def is_usable(self) -> bool:
        """Return whether the connection appears able to carry another request, without blocking."""
        if self._channel.is_retired:
            return False
        while self._channel.recv_ready():
            self._incoming.write(self._channel.receive(self.deadline))
        try:
            self._tls.read(1)
        except ssl.SSLWantReadError:
            return not (self._channel.closed or self._channel.eof_received)
        except ssl.SSLError:
            return False
        # The server sent data without a request.
        return False

    def send(self, data: bytes) -> int:
        """Send all the data. If the peer has closed the connection, the next read reports it."""
        unsent = memoryview(data)
        with suppress(IncompleteResponseError):
            while unsent:
                unsent = unsent[self._run_tls_operation(partial(self._tls.write, unsent)) :]
        return len(data)

    def recv(self, size: int) -> bytes:
        """Return up to `size` bytes, or `b""` at the end of the stream."""
        try:
            # `read` allocates the requested size, and no TLS record is longer than a chunk.
            data = self._run_tls_operation(partial(self._tls.read, min(size, _READ_CHUNK_BYTES)))
        except IncompleteResponseError:
            return b""
        if self.remaining_bytes is not None:
            if data and self.deadline.expired:
                # Without this check, a server that never pauses would never time out.
                raise ResponseTimeoutError(
                    f"the response did not finish within {format_timeout(self.deadline.timeout)}"
                )
            self.remaining_bytes -= len(data)
            if self.remaining_bytes < 0:
                raise ResponseTooLargeError
        return data

    def makefile(self, _mode: str) -> io.BufferedReader:
        """Return a buffered reader of this connection, for http.client."""
        return io.BufferedReader(_RawReader(self))

    def settimeout(self, _seconds: float | None) -> None:
        """Do nothing. The deadline limits the whole request, which a per-read timeout cannot."""

    def gettimeout(self) -> float:
        """Return the seconds that remain until the deadline."""
        return max(self.deadline.remaining, 0.001)

    def close(self) -> None:
        """Close the channel without a TLS shutdown. Any thread may call this."""
        self._channel.close()

    def _run_tls_operation[T](self, operation: Callable[[], T]) -> T:
        """Run a TLS operation, exchanging data over the channel until it completes."""
        try:
            while True:
                try:
                    return operation()
                except ssl.SSLWantReadError:
                    pass
                finally:
                    # Flush after an error too, so that the peer receives the TLS alert.
                    self._flush_outgoing()
                self._receive_incoming()
        except TimeoutError:
            observed = f"no response within {format_timeout(self.deadline.timeout)}"
            bastion = self._channel.connection
            if bastion is not None and bastion.is_unresponsive:
                observed = bastion.build_unreachable_finding(observed)
            raise ResponseTimeoutError(observed) from None
        except ssl.SSLZeroReturnError:
            raise IncompleteResponseError from None
        except ssl.SSLError as error:
            raise _convert_tls_error(error) from error

    def _flush_outgoing(self) -> None:
        """Write the pending TLS records to the channel."""
        # If either side has closed, the next read reports which one.
        self._channel.write_all(self._outgoing.read(), self.deadline)

    def _receive_incoming(self) -> None:
        """Pass the channel's next bytes to the TLS layer, or raise if the channel has ended."""
        if data := self._channel.receive(self.deadline):
            self._incoming.write(data)
        elif self._channel.connection is not None and self._channel.is_connection_lost:
            raise self._channel.connection.build_lost_error()
        else:
            self.closed_abruptly = True
            raise IncompleteResponseError


class _RawReader(io.RawIOBase):
    def __init__(self, connection: TlsConnection) -> None:
        self._connection = connection

    def readable(self) -> bool:
        """Return True, because the stream supports reading."""
        return True

    def readinto(self, buffer: Buffer) -> int:
        """Read from the TLS connection into the buffer and return the number of bytes read."""
        view = memoryview(buffer).cast("B")
        data = self._connection.recv(len(view))
        view[: len(data)] = data
        return len(data)


def _convert_tls_error(error: ssl.SSLError) -> EndpointError | TransportError:
    """Convert a TLS error into one that blames either the server or the client certificate."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return UntrustedCertificateError(
            "its certificate does not prove that it is this cluster's API "
            f"({to_printable_line(error.verify_message)})"
        )
    reason = to_printable_line(error.reason or str(error)).replace("_", " ").lower()
    if "alert" in reason:
        rejection = ClientCertificateRejectedError(
            f"it does not accept the admin certificate ({reason})"
        )
        rejection.alert = reason
        return rejection
    return EndpointError(f"the TLS connection failed ({reason})")
