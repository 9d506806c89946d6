"""Whether the other end of an SSH connection is still there."""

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
"""What paramiko raises when it cannot send."""


class _Packetizer(Packetizer):
    """Remembers when the peer was last heard."""

    last_received_at = 0.0

    def read_message(self) -> tuple[int, Message]:
        answer = super().read_message()
        self.last_received_at = time.monotonic()
        return answer

    def start_handshake(self, timeout: float) -> None:
        """Start nothing: paramiko's timer thread would keep a finished process alive."""


class KeepaliveTransport(paramiko.Transport):
    """A transport that asks its peer for signs of life and notes them.

    A peer that says nothing for `keepalive_timeout` seconds when asked is gone.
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
        """When the peer was last heard, on the monotonic clock."""
        return self.packetizer.last_received_at

    @property
    def is_unresponsive(self) -> bool:
        """Whether the peer is gone, or owes a sign of life for long."""
        owes = (
            bool(self._pending_keepalives)
            and time.monotonic() - self.last_received_at > self.keepalive_timeout / 2
        )
        return owes or not self.is_active()

    def probe_peer(self) -> bool:
        """Whether the peer is there; one that was quiet for long is asked now.

        `watch` may not have asked: whatever is written to the peer puts its question off.
        """
        lately = time.monotonic() - self.last_received_at <= self.keepalive_timeout / 2
        try:
            return not self.is_unresponsive and (
                lately or self.send_keepalive().wait(min(1.0, self.keepalive_timeout / 2))
            )
        except SEND_ERRORS:
            return False

    def start_keepalive(self) -> None:
        """Ask the peer for a sign of life whenever the line is quiet; end the connection without.

        paramiko's own keepalive wants no answer, so it never notices a dead peer.
        """
        self.packetizer.set_keepalive(self.keepalive_timeout / 3, self._on_keepalive_due)

    def send_keepalive(self) -> threading.Event:
        """Ask for a sign of life; the event is set by an answer that arrives after this.

        Answers come in the order of the questions. Two questions at the same instant may get each
        other's: either proves the same.
        """
        sign = threading.Event()
        self._pending_keepalives.append(sign)
        self._send_user_message(
            build_ssh_message(cMSG_GLOBAL_REQUEST, "keepalive@openssh.com", True)
        )
        return sign

    def _on_keepalive_due(self) -> None:
        if time.monotonic() - self.last_received_at > self.keepalive_timeout:
            raise paramiko.SSHException(f"no sign of life for {self.keepalive_timeout:g} s")
        self.send_keepalive()

    def _parse_request_success(self, message: Message) -> None:
        super()._parse_request_success(message)  # type: ignore[misc]
        self._on_keepalive_reply()

    def _parse_request_failure(self, message: Message) -> None:
        super()._parse_request_failure(message)  # type: ignore[misc]
        self._on_keepalive_reply()

    def _on_keepalive_reply(self) -> None:
        if self._pending_keepalives:
            self._pending_keepalives.popleft().set()
