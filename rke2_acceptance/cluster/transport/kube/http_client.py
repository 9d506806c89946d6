"""An HTTP client for the API at one address, used by gates, tests and the sampler.

Requests go over a stream that the caller's forwarder opens. There are no redirects. Only the read
of a document is ever repeated: a write may have been applied, and a health check is a measurement.
"""

import gzip
import http.client
import io
import re
import socket
import ssl
import threading
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from http import HTTPStatus
from importlib.metadata import version
from typing import Final, NamedTuple, Protocol, cast
from urllib.parse import quote

from rke2_acceptance.cluster.inventory.access import Endpoint
from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.kube.objects import SLOW_RESPONSE_CAUSE
from rke2_acceptance.cluster.transport.errors import (
    EndpointError,
    IncompleteResponseError,
    ResponseTimeoutError,
    ResponseTooLargeError,
    TransportError,
    add_error_details,
    to_printable_line,
)
from rke2_acceptance.cluster.transport.kube.tls_connection import TlsConnection
lazy from rke2_acceptance.cluster.queries.deadline import Deadline
lazy from rke2_acceptance.cluster.queries.requests import Headers, KubeChange
lazy from rke2_acceptance.cluster.transport.kube.tls_connection import Stream

MAX_HEALTH_BODY_BYTES: Final = 1024 * 1024
"""The maximum size of the response to a health check."""
_JSON_HEADERS = {
    "Accept-Encoding": "identity",
    "Accept": "application/json, */*",
    "User-Agent": "rke2-acceptance",
}
_MAX_HEADER_BYTES: Final = 64 * 1024
_CHUNK_BYTES: Final = 64 * 1024
_MAX_ENCODED_CHUNK_BYTES: Final = 16 * _CHUNK_BYTES
_ENCODING_HEADERS: Final = ("content-encoding", "content-length")
_HEADER_NAME_PATTERN: Final = re.compile(r"[\w!#$%&'*+.^`|~-]+", re.ASCII)
_MERGE_PATCH_CONTENT_TYPE: Final = "application/merge-patch+json"


class TcpForwarder(Protocol):
    """Opens the streams of an HTTP client, as `BastionTransport` does."""

    def open_tunnel(self, address: str, port: int, timeout: float) -> Stream:
        """Open a TCP stream to the address."""


class HttpReply(NamedTuple):
    """A complete HTTP response with any status."""

    status: int
    body: bytes
    headers: Headers = ()

    def get_header(self, name: str) -> str:
        """Return the first value of the header, or "" if the response does not have it."""
        return next((value for key, value in self.headers if key.lower() == name.lower()), "")


