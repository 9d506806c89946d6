"""Running a program in a container: the API's exec over a WebSocket.

Standard output, standard error and the status come as channels of their own, as bytes. A status
that never came is no exit code.
"""

from __future__ import annotations

import json
import logging
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, cast
from urllib.parse import quote, urlencode

from websocket import ABNF, WebSocket, WebSocketException
from websocket import WebSocketBadStatusException as BadStatus
from websocket import WebSocketConnectionClosedException as Closed

from rke2_acceptance.inventory.seconds import format_timeout
from rke2_acceptance.queries.requests import ExecResult, HttpResponse
from rke2_acceptance.transport.deadline import Deadline, Stopwatch
from rke2_acceptance.transport.errors import EndpointError, ResponseTimeoutError, TransportError
from rke2_acceptance.transport.text import to_printable_line

if TYPE_CHECKING:
    from rke2_acceptance.queries.requests import KubeExec
    from rke2_acceptance.transport.kube.tls_connection import TlsConnection

EXEC_SUBPROTOCOLS: Final = ("v5.channel.k8s.io", "v4.channel.k8s.io")
_STDOUT_CHANNEL, _STDERR_CHANNEL, _STATUS_CHANNEL = b"\1", b"\2", b"\3"
_CLOSE_TIMEOUT_SECONDS: Final = 2.0
"""Seconds in which the server may still close after it has reported the program's end."""

_MISSING_STATUS_MESSAGES: Final = (
    "how the program ended was not reported",
    "it may have run: it is not started again",
)

# What it logs is remote text as it came; what an operator needs is in the sentences of errors.
logging.getLogger("websocket").setLevel(logging.CRITICAL + 1)


@dataclass(slots=True)
class ExecOutputBuffer:
    """What is known of a program; `max_bytes` bytes of both streams together are kept.

    Attributes:
        status: the API's last word as JSON; None as long as there is none.
        dropped_bytes: bytes beyond the cap.
    """

    max_bytes: int
    stdout: bytearray = field(default_factory=bytearray)
    stderr: bytearray = field(default_factory=bytearray)
    status: bytearray | None = None
    dropped_bytes: int = 0

    def add_message(self, message: bytes) -> None:
        """One message of the server; those of other channels say nothing."""
        channel, data = message[:1], message[1:]
        if channel == _STATUS_CHANNEL:
            self.status = (self.status or bytearray()) + data[: self.max_bytes]
        elif channel in (_STDOUT_CHANNEL, _STDERR_CHANNEL):
            room = max(self.max_bytes - len(self.stdout) - len(self.stderr), 0)
            stream = self.stdout if channel == _STDOUT_CHANNEL else self.stderr
            stream += data[:room]
            self.dropped_bytes += max(len(data) - room, 0)

    def to_result(self, request: KubeExec, stopwatch: Stopwatch) -> ExecResult | HttpResponse:
        """How it ended, or the API's word on why it was not started."""
        if (rc := self.rc) is None:
            said = bytes(self.status or b"")
            code = json.loads(said).get("code")
            return HttpResponse(
                request, code if isinstance(code, int) else 500, said, *stopwatch.read()
            )
        stdout, stderr = bytes(self.stdout), bytes(self.stderr)
        return ExecResult(request, rc, stdout, stderr, *stopwatch.read(), self.dropped_bytes)

    @property
    def rc(self) -> int | None:
        """The exit code that the status states, or `TransportError`; None if it was not started."""
        try:
            return _parse_exit_code(json.loads(self.status or b""))
        except (ValueError, LookupError, TypeError, AttributeError, StopIteration, RecursionError):
            seen = to_printable_line(bytes(self.status or b""))
            raise TransportError("the program's exit status makes no sense", seen) from None


def _parse_exit_code(status: Any) -> int | None:
    if status["status"] == "Success":
        return 0
    if status.get("reason") != "NonZeroExitCode":
        return None
    causes = status["details"]["causes"]
    code = next(each["message"] for each in causes if each["reason"] == "ExitCode")
    if (rc := int(str(code))) > 0:
        return rc
    raise ValueError(code)


def build_exec_path(request: KubeExec) -> str:
    """Where the API runs it."""
    query = [("command", each) for each in request.argv]
    query += [("container", request.container), ("stdout", "true"), ("stderr", "true")]
    namespace, pod = quote(request.namespace, safe=""), quote(request.pod, safe="")
    return f"/api/v1/namespaces/{namespace}/pods/{pod}/exec?{urlencode(query)}"


def exec_in_pod(
    connection: TlsConnection, server: str, request: KubeExec, max_bytes: int
) -> ExecOutputBuffer | tuple[int, bytes]:
    """Run it to its end; status and body if the API does not even begin."""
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
    except BadStatus as answer:
        return answer.status_code, bytes(answer.resp_body or b"")
    except (WebSocketException, OSError, ValueError) as error:
        answered = cast("Any", socket.handshake_response)
        if answered is not None and answered.status != 101:
            return int(answered.status), b""
        raise EndpointError(
            f"no exec over a WebSocket ({to_printable_line(str(error), 80)})"
        ) from None
    found = ExecOutputBuffer(max_bytes)
    try:
        while _receive_frame(socket, connection, found):
            pass
    except (Closed, ResponseTimeoutError):
        if found.status is None and deadline.expired:
            seen = f"the program did not end within {format_timeout(deadline.timeout)}"
            so_far = f"{len(found.stdout)} bytes on stdout, {len(found.stderr)} on stderr so far"
            raise ResponseTimeoutError(seen, so_far) from None
    except (WebSocketException, OSError, ValueError) as error:
        raise TransportError(*_MISSING_STATUS_MESSAGES, to_printable_line(str(error), 80)) from None
    if found.status is None:
        raise TransportError(*_MISSING_STATUS_MESSAGES)
    return found


def _receive_frame(socket: WebSocket, connection: TlsConnection, buffer: ExecOutputBuffer) -> bool:
    # A frame is held in memory as a whole.
    connection.remaining_bytes = buffer.max_bytes
    opcode, frame = socket.recv_data_frame(control_frame=True)
    if opcode == ABNF.OPCODE_CLOSE:
        return False
    if opcode in (ABNF.OPCODE_BINARY, ABNF.OPCODE_TEXT):
        before = buffer.status
        buffer.add_message(bytes(frame.data))
        if before is None and buffer.status is not None:
            connection.deadline = Deadline(
                min(connection.deadline.remaining, _CLOSE_TIMEOUT_SECONDS)
            )
    return True
