"""An SSH connection on which every wait has a timeout, and which detects a dead peer.

This module relies on a few internals of paramiko 5, which are declared under `TYPE_CHECKING` and
pinned by a selftest. paramiko's public calls wait for up to an hour, and its single slot for the
last error mixes up the failures of channels that are opened concurrently.
"""

import logging
import socket
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, ClassVar

import paramiko
from paramiko.auth_handler import AuthHandler
from paramiko.common import (
    MSG_CHANNEL_CLOSE,
    MSG_CHANNEL_FAILURE,
    MSG_CHANNEL_REQUEST,
    cMSG_CHANNEL_OPEN,
    cMSG_GLOBAL_REQUEST,
)
from paramiko.message import Message
from paramiko.packet import Packetizer

from rke2_acceptance.cluster.inventory.limits import format_timeout
from rke2_acceptance.cluster.queries.deadline import Deadline
from rke2_acceptance.cluster.queries.findings import Diagnose, Fix
from rke2_acceptance.cluster.transport.errors import (
    ChannelRefusedError,
    ConnectionLostError,
    ForwardingRefusedError,
    ResponseTimeoutError,
    SessionRefusedError,
    TransportError,
    to_printable_line,
)
from rke2_acceptance.cluster.transport.ssh.channel import (
    WINDOW_AND_PACKET_BYTES,
    Channel,
    build_ssh_message,
)
lazy from rke2_acceptance.cluster.queries.findings import Finding
lazy from rke2_acceptance.cluster.transport.ssh.peer import Peer

SEND_ERRORS = (EOFError, OSError, paramiko.SSHException)
"""The exceptions that paramiko raises when it cannot send."""

_SSH_OPEN_PROHIBITED = 1
_SSH_OPEN_CONNECT_FAILED = 2
_WAIT_SLICE_SECONDS = 0.1
_READER_EXIT_SECONDS = 1.0
_SESSION_RETRY_SECONDS = 1.0
_SESSION_RETRY_DELAY_SECONDS = 0.02

# paramiko logs unescaped remote text, with tracebacks. The messages of TransportError already
# contain what an operator needs, escaped.
logging.getLogger("paramiko").setLevel(logging.CRITICAL + 1)


class _Packetizer(Packetizer):
    """A packetizer that times keepalives by the peer's silence.

    paramiko postpones its keepalive with every write. A bastion that only forwards data to a dead
    node would then never receive a keepalive, and would look dead itself.
    """

    last_received_at = 0.0
    _last_keepalive_at = 0.0
    _keepalive: tuple[float, Callable[[], object]] | None = None

    def set_keepalive(self, interval: float, callback: Callable[[], object]) -> None:
        """Call `callback` after every `interval` seconds in which nothing was received."""
        self._keepalive = interval, callback

    def _check_keepalive(self) -> None:
        """Request a keepalive if one is due. paramiko calls this whenever a read times out."""
        if self._keepalive is None:
            return
        interval, callback = self._keepalive
        now = time.monotonic()
        if now - max(self.last_received_at, self._last_keepalive_at) > interval:
            self._last_keepalive_at = now
            callback()

    def read_message(self) -> tuple[int, Message]:
        """Read the next SSH message and record when it arrived."""
        message = super().read_message()
        self.last_received_at = time.monotonic()
        return message

    def start_handshake(self, timeout: float) -> None:
        """Do nothing, because paramiko's timer thread would keep a finished process alive."""


