"""One HTTP/1.1 GET at a time over a TLS stream."""

from __future__ import annotations

import http.client
import io
from dataclasses import dataclass
from typing import TYPE_CHECKING, cast

from rke2_acceptance.reach.text import printable

if TYPE_CHECKING:
    import socket

    from _typeshed import WriteableBuffer

    from rke2_acceptance.reach.deadline import Deadline
    from rke2_acceptance.reach.kube.tls import TlsStream

BODY_CAP = 1024 * 1024


class HttpError(Exception):
    """What came back is no complete HTTP answer of acceptable size; the text says why."""


class CutShortError(HttpError):
    """The peer closed the connection before the answer was complete."""


class TooLongError(HttpError):
    """The body goes beyond `BODY_CAP`."""


@dataclass(frozen=True, slots=True)
class Reply:
    """A complete answer. `kept`: the stream can carry another request."""

    status: int
    body: bytes
    kept: bool


def get(
    stream: TlsStream, host: str, path: str, deadline: Deadline, *, keep: bool = False
) -> Reply:
    """The answer to `GET path`. Unless `keep`, the server is asked to close afterwards.

    Raises:
        HttpError: not HTTP, or cut short. TooLongError: more than `BODY_CAP` bytes.
        EOFError, ssl.SSLError, LinkError: as `TlsStream` raises them.
    """
    request = (
        f"GET {path} HTTP/1.1\r\nHost: {host}\r\nAccept: */*\r\n"
        f"User-Agent: rke2-acceptance\r\nConnection: {'keep-alive' if keep else 'close'}\r\n\r\n"
    )
    stream.send(request.encode("ascii"), deadline)
    # http.client only ever calls `makefile` on its socket.
    source = cast("socket.socket", _Source(stream, deadline))
    response = http.client.HTTPResponse(source, method="GET")
    try:
        response.begin()
        body = response.read(BODY_CAP + 1)
    except http.client.IncompleteRead:
        raise CutShortError("the answer was cut short") from None
    except http.client.RemoteDisconnected:
        raise CutShortError("the connection was closed without an answer") from None
    except (http.client.HTTPException, ValueError) as error:
        raise HttpError(f"not an HTTP answer ({printable(str(error), 80)})") from None
    if len(body) > BODY_CAP:
        raise TooLongError(f"a body of more than {BODY_CAP} bytes")
    if response.length:
        raise CutShortError("the answer was cut short")
    return Reply(response.status, body, kept=keep and not response.will_close)


class _Source:
    """The stream as the file that http.client reads."""

    def __init__(self, stream: TlsStream, deadline: Deadline) -> None:
        self._stream = stream
        self._deadline = deadline

    def makefile(self, _mode: str) -> io.BufferedReader:
        return io.BufferedReader(_Raw(self._stream, self._deadline))


class _Raw(io.RawIOBase):
    def __init__(self, stream: TlsStream, deadline: Deadline) -> None:
        self._stream = stream
        self._deadline = deadline

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: WriteableBuffer) -> int:
        view = memoryview(buffer).cast("B")
        data = self._stream.receive(len(view), self._deadline)
        view[: len(data)] = data
        return len(data)
