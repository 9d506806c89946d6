"""Opens TCP streams from this machine, directly or through an HTTP, HTTPS or SOCKS5 proxy."""

from __future__ import annotations

import re
import socket
import ssl
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address
from typing import TYPE_CHECKING, Final

from rke2_acceptance.cluster.inventory.access import Endpoint
from rke2_acceptance.cluster.inventory.limits import format_timeout
from rke2_acceptance.cluster.transport.deadline import Deadline
from rke2_acceptance.cluster.transport.errors import EndpointError, to_printable_line
from rke2_acceptance.cluster.transport.kube.urls import encode_basic_credentials

if TYPE_CHECKING:
    from rke2_acceptance.cluster.transport.kube.urls import Url

_READ_CHUNK_BYTES: Final = 256 * 1024
_MAX_PROXY_REPLY_BYTES: Final = 16 * 1024
_SOCKS_VERSION: Final = 5
_SOCKS_ANONYMOUS: Final = 0
_SOCKS_PASSWORD: Final = 2
_SOCKS_CONNECT: Final = 1
_SOCKS_IPV4: Final = 1
_SOCKS_NAME: Final = 3
_SOCKS_IPV6: Final = 4
_SOCKS_MAX_FIELD_BYTES: Final = 255


class ConnectError(EndpointError):
    """No stream to the server could be opened. The message says why."""


class SocketStream:
    """A socket with the interface of an SSH channel, for `TlsConnection`."""

    connection = None
    is_connection_lost = False

    def __init__(self, connected: socket.socket) -> None:
        self.is_retired = False
        self.queued_seconds = 0.0
        self.closed = False
        self.eof_received: int = False
        self._socket = connected
        self._received = b""

    def recv_ready(self) -> bool:
        """Return whether data has arrived, without waiting. This also notices the stream's end."""
        if not self._received:
            with suppress(TimeoutError):
                self._received = self._read(0)
        return bool(self._received)

    def receive(self, deadline: Deadline) -> bytes:
        """Return the next bytes, or `b""` at the end, or raise `TimeoutError`."""
        data = self._received or self._read(_get_timeout(deadline))
        self._received = b""
        return data

    def write_all(self, data: bytes, deadline: Deadline) -> bool:
        """Send all the data, and return False if the stream closed first."""
        try:
            if data:
                self._socket.settimeout(_get_timeout(deadline))
                self._socket.sendall(data)
        except TimeoutError:
            raise
        except OSError:
            return False
        return True

    def close(self) -> None:
        """Close the socket, which wakes a thread that waits for it. Any thread may call this."""
        self.closed = True
        with suppress(OSError):
            # The method of an SSLSocket would discard its TLS state under the reading thread.
            socket.socket.shutdown(self._socket, socket.SHUT_RDWR)
        self._socket.close()

    def _read(self, timeout: float) -> bytes:
        """Read from the socket. A reset counts as the stream's end."""
        try:
            self._socket.settimeout(timeout)
            data = self._socket.recv(_READ_CHUNK_BYTES)
        except (TimeoutError, BlockingIOError, ssl.SSLWantReadError):
            raise TimeoutError from None
        except OSError:
            data = b""
        self.eof_received = not data
        return data


@dataclass(frozen=True, slots=True)
class DirectForwarder:
    """Opens the streams of a `KubeHttpClient` from this machine.

    Attributes:
        ssl_context: Verifies an HTTPS proxy. kubectl uses the server's settings for that too.
        tls_server_name: The name that such a proxy's certificate must have, if not its own.
        connect_timeout: The most seconds that opening a stream may take.
    """

    proxy: Url | None
    ssl_context: ssl.SSLContext
    tls_server_name: str
    connect_timeout: float

    def open_tunnel(self, address: str, port: int, timeout: float) -> SocketStream:
        """Open a stream to the address, or raise `ConnectError`."""
        deadline = Deadline(min(timeout, self.connect_timeout))
        server = Endpoint(address, port)
        try:
            if self.proxy is None:
                return SocketStream(_connect(server, deadline))
            return SocketStream(self._connect_through(self.proxy, server, deadline))
        except OSError as error:
            reason = _describe_os_error(error, deadline)
            if self.proxy is not None:
                reason = f"the connection to the proxy failed: {reason}"
            raise ConnectError(reason) from None

    def _connect_through(self, proxy: Url, server: Endpoint, deadline: Deadline) -> socket.socket:
        """Return a socket that the proxy has connected to the server."""
        connection = _connect(proxy.endpoint, deadline)
        try:
            if proxy.scheme == "https":
                name = self.tls_server_name or proxy.endpoint.host
                connection = self.ssl_context.wrap_socket(connection, server_hostname=name)
            if proxy.scheme.startswith("socks5"):
                _request_socks_tunnel(connection, proxy, server, deadline)
            else:
                _request_http_tunnel(connection, proxy, server, deadline)
        except BaseException:
            connection.close()
            raise
        return connection


