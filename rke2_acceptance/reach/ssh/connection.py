"""One SSH connection whose every wait has a limit.

Stands on a few internals of paramiko 5 (declared under `TYPE_CHECKING` below and pinned by a
selftest): its public calls wait for up to an hour, and one shared slot for the last error mixes
up the reasons of channels that are opened at the same time.
"""

from __future__ import annotations

import logging
import threading
import time
from typing import TYPE_CHECKING, Any, ClassVar

import paramiko
from paramiko.common import (
    MSG_CHANNEL_CLOSE,
    MSG_CHANNEL_FAILURE,
    MSG_CHANNEL_REQUEST,
    cMSG_CHANNEL_OPEN,
)
from paramiko.message import Message

from rke2_acceptance.inventory.seconds import format_timeout
from rke2_acceptance.reach.deadline import Deadline
from rke2_acceptance.reach.errors import ChannelRefusedError, LinkError, LinkLostError, SilentError
from rke2_acceptance.reach.ssh.channel import WINDOW, Channel, packet
from rke2_acceptance.reach.ssh.heartbeat import BROKEN, Heartbeat
from rke2_acceptance.reach.text import printable

if TYPE_CHECKING:
    import socket
    from collections.abc import Callable, Sequence

    from rke2_acceptance.asking.findings import Finding
    from rke2_acceptance.reach.ssh.peer import Peer


_CONNECT_FAILED = 2
_GLANCE = 0.1
_CROWDED = 1.0
_PAUSE = 0.02

# paramiko logs remote text as it came, with tracebacks; what an operator needs is in the sentences
# of LinkError, escaped.
logging.getLogger("paramiko").setLevel(logging.CRITICAL + 1)


