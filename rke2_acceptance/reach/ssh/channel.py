"""A channel that tells how it ended, which paramiko's own does not.

paramiko turns "ended by a signal", "closed without a status" and "the connection died" into the
same exit status -1. Here the messages that tell them apart are noted as they arrive.
"""

from __future__ import annotations

import contextlib
import threading
from typing import TYPE_CHECKING, Any, Protocol, cast

import paramiko
from paramiko.common import cMSG_CHANNEL_CLOSE, cMSG_CHANNEL_REQUEST
from paramiko.message import Message

from rke2_acceptance.inventory.preamble import PREAMBLE
from rke2_acceptance.reach.errors import LinkError
from rke2_acceptance.reach.ssh.login_noise import LoginNoise

if TYPE_CHECKING:
    from rke2_acceptance.asking.findings import Finding
    from rke2_acceptance.reach.deadline import Deadline
    from rke2_acceptance.reach.errors import LinkLostError
    from rke2_acceptance.reach.ssh.peer import Peer

_READ = 64 * 1024


class Carrier(Protocol):
    """What a channel knows of the connection that carries it; `connection.Connection` is one."""

    @property
    def peer(self) -> Peer:
        """The other end."""

    @property
    def obituary(self) -> str:
        """Why the connection ended."""

    def send(self, message: Message) -> None:
        """Send one message.

        Raises:
            LinkLostError: the connection is gone.
        """

    def answers(self) -> bool:
        """Whether its peer is there."""
        ...

    @property
    def mute(self) -> bool:
        """Whether the other end is gone, or owes a sign of life for long."""

    def blame(self, seen: str) -> Finding:
        """The finding of an answer that did not come."""

    def lost(self) -> LinkLostError:
        """The error that says how the connection ended."""

    def abandon_if_silent(self, since: float) -> None:
        """End the connection if nothing at all was heard on it since then."""


class _Gate:
    """The connection as one channel sees it: after its close it sends nothing more.

    paramiko decides what to send under a lock and sends it without one, so that an end-of-stream
    or a window update can follow a close sent by another thread. sshd ends the whole connection
    over that.
    """

    def __init__(self, connection: Carrier) -> None:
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

    def __init__(self, number: int, kind: str) -> None:
        super().__init__(number)
        self.kind = kind
        self.bell = _Bell()
        self.in_buffer.set_event(self.bell)
        self.in_stderr_buffer.set_event(self.bell)
        self.noise, self.error_noise = LoginNoise(), LoginNoise()
        self.denied = False
        self.orphaned = False
        self.closed_by_peer = False
        self.exit_signal: str | None = None

    @property
    def connection(self) -> Carrier:
        """The connection that carries the channel."""
        return cast("Carrier", self.transport)

    def adopt(self, connection: Carrier, window: int, packet: int) -> None:
        """Belong to `connection`, with the window that the open request offers."""
        self._set_transport(_Gate(connection))
        self._set_window(window, packet)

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
        """Ask for `command`; the acknowledgement is not waited for.

        Unless it is `fed`, there is nothing on its stdin.

        Raises:
            LinkLostError: the connection is gone.
        """
        message = self._message("exec", reply=True)
        message.add_string(PREAMBLE + command)
        self._tell(message)
        if not fed:
            self.shutdown_write()

    def feed(self, data: bytes, deadline: Deadline) -> bool:
        """Give a command its input; False when it takes no more, because it ended or was lost.

        Raises:
            TimeoutError: it did not take all of it in time.
        """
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
        message = self._message("signal", reply=False)
        message.add_string("TERM")
        with contextlib.suppress(LinkError):
            self._tell(message)
        self.close()

    def close(self) -> None:
        """Close. A connection that is already gone needs no farewell.

        paramiko closes the channel under a dying connection from that connection's own thread,
        which must survive to wake those who wait.
        """
        with contextlib.suppress(LinkError):
            super().close()

    def receive(self, deadline: Deadline) -> bytes:
        """The next bytes of a forwarded stream, `b""` at its end.

        Raises:
            TimeoutError: nothing came in time.
        """
        self.settimeout(max(deadline.remaining, 0.001))
        return self.recv(_READ)

    @property
    def lost(self) -> bool:
        """Whether the channel ended because its connection did."""
        return self.closed and not self.closed_by_peer and not self.eof_received

    def _unlink(self) -> None:
        self.orphaned = True
        super()._unlink()  # type: ignore[misc]

    def _tell(self, message: Message) -> None:
        self.transport._send_user_message(message)  # type: ignore[union-attr]

    def _message(self, kind: str, *, reply: bool) -> Message:
        message = Message()
        message.add_byte(cMSG_CHANNEL_REQUEST)
        message.add_int(self.remote_chanid)
        message.add_string(kind)
        message.add_boolean(reply)
        return message
