"""Detects a dead SSH peer with keepalive requests."""

from __future__ import annotations

import threading
import time
from collections import deque
from typing import TYPE_CHECKING

import paramiko
from paramiko.common import cMSG_GLOBAL_REQUEST
from paramiko.packet import Packetizer

from rke2_acceptance.transport.ssh.channel import build_ssh_message

if TYPE_CHECKING:
    import socket

    from paramiko.message import Message

    from rke2_acceptance.transport.ssh.channel import Channel

SEND_ERRORS = (EOFError, OSError, paramiko.SSHException)
"""The exceptions that paramiko raises when it cannot send."""


class _Packetizer(Packetizer):
    """A packetizer that records when the last message was received."""

    last_received_at = 0.0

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
        """Return whether the peer is alive, sending a keepalive if it has been quiet for long.

        The periodic keepalive may not have been sent, because every write to the peer postpones it.
        """
        recently_active = time.monotonic() - self.last_received_at <= self.keepalive_timeout / 2
        try:
            return not self.is_unresponsive and (
                recently_active or self.send_keepalive().wait(min(1.0, self.keepalive_timeout / 2))
            )
        except SEND_ERRORS:
            return False

    def start_keepalive(self) -> None:
        """Send keepalives while the connection is idle, and close it if they get no reply.

        paramiko's own keepalive requests no reply, so it never detects a dead peer.
        """
        self.packetizer.set_keepalive(self.keepalive_timeout / 3, self._on_keepalive_due)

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
        if time.monotonic() - self.last_received_at > self.keepalive_timeout:
            raise paramiko.SSHException(f"no keepalive reply for {self.keepalive_timeout:g} s")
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