class Connection(Heartbeat):
    """An SSH connection to `peer` over a socket or over a channel of another connection."""

    if TYPE_CHECKING:
        _channels: Any

        def _next_channel(self) -> int: ...

    certificates_first = False
    _channel_handler_table: ClassVar[dict[int, Callable[[Channel, Message], None]]] = {
        **paramiko.Transport._channel_handler_table,  # type: ignore[attr-defined]
        MSG_CHANNEL_REQUEST: Channel.request,
        MSG_CHANNEL_CLOSE: Channel.close_from_peer,
        MSG_CHANNEL_FAILURE: Channel.request_denied,
    }

    def __init__(self, stream: socket.socket | Channel, peer: Peer, patience: float) -> None:
        """Wrap `stream`. A peer that says nothing for `patience` seconds when asked is gone."""
        super().__init__(stream, patience)
        self.peer = peer
        self.farewell = ""
        self._open_failures: dict[int, tuple[int, str]] = {}
        self._unwanted: dict[int, Channel] = {}

    @property
    def obituary(self) -> str:
        """Why the connection ended, as far as it is known."""
        error = self.saved_exception
        if self.farewell:
            return f"it said {self.farewell!r}"
        if error is None or isinstance(error, EOFError):
            return "the other end closed it"
        cause = str(error).removeprefix("Error reading SSH protocol banner")
        return printable(cause) or "the other end closed it"

    def send(self, message: Message) -> None:
        """Send one message; `LinkLostError` if the connection is gone."""
        try:
            self._send_user_message(message)
        except BROKEN:
            raise self.lost() from None
        # paramiko drops messages to a dead peer without a word; whoever is alive here is woken
        # if the connection dies later.
        if not self.is_active():
            raise self.lost()

    def lost(self) -> LinkLostError:
        """The error that says how the connection ended."""
        seen = f"{self.peer.name}: the connection was lost ({self.obituary})"
        return LinkLostError(self.blame(seen))

    def blame(self, seen: str) -> Finding:
        """The finding of an answer that did not come: the bastion's, if that is what failed."""
        way = self.sock
        if isinstance(way, Channel) and (way.orphaned or not way.connection.answers()):
            return way.connection.peer.gone(seen)
        return self.peer.gone(seen)

    @property
    def preferred_keys(self) -> Sequence[str]:
        """A host shows its certificate only if that is asked for before its plain key."""
        known = super().preferred_keys
        return sorted(known, key=lambda each: ("-cert-" in each) != self.certificates_first)

    def offer(self, key: paramiko.PKey, answered: threading.Event) -> None:
        """Offer one key; `answered` is set when the server has accepted or refused it.

        paramiko asks for the authentication service again with each key; servers may hang up on
        that, and it costs a round trip.
        """
        handler = self.auth_handler
        if handler is None:
            self.auth_publickey(self.peer.user, key, event=answered)
            return
        handler.auth_event = answered
        handler.username = self.peer.user
        handler.private_key = key
        accepted = Message(packet(b"", "ssh-userauth").asbytes())
        handler._parse_service_accept(accepted)  # type: ignore[attr-defined]

    def open_session(self, deadline: Deadline) -> Channel:  # type: ignore[override]
        """A channel for one command.

        sshd counts a session until it has cleared it away, which may be after the next one is
        asked for: a refusal is not taken at its word at once.
        """
        crowded = Deadline(min(_CROWDED, deadline.remaining))
        while True:
            try:
                return self._open("session", deadline)
            except ChannelRefusedError as refusal:
                if crowded.expired:
                    seen = f"{self.peer.name} opens no session ({refusal})"
                    raise LinkError(seen, look="see its sshd log and MaxSessions") from None
            time.sleep(_PAUSE)

    def open_stream(self, address: str, port: int, deadline: Deadline) -> Channel:
        """A TCP stream that the peer opens to `address`; `ChannelRefusedError` if it cannot."""
        return self._open("direct-tcpip", deadline, (address, port))

    def round_trip(self, deadline: Deadline) -> None:
        """Wait for a sign of life that is asked for now; else `SilentError` or `LinkLostError`."""
        asked = time.monotonic()
        try:
            sign = self.ask()
        except BROKEN:
            raise self.lost() from None
        while not sign.wait(min(_GLANCE, deadline.remaining)):
            if not self.is_active():
                raise self.lost()
            if deadline.expired:
                self.abandon_if_silent(asked)
                raise SilentError(
                    f"{self.peer.name}: no sign of life within {format_timeout(deadline.limit)}"
                )

    def _open(
        self, kind: str, deadline: Deadline, target: tuple[str, int] | None = None
    ) -> Channel:
        asked = time.monotonic()
        opened = threading.Event()
        with self.lock:
            number = self._next_channel()
            channel = Channel(self, number, kind)
            self._channels.put(number, channel)
            self.channel_events[number] = opened
            self.channels_seen[number] = True
        ends = (*target, "127.0.0.1", 0) if target else ()
        self.send(packet(cMSG_CHANNEL_OPEN, kind, number, *WINDOW, *ends))
        opened.wait(deadline.remaining)
        with self.lock:
            answered = opened.is_set()
            if not answered:
                self._unwanted[number] = channel
        code, reason = self._open_failures.pop(number, (0, ""))
        what = f"the connection to {target[0]} port {target[1]}" if target else "a session"
        if code == _CONNECT_FAILED:
            raise ChannelRefusedError(reason)
        if reason:
            raise LinkError(f"{self.peer.name} refuses {what} ({reason})")
        if not self.is_active():
            raise self.lost()
        if not answered:
            self.abandon_if_silent(asked)
            seen = f"{self.peer.name} did not open {what} within {format_timeout(deadline.limit)}"
            # A stream also waits for its far end, which the caller knows by name.
            raise SilentError(seen if target and not self.mute else self.blame(seen))
        return channel

    def abandon_if_silent(self, since: float) -> None:
        """End the connection if nothing at all was heard on it since then: the peer is gone.

        A wait shorter than the patience with the peer proves nothing and ends nothing.
        """
        now = time.monotonic()
        if self.heard < min(since, now - self.patience) and self.is_active():
            self.saved_exception = TimeoutError("it fell silent")
            self.close()

    def close_sessions(self) -> None:
        """End whatever runs on this connection, and keep the connection."""
        for channel in self._channels.values():
            if channel.kind == "session":
                channel.close()

    def _parse_channel_open_success(self, message: Message) -> None:
        super()._parse_channel_open_success(message)  # type: ignore[misc]
        message.rewind()
        late = self._unwanted.pop(message.get_int(), None)
        if late is not None:
            late.close()

    def _parse_channel_open_failure(self, message: Message) -> None:
        number, code, reason = message.get_int(), message.get_int(), message.get_text()
        self._open_failures[number] = code, printable(reason) or f"code {code}"
        message.rewind()
        super()._parse_channel_open_failure(message)  # type: ignore[misc]
        if self._unwanted.pop(number, None) is not None:
            self._open_failures.pop(number, None)

    def _parse_disconnect(self, message: Message) -> None:
        message.get_int()
        self.farewell = printable(message.get_text())