class KubeHttpClient:
    """Sends HTTPS requests with `ssl_context`, and pools up to `max_idle` connections.

    A pooled connection that has closed is replaced before anything is sent. The class is
    thread-safe. Requests raise `EndpointError` if the server is not this cluster's API or
    disconnects, and `TransportError` if there is no response. The server's certificate must be
    valid for `server_name`, which is the address by default.
    """

    def __init__(
        self,
        bastion: TcpForwarder,
        address: str,
        port: int,
        ssl_context: ssl.SSLContext,
        max_idle: int = 0,
        *,
        server_name: str | None = None,
    ) -> None:
        self.connections, self.endpoint = 0, Endpoint(address, port)
        self._server_name = server_name or address
        self._host_header = str(self.endpoint)
        self._bastion = bastion
        self._ssl_context, self._max_idle = ssl_context, max_idle
        self._lock = threading.Lock()
        self._idle: list[TlsConnection] = []
        self._busy: set[TlsConnection] = set()
        self._close_count = 0

    def get_health(self, path: str, deadline: Deadline) -> HttpReply:
        """Request a health endpoint, such as `/readyz`, and return the response."""
        connection_header = "keep-alive" if self._max_idle else "close"
        head = self._build_request_head(
            "GET",
            path,
            {"Accept": "*/*", "User-Agent": "rke2-acceptance", "Connection": connection_header},
        )
        with self.acquire_connection(deadline) as connection:
            reply = _send_and_receive(connection, head, MAX_HEALTH_BODY_BYTES)
            if connection.closed_abruptly:
                raise IncompleteResponseError
            return reply

    def get(
        self,
        path: str,
        deadline: Deadline,
        max_bytes: int,
        headers: Headers = (),
        metrics: tuple[str, ...] = (),
    ) -> HttpReply:
        """Read a document of at most `max_bytes` bytes, or only the lines of these metrics.

        If the peer closes the connection, the read is repeated once on a new one, because a server
        or a load balancer may close an idle connection just as it is used again.
        """
        head = self._build_request_head("GET", path, _JSON_HEADERS, headers)
        accepts_gzip = ("Accept-Encoding", "gzip") in headers
        limit, close_count = max_bytes + _MAX_HEADER_BYTES, self._close_count

        def read() -> HttpReply:
            with self.acquire_connection(deadline, limit) as connection:
                return _send_and_receive(
                    connection, head, limit, accepts_gzip=accepts_gzip, metrics=metrics
                )

        try:
            return read()
        except IncompleteResponseError:
            if self._close_count != close_count:
                raise TransportError("its retry was not sent: the run was interrupted") from None
            if deadline.expired:
                raise
        self.close_idle_connections()
        return read()

    def send_change(self, request: KubeChange, deadline: Deadline, max_bytes: int) -> HttpReply:
        """Send a write request and return the response.

        Any failure after sending has begun is a `TransportError`, because the change may have been
        applied.
        """
        method, body = request.method, (request.body or "").encode()
        headers = _JSON_HEADERS | {"User-Agent": _get_field_manager_agent()}
        if body or method in {"POST", "PUT", "PATCH"}:
            headers["Content-Length"] = str(len(body))
        if body:
            default_type = _MERGE_PATCH_CONTENT_TYPE if method == "PATCH" else "application/json"
            headers["Content-Type"] = request.content_type or default_type
        head = self._build_request_head(method, request.path, headers, request.headers or ())
        with self.acquire_connection(deadline, max_bytes + _MAX_HEADER_BYTES) as connection:
            try:
                return _send_and_receive(
                    connection, head + body, max_bytes + _MAX_HEADER_BYTES, method
                )
            except (EndpointError, TransportError) as error:
                detail = "it may have been applied, so it is not sent again"
                raise TransportError(add_error_details(error, detail)) from None

    @contextmanager
    def acquire_connection(
        self, deadline: Deadline, max_bytes: int | None = None
    ) -> Iterator[TlsConnection]:
        """Yield a verified connection, then pool it if it is reusable or else close it."""
        idle = self._idle
        pooled = self._pop_idle_connection()
        connection = pooled or self._connect(deadline)
        try:
            with self._lock:
                self._busy.add(connection)
                self.connections += pooled is None
            connection.deadline = deadline
            connection.remaining_bytes = max_bytes
            connection.reusable = False
            if pooled is None:
                connection.handshake()
            yield connection
        finally:
            with self._lock:
                self._busy.discard(connection)
                # `close_idle_connections` replaces the list, so older connections are not pooled.
                has_room = idle is self._idle and len(idle) < self._max_idle
                is_pooled = connection.reusable and has_room
                if is_pooled:
                    idle.append(connection)
            if not is_pooled:
                connection.close()

    def close_idle_connections(self) -> None:
        """Empty the pool, so that the next request reaches the address's current owner."""
        with self._lock:
            idle, self._idle = self._idle, []
        for connection in idle:
            connection.close()

    def close(self) -> None:
        """Close every connection, which makes the requests in progress fail."""
        self._close_count += 1
        self.close_idle_connections()
        with self._lock:
            busy = list(self._busy)
        for connection in busy:
            connection.close()

    def _pop_idle_connection(self) -> TlsConnection | None:
        """Take a usable connection from the pool, closing dead ones, or return None."""
        while True:
            with self._lock:
                connection = self._idle.pop() if self._idle else None
            if connection is None or connection.is_usable():
                return connection
            connection.close()

    def _connect(self, deadline: Deadline) -> TlsConnection:
        """Open a TLS connection to the API server, without the handshake."""
        channel = self._bastion.open_tunnel(
            self.endpoint.host, self.endpoint.port, deadline.remaining
        )
        deadline.extend(channel.queued_seconds)
        return TlsConnection(channel, self._ssl_context, self._server_name, deadline)

    def _build_request_head(
        self, method: str, path: str, default_headers: dict[str, str], extra_headers: Headers = ()
    ) -> bytes:
        """Return the HTTP request line and headers, or raise if they are invalid."""
        target = quote(path, safe="%/?:@!$&'()*+,;=")
        lines = [f"{method} {target} HTTP/1.1", f"Host: {self._host_header}"]
        replaced = {name.lower() for name, _ in extra_headers}
        headers = [
            *(pair for pair in default_headers.items() if pair[0].lower() not in replaced),
            *extra_headers,
        ]
        lines += [f"{name}: {value}" for name, value in headers]
        valid_names = all(_HEADER_NAME_PATTERN.fullmatch(name) for name, _ in headers)
        if not (method.isalpha() and valid_names and all(map(str.isprintable, lines))):
            raise TransportError("not sent: its method or a header is not valid HTTP")
        return "\r\n".join([*lines, "", ""]).encode()


