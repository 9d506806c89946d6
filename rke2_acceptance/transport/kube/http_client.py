"""HTTP to the API at one address, seen from the bastion: for gates, tests and the sampler.

Each request is sent exactly once. There are no retries, redirects, proxies or decompression.
"""

from __future__ import annotations

import http.client
import re
import threading
from contextlib import contextmanager
from functools import cache
from importlib.metadata import version
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol, cast
from urllib.parse import quote

from rke2_acceptance.transport.errors import (
    EndpointError,
    IncompleteResponseError,
    ResponseTooLargeError,
    TransportError,
    add_error_details,
)
from rke2_acceptance.transport.kube.tls_connection import TlsConnection
from rke2_acceptance.transport.text import to_printable_line

if TYPE_CHECKING:
    import socket
    import ssl
    from collections.abc import Iterator

    from rke2_acceptance.queries.requests import Headers, KubeChange
    from rke2_acceptance.transport.deadline import Deadline
    from rke2_acceptance.transport.ssh.channel import Channel

MAX_HEALTH_BODY_BYTES: Final = 1024 * 1024
"""Bytes that the answer to a health check may have."""
_JSON_HEADERS = {
    "Accept-Encoding": "identity",
    "Accept": "application/json, */*",
    "User-Agent": "rke2-acceptance",
}
_MAX_HEADER_BYTES: Final = 64 * 1024
_HEADER_NAME_PATTERN: Final = re.compile(r"[\w!#$%&'*+.^`|~-]+", re.ASCII)
_MERGE_PATCH_CONTENT_TYPE: Final = "application/merge-patch+json"


class TcpForwarder(Protocol):
    """What a client needs of `BastionTransport`."""

    def open_tunnel(self, address: str, port: int, timeout: float) -> Channel:
        """A TCP stream from the bastion to `address`."""


class HttpReply(NamedTuple):
    """A complete answer, whatever its status."""

    status: int
    body: bytes
    headers: Headers = ()


