"""The supervisor on port 9345, which serves `/ping`, joining nodes and `rke2` commands."""

from __future__ import annotations

import base64
import hmac
import http.client
import json
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from .paths import TLS

if TYPE_CHECKING:
    import socket
    from collections.abc import Callable, Mapping
    from pathlib import Path

PORT: Final = 9345
LOCAL_URL: Final = f"https://127.0.0.1:{PORT}"
MEMBERS_URL_PATH: Final = "/db/info"
CA_CERTS_URL_PATH: Final = "/cacerts"
CONFIG_URL_PATH: Final = "/v1-rke2/config"
CLIENT_CA_URL_PATH: Final = "/v1-rke2/client-ca.crt"
_SOCKET_TIMEOUT_SECONDS: Final = 10.0

Routes: TypeAlias = "Mapping[tuple[str, str], Callable[[Any], object]]"
"""The handler for each method and path. It takes the decoded JSON body and returns the response."""


class SupervisorError(RuntimeError):
    """The supervisor returned a status other than 200."""

    def __init__(self, url: str, status: int, text: str) -> None:
        super().__init__(f"{url}: HTTP {status} {text[:200]!r}")
        self.status = status
        self.text = text


class Supervisor:
    """A TLS server that listens until the process exits, so stopping the unit closes the port."""

    def __init__(self, token: str, routes: Routes, port: int = PORT) -> None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(
            TLS / "serving-kube-apiserver.crt", TLS / "serving-kube-apiserver.key"
        )
        # RKE2 listens on every address as well: the VIP may arrive at any moment.
        self._server = _Server(
            ("0.0.0.0", port),  # noqa: S104
            _Handler,
            context,
            _build_basic_auth_header(token),
            routes,
        )

    @property
    def port(self) -> int:
        """Return the port that the supervisor listens on."""
        return int(self._server.server_address[1])

    def start(self) -> None:
        """Serve in the background."""
        threading.Thread(target=self._server.serve_forever, daemon=True).start()


class _Server(ThreadingHTTPServer):
    daemon_threads = True

    def __init__(
        self,
        address: tuple[str, int],
        handler: type[BaseHTTPRequestHandler],
        context: ssl.SSLContext,
        authorization: str,
        routes: Routes,
    ) -> None:
        super().__init__(address, handler)
        self.authorization = authorization
        self.routes = routes
        self._context = context

    def get_request(self) -> tuple[socket.socket, Any]:
        """Accept a connection and wrap it in TLS, without performing the handshake yet."""
        # The handshake is left to the handler's thread: a bare TCP probe must not stall the others.
        connection, client = super().get_request()
        connection.settimeout(_SOCKET_TIMEOUT_SECONDS)
        return self._context.wrap_socket(
            connection, server_side=True, do_handshake_on_connect=False
        ), client

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Ignore errors, since keepalived's TCP probe disconnects early every two seconds."""


class _Handler(BaseHTTPRequestHandler):
    server: _Server
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        """Serve `/ping` and the CA certificate to anyone, and other paths only with the token."""
        if self.path == "/ping":
            self._send_body(http.client.OK, "text/plain", b"pong")
        elif self.path == CA_CERTS_URL_PATH:
            pem = (TLS / "server-ca.crt").read_bytes()
            self._send_body(http.client.OK, "text/plain", pem)
        else:
            self._dispatch("GET")

    def do_POST(self) -> None:
        """Handle a POST request, which must carry the join token."""
        self._dispatch("POST")

    def _dispatch(self, method: str) -> None:
        """Check the request's token, call the handler for its path, and send the response."""
        body = self.rfile.read(int(self.headers.get("Content-Length", "0")))
        action = self.server.routes.get((method, self.path))
        if action is None:
            self._send_body(http.client.NOT_FOUND, "text/plain", b"404 page not found\n")
            return
        authorization = self.headers.get("Authorization", "")
        if not hmac.compare_digest(authorization, self.server.authorization):
            self._send_body(http.client.UNAUTHORIZED, "text/plain", b"Unauthorized\n")
            return
        try:
            response = json.dumps(action(json.loads(body) if body else None)).encode()
        except (OSError, RuntimeError, http.client.HTTPException) as error:
            self._send_body(http.client.INTERNAL_SERVER_ERROR, "text/plain", f"{error}\n".encode())
        else:
            self._send_body(http.client.OK, "application/json", response)

    def log_message(self, format: str, *args: Any) -> None:  # noqa: A002 the base class's name
        """Log nothing, so that the journal has only the lines that RKE2 would write."""

    def _send_body(self, status: int, content_type: str, body: bytes) -> None:
        """Send an HTTP response with this status code, content type and body."""
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def call_supervisor(
    server: str,
    method: str,
    path: str,
    token: str,
    *,
    body: object = None,
    timeout: float = _SOCKET_TIMEOUT_SECONDS,
    ca_file: Path | None = None,
) -> Any:
    """Call the supervisor at the HTTPS URL `server` and return its decoded response.

    `ca_file` verifies its certificate, and defaults to this server's own CA.

    Raises:
        OSError, http.client.HTTPException: The supervisor is unreachable.
        SupervisorError: The status was not 200.
    """
    context = ssl.create_default_context(cafile=str(ca_file or TLS / "server-ca.crt"))
    # Since 3.13, Python demands extensions of a certificate that Go does not.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    connection = _create_connection(server, context, timeout)
    try:
        payload = None if body is None else json.dumps(body)
        connection.request(
            method, path, body=payload, headers={"Authorization": _build_basic_auth_header(token)}
        )
        response = connection.getresponse()
        text = response.read().decode()
        if response.status != http.client.OK:
            raise SupervisorError(f"{server}{path}", response.status, text.strip())
        return json.loads(text)
    finally:
        connection.close()


def fetch_ca_certificate(server: str) -> str:
    """Return the CA certificate of the supervisor at `server`, without verifying it.

    Raises:
        OSError, http.client.HTTPException: The supervisor is unreachable.
    """
    context = ssl.create_default_context()
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    connection = _create_connection(server, context, _SOCKET_TIMEOUT_SECONDS)
    try:
        connection.request("GET", CA_CERTS_URL_PATH)
        return connection.getresponse().read().decode()
    finally:
        connection.close()


def fetch_etcd_members(server: str, token: str) -> list[dict[str, Any]]:
    """Return the etcd members as the supervisor at `server` lists them.

    Raises:
        OSError, http.client.HTTPException, SupervisorError: See `call_supervisor`.
    """
    members: list[dict[str, Any]] = call_supervisor(server, "GET", MEMBERS_URL_PATH, token)
    return members


def _create_connection(
    server: str, context: ssl.SSLContext, timeout: float
) -> http.client.HTTPSConnection:
    """Return an HTTPS connection to an RKE2 server's URL, on port 9345 by default."""
    host, _, port = server.removeprefix("https://").partition(":")
    return http.client.HTTPSConnection(host, int(port or PORT), timeout=timeout, context=context)


def _build_basic_auth_header(token: str) -> str:
    """Return the HTTP Authorization header for the user `server` with the join token."""
    return "Basic " + base64.b64encode(f"server:{token}".encode()).decode()
