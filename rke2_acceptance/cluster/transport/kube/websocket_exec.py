"""Runs a command in a container through the API's exec endpoint, over a WebSocket.

Stdout, stderr and the status arrive as bytes on separate channels. A missing status is an error and
is never treated as an exit code.
"""

import json
import logging
from dataclasses import dataclass, field
from typing import Any, Final, cast
from urllib.parse import quote, urlencode

from websocket import (
    ABNF,
    WebSocket,
    WebSocketBadStatusException,
    WebSocketConnectionClosedException,
    WebSocketException,
)

from rke2_acceptance.cluster.inventory.limits import format_timeout
from rke2_acceptance.cluster.queries.deadline import Deadline, Stopwatch
from rke2_acceptance.cluster.queries.requests import ExecResult, HttpResponse
from rke2_acceptance.cluster.transport.errors import (
    EndpointError,
    ResponseTimeoutError,
    TransportError,
    to_printable_line,
)
lazy from rke2_acceptance.cluster.queries.requests import KubeExec
lazy from rke2_acceptance.cluster.transport.kube.tls_connection import TlsConnection

EXEC_SUBPROTOCOLS: Final = ("v5.channel.k8s.io", "v4.channel.k8s.io")
_STDOUT_CHANNEL, _STDERR_CHANNEL, _STATUS_CHANNEL = b"\1", b"\2", b"\3"
_CLOSE_TIMEOUT_SECONDS: Final = 2.0
"""How long to wait for the server to close after it has sent the status."""

_MISSING_STATUS_MESSAGES: Final = (
    "the command's exit status was not reported",
    "it may have run, so it is not started again",
)

# The library logs unescaped remote text. The error messages contain what an operator needs.
logging.getLogger("websocket").setLevel(logging.CRITICAL + 1)


@dataclass(slots=True)
class ExecOutputBuffer:
    """Collects a command's status and up to `max_bytes` bytes of stdout and stderr together.

    Attributes:
        status: The API's final status as JSON; None until it arrives.
        dropped_bytes: The number of bytes beyond the limit.
    """

    max_bytes: int
    stdout: bytearray = field(default_factory=bytearray)
    stderr: bytearray = field(default_factory=bytearray)
    status: bytearray | None = None
    dropped_bytes: int = 0

    def add_message(self, message: bytes) -> None:
        """Add one WebSocket message to the output or the status, and ignore other channels."""
        channel, data = message[:1], message[1:]
        if channel == _STATUS_CHANNEL:
            self.status = (self.status or bytearray()) + data[: self.max_bytes]
        elif channel in (_STDOUT_CHANNEL, _STDERR_CHANNEL):
            remaining_bytes = max(self.max_bytes - len(self.stdout) - len(self.stderr), 0)
            stream = self.stdout if channel == _STDOUT_CHANNEL else self.stderr
            stream += data[:remaining_bytes]
            self.dropped_bytes += max(len(data) - remaining_bytes, 0)

    def to_result(self, request: KubeExec, stopwatch: Stopwatch) -> ExecResult | HttpResponse:
        """Return the command's result, or the API's error response if it did not start."""
        if (rc := self.rc) is None:
            body = bytes(self.status or b"")
            code = json.loads(body).get("code")
            return HttpResponse(
                request, code if isinstance(code, int) else 500, body, *stopwatch.read()
            )
        stdout, stderr = bytes(self.stdout), bytes(self.stderr)
        return ExecResult(request, rc, stdout, stderr, *stopwatch.read(), self.dropped_bytes)

    @property
    def rc(self) -> int | None:
        """Return the exit code, or None if the command did not start.

        Raises:
            TransportError: The status cannot be parsed.
        """
        try:
            return _parse_exit_code(json.loads(self.status or b""))
        except ValueError, LookupError, TypeError, AttributeError, StopIteration, RecursionError:
            observed = to_printable_line(bytes(self.status or b""))
            raise TransportError("the command's exit status cannot be parsed", observed) from None


def _parse_exit_code(status: Any) -> int | None:
    """Return the exit code in an exec `Status` object, or None if the command did not start."""
    if status["status"] == "Success":
        return 0
    if status.get("reason") != "NonZeroExitCode":
        return None
    causes = status["details"]["causes"]
    code = next(cause["message"] for cause in causes if cause["reason"] == "ExitCode")
    if (rc := int(str(code))) > 0:
        return rc
    raise ValueError(code)


def build_exec_path(request: KubeExec) -> str:
    """Return the API path and query that run the command in its container."""
    query = [("command", argument) for argument in request.argv]
    query += [("container", request.container), ("stdout", "true"), ("stderr", "true")]
    namespace, pod = quote(request.namespace, safe=""), quote(request.pod, safe="")
    return f"/api/v1/namespaces/{namespace}/pods/{pod}/exec?{urlencode(query)}"


def exec_in_pod(
    connection: TlsConnection, server: str, request: KubeExec, max_bytes: int
) -> ExecOutputBuffer | tuple[int, bytes]:
    """Run the command to completion and return its output.

    If the API rejects the WebSocket upgrade, return the HTTP status and body instead.
    """
    deadline = connection.deadline
    socket = WebSocket(skip_utf8_validation=True)
    try:
        socket.connect(  # type: ignore[no-untyped-call]
            server.replace("https:", "wss:", 1) + build_exec_path(request),
            socket=connection,
            subprotocols=list(EXEC_SUBPROTOCOLS),
            suppress_origin=True,
            redirect_limit=0,
        )
    except WebSocketBadStatusException as rejection:
        return rejection.status_code, bytes(rejection.resp_body or b"")
    except (WebSocketException, OSError, ValueError) as error:
        response = cast("Any", socket.handshake_response)
        if response is not None and response.status != 101:
            return int(response.status), b""
        raise EndpointError(
            f"the WebSocket handshake for exec failed ({to_printable_line(str(error), 80)})"
        ) from None
    buffer = ExecOutputBuffer(max_bytes)
    try:
        while _receive_frame(socket, connection, buffer):
            pass
    except WebSocketConnectionClosedException, ResponseTimeoutError:
        if buffer.status is None and deadline.expired:
            observed = f"the command timed out after {format_timeout(deadline.timeout)}"
            progress = (
                f"{len(buffer.stdout)} bytes on stdout, {len(buffer.stderr)} on stderr so far"
            )
            raise ResponseTimeoutError(observed, progress) from None
    except (WebSocketException, OSError, ValueError) as error:
        raise TransportError(*_MISSING_STATUS_MESSAGES, to_printable_line(str(error), 80)) from None
    if buffer.status is None:
        raise TransportError(*_MISSING_STATUS_MESSAGES)
    return buffer


def _receive_frame(socket: WebSocket, connection: TlsConnection, buffer: ExecOutputBuffer) -> bool:
    """Read one WebSocket frame into the buffer, and return False if it is a close frame."""
    # A frame is held in memory as a whole.
    connection.remaining_bytes = buffer.max_bytes
    opcode, frame = socket.recv_data_frame(control_frame=True)
    if opcode == ABNF.OPCODE_CLOSE:
        return False
    if opcode in (ABNF.OPCODE_BINARY, ABNF.OPCODE_TEXT):
        previous_status = buffer.status
        buffer.add_message(bytes(frame.data))
        if previous_status is None and buffer.status is not None:
            connection.deadline = Deadline(
                min(connection.deadline.remaining, _CLOSE_TIMEOUT_SECONDS)
            )
    return True