class KubeHttpClient:
    """Asks with the certificates of `ssl_context`, and keeps up to `max_idle` connections for later.

    A kept connection that ended meanwhile is replaced before anything is sent. Safe for threads.
    Requests raise `EndpointError` if what answers is not this cluster's API or hangs up, and
    `TransportError` if there is no answer.
    """

    def __init__(
        self,
        bastion: TcpForwarder,
        address: str,
        port: int,
        ssl_context: ssl.SSLContext,
        max_idle: int = 0,
    ) -> None:
        self.connections = 0
        self._bastion, self._address, self._port = bastion, address, port
        self._ssl_context, self._max_idle = ssl_context, max_idle
        self._lock = threading.Lock()
        self._idle: list[TlsConnection] = []
        self._busy: set[TlsConnection] = set()

    def get_health(self, path: str, deadline: Deadline) -> HttpReply:
        """Ask a health check, such as `/readyz`."""
        then = "keep-alive" if self._max_idle else "close"
        head = self._build_request_head(
            "GET", path, {"Accept": "*/*", "User-Agent": "rke2-acceptance", "Connection": then}
        )
        with self.acquire_connection(deadline) as wire:
            reply = _send_and_receive(wire, head, MAX_HEALTH_BODY_BYTES)
            if wire.closed_abruptly:
                raise IncompleteResponseError
            return reply

    def get(
        self, path: str, deadline: Deadline, max_bytes: int, headers: Headers = ()
    ) -> HttpReply:
        """Read a document of at most `max_bytes` bytes."""
        head = self._build_request_head("GET", path, _JSON_HEADERS, headers)
        with self.acquire_connection(deadline, max_bytes + _MAX_HEADER_BYTES) as wire:
            return _send_and_receive(wire, head, max_bytes + _MAX_HEADER_BYTES)

    def send_change(self, request: KubeChange, deadline: Deadline, max_bytes: int) -> HttpReply:
        """Write. Once it is on its way, no failure says that it was not carried out."""
        method, body = request.method, (request.body or "").encode()
        headers = _JSON_HEADERS | {"User-Agent": _get_field_manager_agent()}
        if body or method in {"POST", "PUT", "PATCH"}:
            headers["Content-Length"] = str(len(body))
        if body:
            usual = _MERGE_PATCH_CONTENT_TYPE if method == "PATCH" else "application/json"
            headers["Content-Type"] = request.content_type or usual
        head = self._build_request_head(method, request.path, headers, request.headers or ())
        with self.acquire_connection(deadline, max_bytes + _MAX_HEADER_BYTES) as wire:
            try:
                return _send_and_receive(wire, head + body, max_bytes + _MAX_HEADER_BYTES, method)
            except (EndpointError, TransportError) as error:
                doubt = "it may have been carried out, so it is not sent again"
                raise TransportError(add_error_details(error, doubt)) from None

    @contextmanager
    def acquire_connection(
        self, deadline: Deadline, max_bytes: int | None = None
    ) -> Iterator[TlsConnection]:
        """A verified connection; it is closed afterwards unless a complete answer left it free."""
        idle = self._idle
        kept = self._pop_idle_connection()
        wire = kept or self._connect(deadline)
        try:
            with self._lock:
                self._busy.add(wire)
                self.connections += kept is None
            wire.deadline, wire.remaining_bytes, wire.reusable = deadline, max_bytes, False
            if kept is None:
                wire.handshake()
            yield wire
        finally:
            with self._lock:
                self._busy.discard(wire)
                # Another list by now: what was open before `drop` is not kept after it.
                if stays := wire.reusable and idle is self._idle and len(idle) < self._max_idle:
                    idle.append(wire)
            if not stays:
                wire.close()

    def close_idle_connections(self) -> None:
        """Keep no connection: what is asked next goes to whoever has the address then."""
        with self._lock:
            idle, self._idle = self._idle, []
        for wire in idle:
            wire.close()

    def close(self) -> None:
        """End every connection; who waits on one is told so."""
        self.close_idle_connections()
        with self._lock:
            busy = list(self._busy)
        for wire in busy:
            wire.close()

    def _pop_idle_connection(self) -> TlsConnection | None:
        while True:
            with self._lock:
                wire = self._idle.pop() if self._idle else None
            if wire is None or wire.is_usable():
                return wire
            wire.close()

    def _connect(self, deadline: Deadline) -> TlsConnection:
        channel = self._bastion.open_tunnel(self._address, self._port, deadline.remaining)
        return TlsConnection(channel, self._ssl_context, self._address, deadline)

    def _build_request_head(
        self, method: str, path: str, default_headers: dict[str, str], extra_headers: Headers = ()
    ) -> bytes:
        target = quote(path, safe="%/?:@!$&'()*+,;=")
        lines = [f"{method} {target} HTTP/1.1", f"Host: {self._address}:{self._port}"]
        replaced = {name.lower() for name, _ in extra_headers}
        headers = [
            *(pair for pair in default_headers.items() if pair[0].lower() not in replaced),
            *extra_headers,
        ]
        lines += [f"{name}: {value}" for name, value in headers]
        valid_names = all(_HEADER_NAME_PATTERN.fullmatch(name) for name, _ in headers)
        if not (method.isalpha() and valid_names and all(map(str.isprintable, lines))):
            raise TransportError("not sent: its method or a header is not fit for HTTP")
        return "\r\n".join([*lines, "", ""]).encode()


@cache
def _get_field_manager_agent() -> str:
    # The API names the manager of written fields after the agent: as with the `kubernetes` package.
    return f"OpenAPI-Generator/{version('kubernetes')}/python"


def _send_and_receive(
    connection: TlsConnection, request: bytes, max_bytes: int, method: str = "GET"
) -> HttpReply:
    connection.send(request)
    # http.client only ever calls `makefile` on its socket.
    response = http.client.HTTPResponse(cast("socket.socket", connection), method=method)
    try:
        response.begin()
        body = response.read(max_bytes + 1)
    except (http.client.IncompleteRead, http.client.RemoteDisconnected):
        raise IncompleteResponseError from None
    except (http.client.HTTPException, ValueError) as error:
        raise EndpointError(f"not an HTTP answer ({to_printable_line(str(error), 80)})") from None
    if len(set(re.findall(r"\d+", response.getheader("Content-Length", "")))) > 1:
        raise EndpointError("not an HTTP answer (it states two lengths)")
    if len(body) > max_bytes:
        raise ResponseTooLargeError(f"a body of more than {max_bytes} bytes is not judged")
    if response.length:
        raise IncompleteResponseError
    connection.reusable = not response.will_close
    return HttpReply(response.status, body, tuple(response.getheaders()))
