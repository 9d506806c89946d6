"""A client of the operator's SSH agent."""

from __future__ import annotations

import socket
import threading
from typing import TYPE_CHECKING

import paramiko
from paramiko.agent import (
    ALGORITHM_FLAG_MAP,
    SSH2_AGENT_SIGN_RESPONSE,
    AgentKey,
    AgentSSH,
    cSSH2_AGENTC_SIGN_REQUEST,
)
from paramiko.message import Message

from rke2_acceptance.queries.findings import Diagnose
from rke2_acceptance.transport.errors import TransportError

# Adding a key with `ssh-add -c` makes the agent wait for a human.
_AGENT_SIGN_TIMEOUT_SECONDS = 60.0


class SshAgent(AgentSSH):
    """A connection to the SSH agent at `path`.

    Connections to several nodes sign concurrently and the agent protocol has no request IDs, so a
    lock keeps each request paired with its response.
    """

    if TYPE_CHECKING:

        def _connect(self, conn: socket.socket) -> None: ...

    def __init__(self, path: str, timeout: float) -> None:
        super().__init__()
        self._request_lock = threading.Lock()
        stream = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        stream.settimeout(timeout)
        try:
            stream.connect(path)
            self._connect(stream)
        except BaseException:
            stream.close()
            raise
        stream.settimeout(_AGENT_SIGN_TIMEOUT_SECONDS)

    def _send_message(self, message: Message | bytes) -> tuple[int, Message]:
        """Send a request to the SSH agent and return its reply, one thread at a time."""
        with self._request_lock:
            return super()._send_message(message)  # type: ignore[misc,no-any-return]


class _AgentCertificate(AgentKey):
    """A certificate in the agent, which may hold it without the bare key."""

    def sign_ssh_data(self, data: bytes, algorithm: str | None = None) -> bytes:  # type: ignore[override]
        """Ask the agent to sign with the certificate. paramiko would name the bare key."""
        request = Message().add_byte(cSSH2_AGENTC_SIGN_REQUEST).add_string(self.blob)
        request.add_string(data).add_int(ALGORITHM_FLAG_MAP.get(algorithm or "", 0))
        kind, reply = self.agent._send_message(request)  # type: ignore[attr-defined]
        if kind != SSH2_AGENT_SIGN_RESPONSE:
            raise paramiko.SSHException("the SSH agent refused to sign")
        return bytes(reply.get_binary())


def list_agent_keys(path: str, timeout: float) -> tuple[AgentKey, ...]:
    """Return the keys and certificates of the agent at `path`, in its order."""
    try:
        keys = SshAgent(path, timeout).get_keys()
    except (OSError, paramiko.SSHException) as error:
        raise TransportError(
            "the SSH agent is unreachable",
            f"SSH_AUTH_SOCK={path}: {error}",
            hint=Diagnose("ssh-add -l"),
        ) from None
    for key in keys:
        # Without this, paramiko offers a certificate's bare key.
        key.public_blob = getattr(vars(key).get("inner_key"), "public_blob", None)
        if key.public_blob:
            key.__class__ = _AgentCertificate
    return keys