class KeepaliveTransport(paramiko.Transport):
    """A transport that sends keepalive requests and tracks the replies.

    A peer that sends nothing for `keepalive_timeout` seconds despite them counts as dead.
    """

    if TYPE_CHECKING:
        packetizer: _Packetizer

        def _send_user_message(self, message: Message) -> None: ...

    def __init__(self, stream: socket.socket | Channel, keepalive_timeout: float) -> None:
        super().__init__(stream, packetizer_class=_Packetizer)
        self.keepalive_timeout = keepalive_timeout
        self.clear_to_send_timeout = keepalive_timeout
        self._pending_keepalives: deque[threading.Event] = deque()

    @property
    def last_received_at(self) -> float:
        """Return the monotonic time at which the last message was received."""
        return self.packetizer.last_received_at

    @property
    def is_unresponsive(self) -> bool:
        """Return whether the connection has ended or a keepalive reply is overdue."""
        reply_overdue = (
            bool(self._pending_keepalives)
            and time.monotonic() - self.last_received_at > self.keepalive_timeout / 2
        )
        return reply_overdue or not self.is_active()

    def probe_peer(self) -> bool:
        """Return whether the peer is alive, sending a keepalive if it has been quiet for long."""
        recently_active = time.monotonic() - self.last_received_at <= self.keepalive_timeout / 2
        try:
            return not self.is_unresponsive and (
                recently_active or self.send_keepalive().wait(min(1.0, self.keepalive_timeout / 2))
            )
        except SEND_ERRORS:
            return False

    def start_keepalive(self) -> None:
        """Send keepalives while the peer is silent, and close the connection if they get no reply.

        paramiko's own keepalive requests no reply, so it never detects a dead peer.
        """
        interval = self.keepalive_timeout / 3
        self.packetizer.set_keepalive(interval, self._on_keepalive_due)
        if isinstance(self.sock, Channel):
            # paramiko's reader wakes ten times a second to see whether its socket was closed, which
            # is costly with a hundred nodes. Closing a channel wakes the reader anyway, so it only
            # has to wake in time for the next keepalive.
            self.sock.settimeout(interval / 4)

    def send_keepalive(self) -> threading.Event:
        """Send a keepalive, and return an event that is set when the reply arrives.

        Replies arrive in the order of the requests. Two simultaneous requests may get each other's
        reply, which proves the same thing.
        """
        reply = threading.Event()
        self._pending_keepalives.append(reply)
        self._send_user_message(
            build_ssh_message(cMSG_GLOBAL_REQUEST, "keepalive@openssh.com", True)
        )
        return reply

    def _on_keepalive_due(self) -> None:
        """Send the next keepalive, or end the connection if the peer has timed out."""
        # After this process was suspended, no keepalive may have been sent yet.
        is_silent = time.monotonic() - self.last_received_at > self.keepalive_timeout
        is_rekeying = not self.clear_to_send.is_set()
        if is_silent and (self._pending_keepalives or is_rekeying):
            raise paramiko.SSHException(f"no keepalive reply for {self.keepalive_timeout:g} s")
        # Sending would wait for the key exchange, which only this thread can finish.
        if not is_rekeying:
            self.send_keepalive()

    def _parse_request_success(self, message: Message) -> None:
        """Handle a successful SSH global request and count it as a keepalive reply."""
        super()._parse_request_success(message)  # type: ignore[misc]
        self._on_keepalive_reply()

    def _parse_request_failure(self, message: Message) -> None:
        """Handle a refused SSH global request and count it as a keepalive reply."""
        super()._parse_request_failure(message)  # type: ignore[misc]
        self._on_keepalive_reply()

    def _on_keepalive_reply(self) -> None:
        """Set the event of the oldest pending keepalive."""
        if self._pending_keepalives:
            self._pending_keepalives.popleft().set()


class _PipelinedAuthHandler(AuthHandler):
    """An authentication handler for a client that offers its first key without being asked."""

    def _parse_service_accept(self, message: Message) -> None:
        """Do nothing, because the key has already been offered."""


