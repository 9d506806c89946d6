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

from rke2_acceptance.inventory.preamble import COMMAND_PREAMBLE, OUTPUT_START_MARKER
from rke2_acceptance.transport.errors import TransportError

if TYPE_CHECKING:
    from rke2_acceptance.transport.deadline import Deadline
    from rke2_acceptance.transport.ssh.connection import SshConnection

WINDOW_AND_PACKET_BYTES = (2 * 1024 * 1024, 32 * 1024)
"""Bytes that the peer may send ahead, and in one packet."""
_READ_CHUNK_BYTES = 64 * 1024
LOGIN_NOISE_WARNING: Final = (
    "the login shell prints text before each answer (see ~/.bashrc); it is left out"
)
_MAX_NOISE_BYTES: Final = 64 * 1024


def build_ssh_message(kind: bytes, *fields: str | int) -> Message:
    """An SSH message of strings, booleans and 32-bit numbers."""
    message = Message().add_byte(kind)
    for each in fields:
        # paramiko's `add` has an encoding of its own for large numbers.
        if type(each) is int:
            message.add_int(each)
        else:
            message.add(each)
    return message


class _SendGuard:
    """The connection as one channel sees it: after its close it sends nothing more.

    paramiko decides what to send under a lock and sends it without one, so that an end-of-stream
    or a window update can follow a close sent by another thread. sshd ends the whole connection
    over that.
    """

    def __init__(self, connection: SshConnection) -> None:
        self._connection = connection
        self._send_lock = threading.RLock()
        self._closed = False

    def _send_user_message(self, message: Message) -> None:
        with self._send_lock:
            if self._closed:
                return
            self._closed = message.asbytes().startswith(cMSG_CHANNEL_CLOSE)
            self._connection.send(message)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._connection, name)


class _ActivityEvent(threading.Event):
    """Rung when anything happens on a channel.

    Both stream buffers ring the same bell and clear it when they run dry; only `reset` may clear
    it, or news on one stream would be lost while the other is read.
    """

    def clear(self) -> None:
        """Do nothing: see the class."""

    def reset(self) -> None:
        """Silence the bell before looking at the streams."""
        super().clear()


class Channel(paramiko.Channel):
    """One session or one forwarded TCP stream.

    Attributes:
        kind: `session` for commands, `direct-tcpip` for streams.
        activity: rung on data, end of stream, exit and close.
        denied: the server refused the request to run a command.
        closed_by_peer: the server closed the channel (a dying connection does not set it).
        orphaned: its connection ended under it.
        exit_signal: name of the signal that ended the command, without `SIG`.
    """

    if TYPE_CHECKING:

        def _set_transport(self, transport: _SendGuard) -> None: ...
        def _set_window(self, window_size: int, max_packet_size: int) -> None: ...
        def _handle_request(self, message: Message) -> None: ...
        def _handle_close(self, message: Message) -> None: ...
        def _request_failed(self, message: Message) -> None: ...

    def __init__(self, connection: SshConnection, number: int, kind: str) -> None:
        super().__init__(number)
        self.connection, self.kind, self._send_guard = connection, kind, _SendGuard(connection)
        self._set_transport(self._send_guard)
        self._set_window(*WINDOW_AND_PACKET_BYTES)
        self.activity = _ActivityEvent()
        self.in_buffer.set_event(self.activity)
        self.in_stderr_buffer.set_event(self.activity)
        self.stdout_noise, self.stderr_noise = LoginNoiseFilter(), LoginNoiseFilter()
        self.denied = self.orphaned = self.closed_by_peer = False
        self.exit_signal: str | None = None

    def on_request(self, message: Message) -> None:
        """Note an exit signal, and wake the reader: an exit status may be the last news."""
        if message.get_text() == "exit-signal":
            message.get_boolean()
            self.exit_signal = message.get_text()
            self.status_event.set()
        else:
            message.rewind()
            message.get_int()
            self._handle_request(message)
        self.activity.set()

    def on_peer_close(self, message: Message) -> None:
        """Note that the other end closed the channel in an orderly way."""
        self.closed_by_peer = True
        self._handle_close(message)
        self.activity.set()

    def on_request_denied(self, message: Message) -> None:
        """Note that the command was not accepted."""
        self.denied = True
        self._request_failed(message)
        self.activity.set()

    @property
    def is_finished(self) -> bool:
        """Whether the command's answer is complete: both streams at their end, exit known."""
        return self.closed_by_peer or bool(self.eof_received and self.status_event.is_set())

    def start_command(self, command: str, *, keep_stdin_open: bool = False) -> None:
        """Ask for `command`, without waiting; unless it is `keep_stdin_open`, its stdin is empty."""
        self._send_channel_request("exec", COMMAND_PREAMBLE + command, want_reply=True)
        if not keep_stdin_open:
            self.shutdown_write()

    def write_all(self, data: bytes, deadline: Deadline) -> bool:
        """Give it input; False if it ended or was lost meanwhile, `TimeoutError` if it is slow."""
        given = 0
        while given < len(data):
            self.settimeout(max(deadline.remaining, 0.001))
            try:
                taken = self.send(data[given : given + _READ_CHUNK_BYTES])
            except TimeoutError:
                raise
            except (OSError, TransportError):
                return False
            if not taken:
                return False
            given += taken
        return True

    def terminate(self) -> None:
        """Ask the server to end the command, and close: all that SSH can do for a runaway."""
        with contextlib.suppress(TransportError):
            self._send_channel_request("signal", "TERM", want_reply=False)
        self.close()

    def _send_channel_request(self, kind: str, argument: str, *, want_reply: bool) -> None:
        message = build_ssh_message(
            cMSG_CHANNEL_REQUEST, self.remote_chanid, kind, want_reply, argument
        )
        self._send_guard._send_user_message(message)

    def close(self) -> None:
        """Close. A connection that is already gone needs no farewell.

        paramiko closes the channel under a dying connection from that connection's own thread,
        which must survive to wake those who wait.
        """
        with contextlib.suppress(TransportError):
            super().close()

    def receive(self, deadline: Deadline) -> bytes:
        """The next bytes of a forwarded stream, `b""` at its end; else `TimeoutError`."""
        self.settimeout(max(deadline.remaining, 0.001))
        return self.recv(_READ_CHUNK_BYTES)

    @property
    def is_connection_lost(self) -> bool:
        """Whether the channel ended because its connection did."""
        return self.closed and not self.closed_by_peer and not self.eof_received

    def _unlink(self) -> None:
        self.orphaned = True
        super()._unlink()  # type: ignore[misc]


@dataclass(slots=True)
class LoginNoiseFilter:
    """Of one stream. If it is never `marker_found`, the command was not begun, and `text` says why."""

    text: bytes = b""
    marker_found: bool = False

    def strip_noise(self, data: bytes) -> bytes:
        """What of the stream's next bytes is the answer."""
        if self.marker_found:
            return data
        noise, marker, answer = (self.text + data).partition(OUTPUT_START_MARKER)
        self.text, self.marker_found = noise[-_MAX_NOISE_BYTES:], bool(marker)
        return answer
