"""A channel that tells how it ended, which paramiko's own does not.

paramiko turns "ended by a signal", "closed without a status" and "the connection died" into the
same exit status -1. Here the messages that tell them apart are noted as they arrive.
"""

from __future__ import annotations

import contextlib
import threading
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

import paramiko
from paramiko.common import cMSG_CHANNEL_CLOSE, cMSG_CHANNEL_REQUEST
from paramiko.message import Message

from rke2_acceptance.inventory.preamble import MARKER, PREAMBLE
from rke2_acceptance.reach.errors import LinkError

if TYPE_CHECKING:
    from rke2_acceptance.reach.deadline import Deadline
    from rke2_acceptance.reach.ssh.connection import Connection

WINDOW = (2 * 1024 * 1024, 32 * 1024)
"""Bytes that the peer may send ahead, and in one packet."""
_READ = 64 * 1024
NOISY: Final = "the login shell prints text before each answer (see ~/.bashrc); it is left out"
_KEPT: Final = 64 * 1024


def packet(kind: bytes, *fields: str | int) -> Message:
    """An SSH message of strings, booleans and 32-bit numbers."""
    message = Message().add_byte(kind)
    for each in fields:
        # paramiko's `add` has an encoding of its own for large numbers.
        if type(each) is int:
            message.add_int(each)
        else:
            message.add(each)
    return message


class _Gate:
    """The connection as one channel sees it: after its close it sends nothing more.

    paramiko decides what to send under a lock and sends it without one, so that an end-of-stream
    or a window update can follow a close sent by another thread. sshd ends the whole connection
    over that.
    """

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._turn = threading.RLock()
        self._closed = False

    def _send_user_message(self, message: Message) -> None:
        with self._turn:
            if self._closed:
                return
            self._closed = message.asbytes().startswith(cMSG_CHANNEL_CLOSE)
            self._connection.send(message)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._connection, name)


class _Bell(threading.Event):
    """Rung when anything happens on a channel.

    Both stream buffers ring the same bell and clear it when they run dry; only `rearm` may clear
    it, or news on one stream would be lost while the other is read.
    """

    def clear(self) -> None:
        """Do nothing: see the class."""

    def rearm(self) -> None:
        """Silence the bell before looking at the streams."""
        super().clear()


class Channel(paramiko.Channel):
    """One session or one forwarded TCP stream.

    Attributes:
        kind: `session` for commands, `direct-tcpip` for streams.
        bell: rung on data, end of stream, exit and close.
        denied: the server refused the request to run a command.
        closed_by_peer: the server closed the channel (a dying connection does not set it).
        orphaned: its connection ended under it.
        exit_signal: name of the signal that ended the command, without `SIG`.
    """

    if TYPE_CHECKING:

        def _set_transport(self, transport: _Gate) -> None: ...
        def _set_window(self, window_size: int, max_packet_size: int) -> None: ...
        def _handle_request(self, message: Message) -> None: ...
        def _handle_close(self, message: Message) -> None: ...
        def _request_failed(self, message: Message) -> None: ...

    def __init__(self, connection: Connection, number: int, kind: str) -> None:
        super().__init__(number)
        self.connection, self.kind, self._gate = connection, kind, _Gate(connection)
        self._set_transport(self._gate)
        self._set_window(*WINDOW)
        self.bell = _Bell()
        self.in_buffer.set_event(self.bell)
        self.in_stderr_buffer.set_event(self.bell)
        self.noise, self.error_noise = LoginNoise(), LoginNoise()
        self.denied = self.orphaned = self.closed_by_peer = False
        self.exit_signal: str | None = None

    def request(self, message: Message) -> None:
        """Note an exit signal, and wake the reader: an exit status may be the last news."""
        if message.get_text() == "exit-signal":
            message.get_boolean()
            self.exit_signal = message.get_text()
            self.status_event.set()
        else:
            message.rewind()
            message.get_int()
            self._handle_request(message)
        self.bell.set()

    def close_from_peer(self, message: Message) -> None:
        """Note that the other end closed the channel in an orderly way."""
        self.closed_by_peer = True
        self._handle_close(message)
        self.bell.set()

    def request_denied(self, message: Message) -> None:
        """Note that the command was not accepted."""
        self.denied = True
        self._request_failed(message)
        self.bell.set()

    @property
    def ended(self) -> bool:
        """Whether the command's answer is complete: both streams at their end, exit known."""
        return self.closed_by_peer or bool(self.eof_received and self.status_event.is_set())

    def start(self, command: str, *, fed: bool = False) -> None:
        """Ask for `command`, without waiting; unless it is `fed`, its stdin is empty."""
        self._ask("exec", PREAMBLE + command, reply=True)
        if not fed:
            self.shutdown_write()

    def feed(self, data: bytes, deadline: Deadline) -> bool:
        """Give it input; False if it ended or was lost meanwhile, `TimeoutError` if it is slow."""
        given = 0
        while given < len(data):
            self.settimeout(max(deadline.remaining, 0.001))
            try:
                taken = self.send(data[given : given + _READ])
            except TimeoutError:
                raise
            except (OSError, LinkError):
                return False
            if not taken:
                return False
            given += taken
        return True

    def stop(self) -> None:
        """Ask the server to end the command, and close: all that SSH can do for a runaway."""
        with contextlib.suppress(LinkError):
            self._ask("signal", "TERM", reply=False)
        self.close()

    def _ask(self, kind: str, what: str, *, reply: bool) -> None:
        message = packet(cMSG_CHANNEL_REQUEST, self.remote_chanid, kind, reply, what)
        self._gate._send_user_message(message)

    def close(self) -> None:
        """Close. A connection that is already gone needs no farewell.

        paramiko closes the channel under a dying connection from that connection's own thread,
        which must survive to wake those who wait.
        """
        with contextlib.suppress(LinkError):
            super().close()

    def receive(self, deadline: Deadline) -> bytes:
        """The next bytes of a forwarded stream, `b""` at its end; else `TimeoutError`."""
        self.settimeout(max(deadline.remaining, 0.001))
        return self.recv(_READ)

    @property
    def lost(self) -> bool:
        """Whether the channel ended because its connection did."""
        return self.closed and not self.closed_by_peer and not self.eof_received

    def _unlink(self) -> None:
        self.orphaned = True
        super()._unlink()  # type: ignore[misc]


@dataclass(slots=True)
class LoginNoise:
    """Of one stream. If it is never `over`, the command was not begun, and `text` says why."""

    text: bytes = b""
    over: bool = False

    def without(self, data: bytes) -> bytes:
        """What of the stream's next bytes is the answer."""
        if self.over:
            return data
        noise, marker, answer = (self.text + data).partition(MARKER)
        self.text, self.over = noise[-_KEPT:], bool(marker)
        return answer
