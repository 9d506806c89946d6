"""TLS inside a channel of the bastion, in the shape in which HTTP libraries want a socket."""

from __future__ import annotations

import io
import ssl
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, TypeVar

from rke2_acceptance.inventory.seconds import format_timeout
from rke2_acceptance.transport.errors import (
    EndpointError,
    IncompleteResponseError,
    ResponseTimeoutError,
    ResponseTooLargeError,
    TransportError,
    UntrustedCertificateError,
)
from rke2_acceptance.transport.text import to_printable_line

if TYPE_CHECKING:
    from collections.abc import Callable

    from _typeshed import WriteableBuffer

    from rke2_acceptance.transport.deadline import Deadline
    from rke2_acceptance.transport.ssh.channel import Channel

T = TypeVar("T")
_READ_CHUNK_BYTES = 64 * 1024


class TlsConnection:
    """One connection to the API at `address`, used by one thread at a time; no local port.

    It raises `EndpointError` and `TransportError`, never an `OSError`: the libraries above would take
    that for theirs, retry it or give it another name.

    Attributes:
        deadline: what the request at work must keep; whoever sends one sets it.
        remaining_bytes: bytes that may still be received for it; None if the reader counts them.
        closed_abruptly: the peer hung up without TLS's closing words.
        reusable: its last answer is complete, and the server keeps it open.
    """

    def __init__(
        self, channel: Channel, ssl_context: ssl.SSLContext, address: str, deadline: Deadline
    ) -> None:
        self.deadline = deadline
        self.remaining_bytes: int | None = None
        self.closed_abruptly = self.reusable = False
        self._channel = channel
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = ssl_context.wrap_bio(self._incoming, self._outgoing, server_hostname=address)

    def handshake(self) -> None:
        """Verify the server and show our certificate."""
        self._run_tls_operation(self._tls.do_handshake)

    def is_usable(self) -> bool:
        """Whether it can carry another request, as far as was heard. Does not wait."""
        while self._channel.recv_ready():
            self._incoming.write(self._channel.recv(_READ_CHUNK_BYTES))
        try:
            self._tls.read(1)
        except ssl.SSLWantReadError:
            return not (self._channel.closed or self._channel.eof_received)
        except ssl.SSLError:
            return False
        # An answer that nobody asked for.
        return False

    def send(self, data: bytes) -> int:
        """Send all of it. An end that the peer made is found by reading."""
        rest = memoryview(data)
        with suppress(IncompleteResponseError):
            while rest:
                rest = rest[self._run_tls_operation(partial(self._tls.write, rest)) :]
        return len(data)

    def recv(self, size: int) -> bytes:
        """Up to `size` bytes, `b""` at the end."""
        try:
            # No record is longer, and what is asked for is allocated.
            data = self._run_tls_operation(partial(self._tls.read, min(size, _READ_CHUNK_BYTES)))
        except IncompleteResponseError:
            return b""
        if self.remaining_bytes is not None:
            if data and self.deadline.expired:
                # Somebody who never pauses would never be out of time.
                raise ResponseTimeoutError(
                    f"no end of the answer within {format_timeout(self.deadline.timeout)}"
                )
            self.remaining_bytes -= len(data)
            if self.remaining_bytes < 0:
                raise ResponseTooLargeError
        return data

    def makefile(self, _mode: str) -> io.BufferedReader:
        """What http.client reads from."""
        return io.BufferedReader(_RawReader(self))

    def settimeout(self, _seconds: float | None) -> None:
        """Time is kept by the deadline alone: a time-out for each read would never add up."""

    def gettimeout(self) -> float:
        """What is left."""
        return max(self.deadline.remaining, 0.001)

    def close(self) -> None:
        """Close the channel; any thread may, and no closing words are waited for."""
        self._channel.close()

    def _run_tls_operation(self, operation: Callable[[], T]) -> T:
        try:
            while True:
                try:
                    return operation()
                except ssl.SSLWantReadError:
                    pass
                finally:
                    # After an error too: an alert tells the peer why.
                    self._flush_outgoing()
                self._receive_incoming()
        except TimeoutError:
            seen, bastion = (
                f"no answer within {format_timeout(self.deadline.timeout)}",
                self._channel.connection,
            )
            raise ResponseTimeoutError(
                bastion.build_unreachable_finding(seen) if bastion.is_unresponsive else seen
            ) from None
        except ssl.SSLZeroReturnError:
            raise IncompleteResponseError from None
        except ssl.SSLError as error:
            raise _convert_tls_error(error) from error

    def _flush_outgoing(self) -> None:
        # If either side has closed, the next read tells which.
        self._channel.write_all(self._outgoing.read(), self.deadline)

    def _receive_incoming(self) -> None:
        if data := self._channel.receive(self.deadline):
            self._incoming.write(data)
        elif self._channel.is_connection_lost:
            raise self._channel.connection.build_lost_error()
        else:
            self.closed_abruptly = True
            raise IncompleteResponseError


class _RawReader(io.RawIOBase):
    def __init__(self, connection: TlsConnection) -> None:
        self._connection = connection

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: WriteableBuffer) -> int:
        view = memoryview(buffer).cast("B")
        data = self._connection.recv(len(view))
        view[: len(data)] = data
        return len(data)


def _convert_tls_error(error: ssl.SSLError) -> EndpointError | TransportError:
    """What an error of TLS with the API says: of the API, or of our certificate."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return UntrustedCertificateError(
            "its certificate does not prove that it is this cluster's API "
            f"({to_printable_line(error.verify_message)})"
        )
    reason = to_printable_line(error.reason or str(error)).replace("_", " ").lower()
    if "alert" in reason:
        return TransportError(f"it does not accept the admin certificate ({reason})")
    return EndpointError(f"what answers there speaks no usable TLS ({reason})")