def _connect(endpoint: Endpoint, deadline: Deadline) -> socket.socket:
    """Connect to the first of the host's addresses that answers, or raise `OSError`."""
    addresses = socket.getaddrinfo(endpoint.host, endpoint.port, type=socket.SOCK_STREAM)
    errors: list[OSError] = []
    for family, kind, protocol, _, address in addresses:
        connection = None
        try:
            connection = socket.socket(family, kind, protocol)
            # The addresses share the time, so that one that is dead does not hide the others.
            connection.settimeout(_get_timeout(deadline) / (len(addresses) - len(errors)))
            connection.connect(address)
            connection.settimeout(_get_timeout(deadline))
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        except OSError as error:
            errors.append(error)
            if connection is not None:
                connection.close()
        else:
            return connection
    raise errors[0]


def _request_http_tunnel(
    connection: socket.socket, proxy: Url, server: Endpoint, deadline: Deadline
) -> None:
    """Ask an HTTP proxy to connect to the server."""
    headers = {"Host": str(server), "User-Agent": "rke2-acceptance"}
    if proxy.username or proxy.password:
        credentials = encode_basic_credentials(proxy.username, proxy.password)
        headers["Proxy-Authorization"] = f"Basic {credentials}"
    lines = [f"CONNECT {server} HTTP/1.1", *map(": ".join, headers.items())]
    connection.sendall("\r\n".join([*lines, "", ""]).encode())
    head = b""
    # The server sends nothing before the TLS handshake, so this cannot read too far.
    while not re.search(rb"\n\r?\n", head) and len(head) < _MAX_PROXY_REPLY_BYTES:
        head += _receive(connection, _MAX_PROXY_REPLY_BYTES, deadline)
    status = re.match(rb"HTTP/1\.[01] (\d{3})\b", head)
    if status is None:
        raise ConnectError("the proxy's reply is not HTTP")
    if status[1] == b"407":
        raise ConnectError("the proxy requires a valid username and password: HTTP 407")
    if status[1] != b"200":
        raise ConnectError(f"the proxy refused to connect to it: HTTP {status[1].decode()}")


def _request_socks_tunnel(
    connection: socket.socket, proxy: Url, server: Endpoint, deadline: Deadline
) -> None:
    """Ask a SOCKS5 proxy to connect to the server (RFC 1928 and 1929). It resolves the name."""

    def read(size: int) -> bytes:
        data = b""
        while len(data) < size:
            data += _receive(connection, size - len(data), deadline)
        return data

    methods = [_SOCKS_ANONYMOUS, _SOCKS_PASSWORD] if proxy.username else [_SOCKS_ANONYMOUS]
    connection.sendall(bytes([_SOCKS_VERSION, len(methods), *methods]))
    version, method = read(2)
    if version != _SOCKS_VERSION:
        raise ConnectError("the proxy's reply is not SOCKS5")
    is_accepted = method in methods
    if is_accepted and method == _SOCKS_PASSWORD:
        login = _encode_socks_field(proxy.username) + _encode_socks_field(proxy.password)
        connection.sendall(b"\x01" + login)
        is_accepted = read(2)[1] == 0
    if not is_accepted:
        raise ConnectError("the proxy requires a valid username and password")
    try:
        address = ip_address(server.host)
        target = bytes([_SOCKS_IPV4 if address.version == 4 else _SOCKS_IPV6]) + address.packed
    except ValueError:
        target = bytes([_SOCKS_NAME]) + _encode_socks_field(server.host)
    request = bytes([_SOCKS_VERSION, _SOCKS_CONNECT, 0]) + target + server.port.to_bytes(2)
    connection.sendall(request)
    _, status, _, address_type = read(4)
    if status:
        raise ConnectError(f"the proxy refused to connect to it: SOCKS5 status {status}")
    # The reply ends with the proxy's own address and port, which are of no use here.
    address_size = {_SOCKS_IPV4: 4, _SOCKS_IPV6: 16}.get(address_type) or read(1)[0]
    read(address_size + 2)


def _encode_socks_field(text: str) -> bytes:
    """Return the text after a byte that gives its length."""
    data = text.encode()
    if len(data) > _SOCKS_MAX_FIELD_BYTES:
        raise ConnectError("a name or a password is too long for a SOCKS5 proxy")
    return bytes([len(data)]) + data


def _receive(connection: socket.socket, max_bytes: int, deadline: Deadline) -> bytes:
    """Return the next bytes of a proxy's reply, or raise if there are none."""
    connection.settimeout(_get_timeout(deadline))
    data = connection.recv(max_bytes)
    if not data:
        raise ConnectError("the proxy closed the connection")
    return data


def _get_timeout(deadline: Deadline) -> float:
    """Return the remaining seconds as a socket's timeout, for which 0 has another meaning."""
    return max(deadline.remaining, 0.001)


def _describe_os_error(error: OSError, deadline: Deadline) -> str:
    """Return why a connection failed, in the operating system's words if it has any."""
    if isinstance(error, TimeoutError):
        return f"timed out after {format_timeout(round(deadline.timeout, 1))}"
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not trusted: {to_printable_line(error.verify_message)}"
    if isinstance(error, socket.gaierror):
        return f"its name cannot be resolved: {error.strerror}"
    return to_printable_line(error.strerror or str(error))
