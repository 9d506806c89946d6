"""Whether the other end of an SSH connection is still there."""

from __future__ import annotations

import threading
import time
from collections import deque
from typing import TYPE_CHECKING

import paramiko
from paramiko.common import cMSG_GLOBAL_REQUEST
from paramiko.packet import Packetizer

from rke2_acceptance.reach.ssh.channel import packet

if TYPE_CHECKING:
    import socket

    from paramiko.message import Message

    from rke2_acceptance.reach.ssh.channel import Channel

BROKEN = (EOFError, OSError, paramiko.SSHException)
"""What paramiko raises when it cannot send."""


class _Packetizer(Packetizer):
    """Remembers when the peer was last heard."""

    heard = 0.0

    def read_message(self) -> tuple[int, Message]:
        answer = super().read_message()
        self.heard = time.monotonic()
        return answer

    def start_handshake(self, timeout: float) -> None:
        """Start nothing: paramiko's timer thread would keep a finished process alive."""


class Heartbeat(paramiko.Transport):
    """A transport that asks its peer for signs of life and notes them.

    A peer that says nothing for `patience` seconds when asked is gone.
    """

    if TYPE_CHECKING:
        packetizer: _Packetizer

        def _send_user_message(self, message: Message) -> None: ...

    def __init__(self, stream: socket.socket | Channel, patience: float) -> None:
        super().__init__(stream, packetizer_class=_Packetizer)
        self.patience = patience
        self.clear_to_send_timeout = patience
        self._signs: deque[threading.Event] = deque()

    @property
    def heard(self) -> float:
        """When the peer was last heard, on the monotonic clock."""
        return self.packetizer.heard

    @property
    def mute(self) -> bool:
        """Whether the peer is gone, or owes a sign of life for long."""
        owes = bool(self._signs) and time.monotonic() - self.heard > self.patience / 2
        return owes or not self.is_active()

    def answers(self) -> bool:
        """Whether the peer is there; one that was quiet for long is asked now.

        `watch` may not have asked: whatever is written to the peer puts its question off.
        """
        lately = time.monotonic() - self.heard <= self.patience / 2
        try:
            return not self.mute and (lately or self.ask().wait(min(1.0, self.patience / 2)))
        except BROKEN:
            return False

    def watch(self) -> None:
        """Ask the peer for a sign of life whenever the line is quiet; end the connection without.

        paramiko's own keepalive wants no answer, so it never notices a dead peer.
        """
        self.packetizer.set_keepalive(self.patience / 3, self._insist)

    def ask(self) -> threading.Event:
        """Ask for a sign of life; the event is set by an answer that arrives after this.

        Answers come in the order of the questions. Two questions at the same instant may get each
        other's: either proves the same.
        """
        sign = threading.Event()
        self._signs.append(sign)
        self._send_user_message(packet(cMSG_GLOBAL_REQUEST, "keepalive@openssh.com", True))
        return sign

    def _insist(self) -> None:
        if time.monotonic() - self.heard > self.patience:
            raise paramiko.SSHException(f"no sign of life for {self.patience:g} s")
        self.ask()

    def _parse_request_success(self, message: Message) -> None:
        super()._parse_request_success(message)  # type: ignore[misc]
        self._answered()

    def _parse_request_failure(self, message: Message) -> None:
        super()._parse_request_failure(message)  # type: ignore[misc]
        self._answered()

    def _answered(self) -> None:
        if self._signs:
            self._signs.popleft().set()
