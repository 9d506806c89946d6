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

from rke2_acceptance.asking.requests import Executed, Response
from rke2_acceptance.inventory.seconds import format_timeout
from rke2_acceptance.reach.deadline import Deadline, Stopwatch
from rke2_acceptance.reach.errors import LinkError, RefusedError, SilentError
from rke2_acceptance.reach.text import printable

if TYPE_CHECKING:
    from rke2_acceptance.asking.requests import KubeExec
    from rke2_acceptance.reach.kube.wire import Wire

PROTOCOLS: Final = ("v5.channel.k8s.io", "v4.channel.k8s.io")
_STDOUT, _STDERR, _STATUS = b"\1", b"\2", b"\3"
_FAREWELL: Final = 2.0
"""Seconds in which the server may still close after it has reported the program's end."""

_LOST: Final = "how the program ended was not reported", "it may have run: it is not started again"

# What it logs is remote text as it came; what an operator needs is in the sentences of errors.
logging.getLogger("websocket").setLevel(logging.CRITICAL + 1)


@dataclass(slots=True)
class Execution:
    """What is known of a program; `cap` bytes of both streams together are kept.

    Attributes:
        status: the API's last word as JSON; None as long as there is none.
        dropped: bytes beyond the cap.
    """

    cap: int
    stdout: bytearray = field(default_factory=bytearray)
    stderr: bytearray = field(default_factory=bytearray)
    status: bytearray | None = None
    dropped: int = 0

    def take(self, message: bytes) -> None:
        """One message of the server; those of other channels say nothing."""
        channel, data = message[:1], message[1:]
        if channel == _STATUS:
            self.status = (self.status or bytearray()) + data[: self.cap]
        elif channel in (_STDOUT, _STDERR):
            room = max(self.cap - len(self.stdout) - len(self.stderr), 0)
            stream = self.stdout if channel == _STDOUT else self.stderr
            stream += data[:room]
            self.dropped += max(len(data) - room, 0)

    def answer(self, request: KubeExec, watch: Stopwatch) -> Executed | Response:
        """How it ended, or the API's word on why it was not started."""
        if (rc := self.rc) is None:
            said = bytes(self.status or b"")
            code = json.loads(said).get("code")
            return Response(request, code if isinstance(code, int) else 500, said, *watch.read())
        stdout, stderr = bytes(self.stdout), bytes(self.stderr)
        return Executed(request, rc, stdout, stderr, *watch.read(), self.dropped)

    @property
    def rc(self) -> int | None:
        """The exit code that the status states, or `LinkError`; None if it was not started."""
        try:
            return _exit_code(json.loads(self.status or b""))
        except (ValueError, LookupError, TypeError, AttributeError, StopIteration, RecursionError):
            seen = printable(bytes(self.status or b""))
            raise LinkError("the program's exit status makes no sense", seen) from None


def _exit_code(status: Any) -> int | None:
    if status["status"] == "Success":
        return 0
    if status.get("reason") != "NonZeroExitCode":
        return None
    causes = status["details"]["causes"]
    code = next(each["message"] for each in causes if each["reason"] == "ExitCode")
    if (rc := int(str(code))) > 0:
        return rc
    raise ValueError(code)


def path_of(request: KubeExec) -> str:
    """Where the API runs it."""
    query = [("command", each) for each in request.argv]
    query += [("container", request.container), ("stdout", "true"), ("stderr", "true")]
    namespace, pod = quote(request.namespace, safe=""), quote(request.pod, safe="")
    return f"/api/v1/namespaces/{namespace}/pods/{pod}/exec?{urlencode(query)}"


def run(wire: Wire, server: str, request: KubeExec, cap: int) -> Execution | tuple[int, bytes]:
    """Run it to its end; status and body if the API does not even begin."""
    deadline = wire.deadline
    socket = WebSocket(skip_utf8_validation=True)
    try:
        socket.connect(  # type: ignore[no-untyped-call]
            server.replace("https:", "wss:", 1) + path_of(request),
            socket=wire,
            subprotocols=list(PROTOCOLS),
            suppress_origin=True,
            redirect_limit=0,
        )
    except BadStatus as answer:
        return answer.status_code, bytes(answer.resp_body or b"")
    except (WebSocketException, OSError, ValueError) as error:
        answered = cast("Any", socket.handshake_response)
        if answered is not None and answered.status != 101:
            return int(answered.status), b""
        raise RefusedError(f"no exec over a WebSocket ({printable(str(error), 80)})") from None
    found = Execution(cap)
    try:
        while _more(socket, wire, found):
            pass
    except (Closed, SilentError):
        if found.status is None and deadline.expired:
            seen = f"the program did not end within {format_timeout(deadline.limit)}"
            so_far = f"{len(found.stdout)} bytes on stdout, {len(found.stderr)} on stderr so far"
            raise SilentError(seen, so_far) from None
    except (WebSocketException, OSError, ValueError) as error:
        raise LinkError(*_LOST, printable(str(error), 80)) from None
    if found.status is None:
        raise LinkError(*_LOST)
    return found


def _more(socket: WebSocket, wire: Wire, found: Execution) -> bool:
    # A frame is held in memory as a whole.
    wire.allowance = found.cap
    opcode, frame = socket.recv_data_frame(control_frame=True)
    if opcode == ABNF.OPCODE_CLOSE:
        return False
    if opcode in (ABNF.OPCODE_BINARY, ABNF.OPCODE_TEXT):
        before = found.status
        found.take(bytes(frame.data))
        if before is None and found.status is not None:
            wire.deadline = Deadline(min(wire.deadline.remaining, _FAREWELL))
    return True
