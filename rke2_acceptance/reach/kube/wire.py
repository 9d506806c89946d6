"""TLS to the API through the bastion, in the shape in which HTTP libraries want a socket."""

from __future__ import annotations

import io
import ssl
from functools import partial
from typing import TYPE_CHECKING, TypeVar

from rke2_acceptance.reach.errors import ChannelRefusedError, LinkError, RefusedError, SilentError
from rke2_acceptance.reach.kube import tls
from rke2_acceptance.reach.kube.tls import TlsStream

if TYPE_CHECKING:
    from collections.abc import Callable

    from _typeshed import WriteableBuffer

    from rke2_acceptance.reach.deadline import Deadline
    from rke2_acceptance.reach.ssh.bastion import BastionLink

T = TypeVar("T")


class Wire:
    """One verified connection to the API. It is used by one thread at a time.

    It raises nothing that is an `OSError`: the libraries above would take that for theirs, retry
    it or give it another name.

    Attributes:
        deadline: what the request at work must keep; whoever sends one sets it.
        allowance: bytes that may still be received for it; then it is given up.
    """

    def __init__(self, stream: TlsStream, deadline: Deadline, allowance: int) -> None:
        self.deadline = deadline
        self.allowance = allowance
        self._stream = stream

    @classmethod
    def to(
        cls,
        address: str,
        port: int,
        *,
        bastion: BastionLink,
        context: ssl.SSLContext,
        deadline: Deadline,
        allowance: int,
    ) -> Wire:
        """Connect from the bastion, and prove that it is this cluster's API.

        Raises:
            RefusedError: nobody is there, or it is not this cluster's API.
            LinkError: no link, no answer in time, or our certificate is not accepted.
        """
        try:
            channel = bastion.channel(address, port, deadline.remaining)
        except ChannelRefusedError as refusal:
            raise RefusedError(str(refusal)) from None
        stream = TlsStream(channel, context, address)
        try:
            _attempt(partial(stream.handshake, deadline))
        except BaseException as error:
            channel.close()
            if isinstance(error, EOFError):
                raise RefusedError("the connection was closed at once") from None
            raise
        return cls(stream, deadline, allowance)

    @property
    def usable(self) -> bool:
        """Whether it can carry another request, as far as was heard."""
        return self._stream.usable()

    def sendall(self, data: bytes) -> None:
        """Send all of it.

        Raises:
            RefusedError, LinkError: it cannot be sent. An end that the peer made is found by
            reading.
        """
        try:
            _attempt(partial(self._stream.send, data, self.deadline))
        except EOFError:
            return

    def send(self, data: bytes) -> int:
        """As `sendall`; the number of bytes."""
        self.sendall(data)
        return len(data)

    def recv(self, size: int) -> bytes:
        """Up to `size` bytes, `b""` at the end.

        Raises:
            RefusedError, LinkError: nothing that can be used comes any more.
        """
        try:
            data = _attempt(partial(self._stream.receive, size, self.deadline))
        except EOFError:
            return b""
        if data and self.deadline.expired:
            # Somebody who never pauses would never be out of time.
            raise SilentError(f"no end of the answer within {self.deadline.limit:g} s")
        self.allowance -= len(data)
        if self.allowance < 0:
            raise TooMuchError
        return data

    def makefile(self, _mode: str = "rb", _buffering: int = -1) -> io.BufferedReader:
        """What http.client reads from."""
        return io.BufferedReader(_Raw(self))

    def settimeout(self, _seconds: float | None) -> None:
        """Time is kept by the deadline alone: a time-out for each read would never add up."""

    def gettimeout(self) -> float:
        """What is left."""
        return max(self.deadline.remaining, 0.001)

    def close(self) -> None:
        """Close the channel; any thread may."""
        self._stream.close()


class TooMuchError(LinkError):
    """More was received than is kept of one answer."""

    def __init__(self) -> None:
        super().__init__("the answer is longer than what is kept of one (`limits: read_cap_bytes`)")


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


def _attempt(operation: Callable[[], T]) -> T:
    try:
        return operation()
    except ssl.SSLError as error:
        raise tls.trouble(error) from None
