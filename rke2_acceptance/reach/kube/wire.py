"""TLS inside a channel of the bastion, in the shape in which HTTP libraries want a socket."""

from __future__ import annotations

import io
import ssl
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, TypeVar

from rke2_acceptance.inventory.seconds import format_timeout
from rke2_acceptance.reach.errors import (
    CutShortError,
    LinkError,
    RefusedError,
    SilentError,
    TooMuchError,
    UntrustedError,
)
from rke2_acceptance.reach.text import printable

if TYPE_CHECKING:
    from collections.abc import Callable

    from _typeshed import WriteableBuffer

    from rke2_acceptance.reach.deadline import Deadline
    from rke2_acceptance.reach.ssh.channel import Channel

T = TypeVar("T")
_READ = 64 * 1024


class Wire:
    """One connection to the API at `address`, used by one thread at a time; no local port.

    It raises `RefusedError` and `LinkError`, never an `OSError`: the libraries above would take
    that for theirs, retry it or give it another name.

    Attributes:
        deadline: what the request at work must keep; whoever sends one sets it.
        allowance: bytes that may still be received for it; None if the reader counts them.
        torn: the peer hung up without TLS's closing words.
        free: its last answer is complete, and the server keeps it open.
    """

    def __init__(
        self, channel: Channel, context: ssl.SSLContext, address: str, deadline: Deadline
    ) -> None:
        self.deadline = deadline
        self.allowance: int | None = None
        self.torn = self.free = False
        self._channel = channel
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=address)

    def handshake(self) -> None:
        """Verify the server and show our certificate."""
        self._do(self._tls.do_handshake)

    def usable(self) -> bool:
        """Whether it can carry another request, as far as was heard. Does not wait."""
        while self._channel.recv_ready():
            self._incoming.write(self._channel.recv(_READ))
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
        with suppress(CutShortError):
            while rest:
                rest = rest[self._do(partial(self._tls.write, rest)) :]
        return len(data)

    def recv(self, size: int) -> bytes:
        """Up to `size` bytes, `b""` at the end."""
        try:
            # No record is longer, and what is asked for is allocated.
            data = self._do(partial(self._tls.read, min(size, _READ)))
        except CutShortError:
            return b""
        if self.allowance is not None:
            if data and self.deadline.expired:
                # Somebody who never pauses would never be out of time.
                raise SilentError(
                    f"no end of the answer within {format_timeout(self.deadline.limit)}"
                )
            self.allowance -= len(data)
            if self.allowance < 0:
                raise TooMuchError
        return data

    def makefile(self, _mode: str) -> io.BufferedReader:
        """What http.client reads from."""
        return io.BufferedReader(_Raw(self))

    def settimeout(self, _seconds: float | None) -> None:
        """Time is kept by the deadline alone: a time-out for each read would never add up."""

    def gettimeout(self) -> float:
        """What is left."""
        return max(self.deadline.remaining, 0.001)

    def close(self) -> None:
        """Close the channel; any thread may, and no closing words are waited for."""
        self._channel.close()

    def _do(self, operation: Callable[[], T]) -> T:
        try:
            while True:
                try:
                    return operation()
                except ssl.SSLWantReadError:
                    pass
                finally:
                    # After an error too: an alert tells the peer why.
                    self._flush()
                self._feed()
        except TimeoutError:
            seen, bastion = (
                f"no answer within {format_timeout(self.deadline.limit)}",
                self._channel.connection,
            )
            raise SilentError(bastion.blame(seen) if bastion.mute else seen) from None
        except ssl.SSLZeroReturnError:
            raise CutShortError from None
        except ssl.SSLError as error:
            raise _trouble(error) from error

    def _flush(self) -> None:
        # If either side has closed, the next read tells which.
        self._channel.feed(self._outgoing.read(), self.deadline)

    def _feed(self) -> None:
        if data := self._channel.receive(self.deadline):
            self._incoming.write(data)
        elif self._channel.lost:
            raise self._channel.connection.lost()
        else:
            self.torn = True
            raise CutShortError


class _Raw(io.RawIOBase):
    def __init__(self, wire: Wire) -> None:
        self._wire = wire

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: WriteableBuffer) -> int:
        view = memoryview(buffer).cast("B")
        data = self._wire.recv(len(view))
        view[: len(data)] = data
        return len(data)


def _trouble(error: ssl.SSLError) -> RefusedError | LinkError:
    """What an error of TLS with the API says: of the API, or of our certificate."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return UntrustedError(
            "its certificate does not prove that it is this cluster's API "
            f"({printable(error.verify_message)})"
        )
    reason = printable(error.reason or str(error)).replace("_", " ").lower()
    if "alert" in reason:
        return LinkError(f"it does not accept the admin certificate ({reason})")
    return RefusedError(f"what answers there speaks no usable TLS ({reason})")