class SshConnection(KeepaliveTransport):
    """An SSH connection to `peer` over a socket or over a channel of another connection."""

    if TYPE_CHECKING:
        _channels: Any
        host_key: paramiko.PKey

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
        """Wrap `stream`. The peer counts as dead after `keepalive_timeout` seconds of silence."""
        super().__init__(stream, keepalive_timeout)
        self.peer = peer
        self.disconnect_message = ""
        self._open_failures: dict[int, tuple[int, str]] = {}
        self._abandoned_channels: dict[int, Channel] = {}

    @property
    def close_reason(self) -> str:
        """Return why the connection ended, as far as that is known."""
        error = self.saved_exception
        if describe_proxy := getattr(self.sock, "describe_end", None):
            return str(describe_proxy())
        if self.disconnect_message:
            return f"the server said {self.disconnect_message!r}"
        if error is None or isinstance(error, EOFError):
            return "the other end closed it"
        cause = str(error).removeprefix("Error reading SSH protocol banner")
        return to_printable_line(cause) or "the other end closed it"

    def send(self, message: Message) -> None:
        """Send one message, or raise `ConnectionLostError` if the connection has ended."""
        try:
            self._send_user_message(message)
        except SEND_ERRORS:
            # Until the reading thread has seen the end too, a retry would reuse this connection.
            if self.is_alive() and threading.current_thread() is not self:
                self.join(_READER_EXIT_SECONDS)
            raise self.build_lost_error() from None
        # paramiko silently drops messages to a dead peer. If the connection is still active here
        # and dies later, waiting threads are woken.
        if not self.is_active():
            raise self.build_lost_error()

    def build_lost_error(self) -> ConnectionLostError:
        """Return a `ConnectionLostError` that says how the connection ended."""
        observed = f"{self.peer.name}: the connection was lost ({self.close_reason})"
        return ConnectionLostError(self.build_unreachable_finding(observed))

    def build_unreachable_finding(self, observed: str) -> Finding:
        """Return a finding that blames a jump host if it is unreachable, or else the peer."""
        stream = self.sock
        if isinstance(stream, Channel) and (stream.orphaned or not stream.connection.probe_peer()):
            return stream.connection.build_unreachable_finding(observed)
        return self.peer.build_no_response_finding(observed)

    @property
    def preferred_keys(self) -> Sequence[str]:
        """Return the host key algorithms, with certificates first if `certificates_first` is set.

        A host presents its certificate only if the client prefers that to the plain key.
        """
        algorithms = super().preferred_keys
        return sorted(
            algorithms, key=lambda algorithm: ("-cert-" in algorithm) != self.certificates_first
        )

    def offer_key(self, key: paramiko.PKey, response_event: threading.Event) -> None:
        """Offer one key, and set `response_event` when the server accepts or rejects it.

        paramiko would request the authentication service again for each key, which costs a round
        trip and makes some servers disconnect. The first key directly follows the request for that
        service, which saves another round trip (RFC 4253, section 10). Only an RSA key waits,
        because the server first has to say which signature algorithms it accepts.
        """
        handler = self.auth_handler
        if handler is None:
            if "rsa" in key.get_name() or not self.is_active():
                self.auth_publickey(self.peer.user, key, event=response_event)
                return
            handler = self.auth_handler = _PipelinedAuthHandler(self)
            handler.auth_publickey(self.peer.user, key, response_event)
        handler.auth_event = response_event
        handler.username = self.peer.user
        handler.private_key = key
        accepted = Message(build_ssh_message(b"", "ssh-userauth").asbytes())
        try:
            AuthHandler._parse_service_accept(handler, accepted)  # type: ignore[attr-defined]
        except SEND_ERRORS as error:
            # This keeps the reason if an agent refuses to sign.
            self.saved_exception = self.saved_exception or error
            raise

    def open_session(self, deadline: Deadline) -> Channel:  # type: ignore[override]
        """Open a channel for one command, retrying briefly if the server refuses.

        sshd counts a closed session until it has cleaned it up, which may happen after the next one
        is requested.
        """
        retry_deadline = Deadline(min(_SESSION_RETRY_SECONDS, deadline.remaining))
        while True:
            try:
                return self._open_with_deadline("session", deadline)
            except ChannelRefusedError as refusal:
                if retry_deadline.expired:
                    observed = f"{self.peer.name} refused to open an SSH session ({refusal})"
                    raise SessionRefusedError(
                        observed, hint=Diagnose("see its sshd log and MaxSessions")
                    ) from None
            time.sleep(_SESSION_RETRY_DELAY_SECONDS)

    def open_stream(self, address: str, port: int, deadline: Deadline) -> Channel:
        """Open a TCP stream from the peer to the address, or raise `ChannelRefusedError`."""
        return self._open_with_deadline("direct-tcpip", deadline, (address, port))

    def round_trip(self, deadline: Deadline) -> None:
        """Send a keepalive and wait for the reply.

        Raises:
            ResponseTimeoutError: No reply arrived before the deadline.
            ConnectionLostError: The connection ended.
        """
        sent_at = time.monotonic()
        try:
            reply = self.send_keepalive()
        except SEND_ERRORS:
            raise self.build_lost_error() from None
        while not reply.wait(min(_WAIT_SLICE_SECONDS, deadline.remaining)):
            if not self.is_active():
                raise self.build_lost_error()
            if deadline.expired:
                self.close_if_unresponsive(sent_at)
                raise ResponseTimeoutError(
                    f"{self.peer.name}: no keepalive reply within "
                    f"{format_timeout(deadline.timeout)}"
                )

    def _open_with_deadline(
        self, kind: str, deadline: Deadline, target: tuple[str, int] | None = None
    ) -> Channel:
        """Open a channel of the given kind, and raise if it is refused or times out."""
        sent_at = time.monotonic()
        opened = threading.Event()
        with self.lock:
            number = self._next_channel()
            channel = Channel(self, number, kind)
            self._channels.put(number, channel)
            self.channel_events[number] = opened
            self.channels_seen[number] = True
        endpoints = (*target, "127.0.0.1", 0) if target else ()
        self.send(
            build_ssh_message(cMSG_CHANNEL_OPEN, kind, number, *WINDOW_AND_PACKET_BYTES, *endpoints)
        )
        opened.wait(deadline.remaining)
        with self.lock:
            responded = opened.is_set()
            if not responded:
                self._abandoned_channels[number] = channel
        code, reason = self._open_failures.pop(number, (0, ""))
        description = f"the connection to {target[0]} port {target[1]}" if target else "a session"
        if code == _SSH_OPEN_CONNECT_FAILED:
            raise ChannelRefusedError(reason)
        if reason and target and code == _SSH_OPEN_PROHIBITED:
            raise self._build_forwarding_error(f"{description} ({reason})")
        if reason:
            raise TransportError(f"{self.peer.name} refused {description} ({reason})")
        if not self.is_active():
            raise self.build_lost_error()
        if not responded:
            self.close_if_unresponsive(sent_at)
            observed = (
                f"{self.peer.name} did not open {description} within "
                f"{format_timeout(deadline.timeout)}"
            )
            # A stream may have timed out because of its destination, which the caller can name.
            raise ResponseTimeoutError(
                observed
                if target and not self.is_unresponsive
                else self.build_unreachable_finding(observed)
            )
        return channel

    def _build_forwarding_error(self, description: str) -> ForwardingRefusedError:
        """Return the error for a server whose policy forbids a tunnel."""
        name, user = self.peer.name, self.peer.user
        cause = f"{name} does not allow TCP forwarding"
        hint = Fix(
            f"on {name}, allow it for {user}: see AllowTcpForwarding, DisableForwarding and "
            "PermitOpen in sshd_config, and `restrict` or `permitopen` in authorized_keys"
        )
        detail = f"{cause} to that address, which is how the suite reaches the hosts behind it"
        return ForwardingRefusedError(
            f"{name} refused {description}", detail, hint=hint, cause=cause
        )

    def close_if_unresponsive(self, since: float) -> None:
        """Close the connection if nothing has been received since the monotonic time `since`.

        A silence shorter than `keepalive_timeout` proves nothing, so the connection then stays
        open.
        """
        now = time.monotonic()
        if self.last_received_at < min(since, now - self.keepalive_timeout) and self.is_active():
            self.saved_exception = TimeoutError("it stopped responding")
            self.close()

    def close_sessions(self) -> None:
        """Close all command sessions, and keep the connection open."""
        for channel in self._channels.values():
            if channel.kind == "session":
                channel.close()

    def _parse_channel_open_success(self, message: Message) -> None:
        """Handle an opened channel, and close it if its caller has already timed out."""
        super()._parse_channel_open_success(message)  # type: ignore[misc]
        message.rewind()
        abandoned = self._abandoned_channels.pop(message.get_int(), None)
        if abandoned is not None:
            abandoned.close()

    def _parse_channel_open_failure(self, message: Message) -> None:
        """Record why the server refused a channel, for the thread that waits for it."""
        number, code, reason = message.get_int(), message.get_int(), message.get_text()
        self._open_failures[number] = code, to_printable_line(reason) or f"code {code}"
        message.rewind()
        super()._parse_channel_open_failure(message)  # type: ignore[misc]
        if self._abandoned_channels.pop(number, None) is not None:
            self._open_failures.pop(number, None)

    def _parse_disconnect(self, message: Message) -> None:
        """Record the server's disconnect message."""
        message.get_int()
        self.disconnect_message = to_printable_line(message.get_text())
