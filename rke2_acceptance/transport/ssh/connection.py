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
from rke2_acceptance.transport.deadline import Deadline
from rke2_acceptance.transport.errors import (
    ChannelRefusedError,
    ConnectionLostError,
    ResponseTimeoutError,
    TransportError,
)
from rke2_acceptance.transport.ssh.channel import (
    WINDOW_AND_PACKET_BYTES,
    Channel,
    build_ssh_message,
)
from rke2_acceptance.transport.ssh.keepalive import SEND_ERRORS, KeepaliveTransport
from rke2_acceptance.transport.text import to_printable_line

if TYPE_CHECKING:
    import socket
    from collections.abc import Callable, Sequence

    from rke2_acceptance.queries.findings import Finding
    from rke2_acceptance.transport.ssh.peer import Peer


_SSH_OPEN_CONNECT_FAILED = 2
_WAIT_SLICE_SECONDS = 0.1
_SESSION_RETRY_SECONDS = 1.0
_SESSION_RETRY_DELAY_SECONDS = 0.02

# paramiko logs remote text as it came, with tracebacks; what an operator needs is in the sentences
# of LinkError, escaped.
logging.getLogger("paramiko").setLevel(logging.CRITICAL + 1)


class SshConnection(KeepaliveTransport):
    """An SSH connection to `peer` over a socket or over a channel of another connection."""

    if TYPE_CHECKING:
        _channels: Any

        def _next_channel(self) -> int: ...

    certificates_first = False
    _channel_handler_table: ClassVar[dict[int, Callable[[Channel, Message], None]]] = {
        **paramiko.Transport._channel_handler_table,  # type: ignore[attr-defined]
        MSG_CHANNEL_REQUEST: Channel.on_request,
        MSG_CHANNEL_CLOSE: Channel.on_peer_close,
        MSG_CHANNEL_FAILURE: Channel.on_request_denied,
    }

    def __init__(
        self, stream: socket.socket | Channel, peer: Peer, keepalive_timeout: float
    ) -> None:
        """Wrap `stream`. A peer that says nothing for `keepalive_timeout` seconds when asked is gone."""
        super().__init__(stream, keepalive_timeout)
        self.peer = peer
        self.disconnect_message = ""
        self._open_failures: dict[int, tuple[int, str]] = {}
        self._abandoned_channels: dict[int, Channel] = {}

    @property
    def close_reason(self) -> str:
        """Why the connection ended, as far as it is known."""
        error = self.saved_exception
        if self.disconnect_message:
            return f"it said {self.disconnect_message!r}"
        if error is None or isinstance(error, EOFError):
            return "the other end closed it"
        cause = str(error).removeprefix("Error reading SSH protocol banner")
        return to_printable_line(cause) or "the other end closed it"

    def send(self, message: Message) -> None:
        """Send one message; `ConnectionLostError` if the connection is gone."""
        try:
            self._send_user_message(message)
        except SEND_ERRORS:
            raise self.build_lost_error() from None
        # paramiko drops messages to a dead peer without a word; whoever is alive here is woken
        # if the connection dies later.
        if not self.is_active():
            raise self.build_lost_error()

    def build_lost_error(self) -> ConnectionLostError:
        """The error that says how the connection ended."""
        seen = f"{self.peer.name}: the connection was lost ({self.close_reason})"
        return ConnectionLostError(self.build_unreachable_finding(seen))

    def build_unreachable_finding(self, observed: str) -> Finding:
        """The finding of an answer that did not come: the bastion's, if that is what failed."""
        way = self.sock
        if isinstance(way, Channel) and (way.orphaned or not way.connection.probe_peer()):
            return way.connection.peer.build_no_response_finding(observed)
        return self.peer.build_no_response_finding(observed)

    @property
    def preferred_keys(self) -> Sequence[str]:
        """A host shows its certificate only if that is asked for before its plain key."""
        known = super().preferred_keys
        return sorted(known, key=lambda each: ("-cert-" in each) != self.certificates_first)

    def offer_key(self, key: paramiko.PKey, response_event: threading.Event) -> None:
        """Offer one key; `response_event` is set when the server has accepted or refused it.

        paramiko asks for the authentication service again with each key; servers may hang up on
        that, and it costs a round trip.
        """
        handler = self.auth_handler
        if handler is None:
            self.auth_publickey(self.peer.user, key, event=response_event)
            return
        handler.auth_event = response_event
        handler.username = self.peer.user
        handler.private_key = key
        accepted = Message(build_ssh_message(b"", "ssh-userauth").asbytes())
        handler._parse_service_accept(accepted)  # type: ignore[attr-defined]

    def open_session(self, deadline: Deadline) -> Channel:  # type: ignore[override]
        """A channel for one command.

        sshd counts a session until it has cleared it away, which may be after the next one is
        asked for: a refusal is not taken at its word at once.
        """
        crowded = Deadline(min(_SESSION_RETRY_SECONDS, deadline.remaining))
        while True:
            try:
                return self._open_with_deadline("session", deadline)
            except ChannelRefusedError as refusal:
                if crowded.expired:
                    seen = f"{self.peer.name} opens no session ({refusal})"
                    raise TransportError(seen, hint="see its sshd log and MaxSessions") from None
            time.sleep(_SESSION_RETRY_DELAY_SECONDS)

    def open_stream(self, address: str, port: int, deadline: Deadline) -> Channel:
        """A TCP stream that the peer opens to `address`; `ChannelRefusedError` if it cannot."""
        return self._open_with_deadline("direct-tcpip", deadline, (address, port))

    def round_trip(self, deadline: Deadline) -> None:
        """Wait for a sign of life that is asked for now; else `ResponseTimeoutError` or `ConnectionLostError`."""
        asked = time.monotonic()
        try:
            sign = self.send_keepalive()
        except SEND_ERRORS:
            raise self.build_lost_error() from None
        while not sign.wait(min(_WAIT_SLICE_SECONDS, deadline.remaining)):
            if not self.is_active():
                raise self.build_lost_error()
            if deadline.expired:
                self.close_if_unresponsive(asked)
                raise ResponseTimeoutError(
                    f"{self.peer.name}: no sign of life within {format_timeout(deadline.timeout)}"
                )

    def _open_with_deadline(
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
        self.send(
            build_ssh_message(cMSG_CHANNEL_OPEN, kind, number, *WINDOW_AND_PACKET_BYTES, *ends)
        )
        opened.wait(deadline.remaining)
        with self.lock:
            answered = opened.is_set()
            if not answered:
                self._abandoned_channels[number] = channel
        code, reason = self._open_failures.pop(number, (0, ""))
        what = f"the connection to {target[0]} port {target[1]}" if target else "a session"
        if code == _SSH_OPEN_CONNECT_FAILED:
            raise ChannelRefusedError(reason)
        if reason:
            raise TransportError(f"{self.peer.name} refuses {what} ({reason})")
        if not self.is_active():
            raise self.build_lost_error()
        if not answered:
            self.close_if_unresponsive(asked)
            seen = f"{self.peer.name} did not open {what} within {format_timeout(deadline.timeout)}"
            # A stream also waits for its far end, which the caller knows by name.
            raise ResponseTimeoutError(
                seen
                if target and not self.is_unresponsive
                else self.build_unreachable_finding(seen)
            )
        return channel

    def close_if_unresponsive(self, since: float) -> None:
        """End the connection if nothing at all was heard on it since then: the peer is gone.

        A wait shorter than the patience with the peer proves nothing and ends nothing.
        """
        now = time.monotonic()
        if self.last_received_at < min(since, now - self.keepalive_timeout) and self.is_active():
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
        late = self._abandoned_channels.pop(message.get_int(), None)
        if late is not None:
            late.close()

    def _parse_channel_open_failure(self, message: Message) -> None:
        number, code, reason = message.get_int(), message.get_int(), message.get_text()
        self._open_failures[number] = code, to_printable_line(reason) or f"code {code}"
        message.rewind()
        super()._parse_channel_open_failure(message)  # type: ignore[misc]
        if self._abandoned_channels.pop(number, None) is not None:
            self._open_failures.pop(number, None)

    def _parse_disconnect(self, message: Message) -> None:
        message.get_int()
        self.disconnect_message = to_printable_line(message.get_text())