@cache
def _get_field_manager_agent() -> str:
    """Return the User-Agent for writes, from which the API derives the field manager."""
    # This is the User-Agent of the `kubernetes` package, so both have the same field manager.
    return f"OpenAPI-Generator/{version('kubernetes')}/python"


def _send_and_receive(
    connection: TlsConnection,
    request: bytes,
    max_bytes: int,
    method: str = "GET",
    *,
    accepts_gzip: bool = False,
    metrics: tuple[str, ...] = (),
) -> HttpReply:
    """Send raw request bytes, and return the complete response of at most `max_bytes`."""
    connection.send(request)
    # http.client only ever calls `makefile` on its socket.
    response = http.client.HTTPResponse(cast("socket.socket", connection), method=method)
    stream: io.BufferedIOBase = response
    try:
        response.begin()
        headers = response.getheaders()
        if accepts_gzip and response.getheader("Content-Encoding", "").lower() == "gzip":
            stream = gzip.GzipFile(fileobj=response, mode="rb")
            headers = [pair for pair in headers if pair[0].lower() not in _ENCODING_HEADERS]
        if metrics and response.status == HTTPStatus.OK:
            body = _read_metrics(connection, stream, metrics, max_bytes)
        else:
            body = stream.read(max_bytes + 1)
    except ResponseTimeoutError as error:
        if metrics and response.headers is not None:
            # The response has begun, so this is no sign of a kubelet that cannot be reached.
            raise TransportError(Finding(str(error), cause=SLOW_RESPONSE_CAUSE)) from None
        raise
    except http.client.IncompleteRead, http.client.RemoteDisconnected, EOFError:
        raise IncompleteResponseError from None
    except gzip.BadGzipFile, zlib.error:
        raise EndpointError("invalid HTTP response (its gzip data is damaged)") from None
    except (http.client.HTTPException, ValueError) as error:
        raise EndpointError(
            f"invalid HTTP response ({to_printable_line(str(error), 80)})"
        ) from None
    if len(set(re.findall(r"\d+", response.getheader("Content-Length", "")))) > 1:
        raise EndpointError("invalid HTTP response (conflicting Content-Length headers)")
    if len(body) > max_bytes:
        # Only a health check has a limit other than the read cap.
        if connection.remaining_bytes is not None:
            raise ResponseTooLargeError
        raise ResponseTooLargeError(f"the response body exceeds {max_bytes} bytes")
    if response.length:
        raise IncompleteResponseError
    connection.reusable = not response.will_close
    return HttpReply(response.status, body, tuple(headers))


def _read_metrics(
    connection: TlsConnection, stream: io.BufferedIOBase, names: tuple[str, ...], max_bytes: int
) -> bytes:
    """Return the lines that start with one of the names, without holding the others in memory."""
    prefixes = tuple(name.encode() for name in names)
    kept = bytearray()
    unfinished = b""
    while len(kept) + len(unfinished) <= max_bytes:
        # Only the deadline limits the length of the whole page.
        connection.remaining_bytes = _MAX_ENCODED_CHUNK_BYTES
        chunk = stream.read(_CHUNK_BYTES)
        if not chunk:
            return bytes(kept + unfinished if unfinished.startswith(prefixes) else kept)
        *lines, unfinished = (unfinished + chunk).split(b"\n")
        kept += b"".join(line + b"\n" for line in lines if line.startswith(prefixes))
        if not unfinished.startswith(prefixes):
            # A line may be endless, and its start is enough to decide on it.
            unfinished = unfinished[: max(map(len, prefixes))]
    raise ResponseTooLargeError
