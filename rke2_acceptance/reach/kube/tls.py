"""TLS inside a channel of the bastion: no local port, every wait with a deadline."""

from __future__ import annotations

import ssl
from functools import partial
from typing import TYPE_CHECKING, TypeVar

from rke2_acceptance.reach.errors import LinkError, RefusedError, SilentError, UntrustedError
from rke2_acceptance.reach.text import printable

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.reach.deadline import Deadline
    from rke2_acceptance.reach.ssh.channel import Channel

T = TypeVar("T")
_READ = 64 * 1024


class TlsStream:
    """A TLS client connection over `channel`, verified for `server_name` by `context`.

    Every call takes the deadline it must keep; one stream is used by one thread at a time.
    """

    def __init__(self, channel: Channel, context: ssl.SSLContext, server_name: str) -> None:
        self._channel = channel
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=server_name)

    def handshake(self, deadline: Deadline) -> None:
        """Verify the server and show our certificate.

        Raises:
            ssl.SSLError: the peer is not who it should be, or speaks no TLS.
            EOFError: the peer closed the connection.
            SilentError: no answer in time. LinkLostError: the bastion's connection ended.
        """
        self._do(self._tls.do_handshake, deadline)

    def send(self, data: bytes, deadline: Deadline) -> None:
        """Send all of `data`. Raises as `handshake` does."""
        view = memoryview(data)
        while view:
            view = view[self._do(partial(self._tls.write, view), deadline) :]

    def receive(self, size: int, deadline: Deadline) -> bytes:
        """Up to `size` bytes, `b""` at an orderly end. Raises as `handshake` does."""
        try:
            return self._do(partial(self._tls.read, size), deadline)
        except ssl.SSLZeroReturnError:
            return b""

    def usable(self) -> bool:
        """Whether a kept stream can carry a request, as far as was heard. Does not wait."""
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

    def close(self) -> None:
        """Close the channel; no closing words are waited for."""
        self._channel.close()

    def _do(self, operation: Callable[[], T], deadline: Deadline) -> T:
        while True:
            try:
                result = operation()
            except ssl.SSLWantReadError:
                self._flush(deadline)
                self._feed(deadline)
            except ssl.SSLError:
                # The alert that tells the peer why.
                self._flush(deadline)
                raise
            else:
                self._flush(deadline)
                return result

    def _flush(self, deadline: Deadline) -> None:
        if not self._outgoing.pending:
            return
        try:
            self._channel.settimeout(max(deadline.remaining, 0.001))
            self._channel.sendall(self._outgoing.read())
        except TimeoutError:
            raise self._silent(deadline) from None
        except OSError:
            # Closed by either side; the next read tells by whom.
            return

    def _feed(self, deadline: Deadline) -> None:
        try:
            data = self._channel.receive(deadline)
        except TimeoutError:
            raise self._silent(deadline) from None
        if data:
            self._incoming.write(data)
        elif self._channel.lost:
            raise self._channel.connection.lost()
        else:
            raise EOFError

    def _silent(self, deadline: Deadline) -> SilentError:
        return SilentError(f"no answer within {deadline.limit:g} s")


def trouble(error: ssl.SSLError) -> RefusedError | LinkError:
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
