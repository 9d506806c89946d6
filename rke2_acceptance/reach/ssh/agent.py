"""The operator's SSH agent, asked with a time limit and by one thread at a time."""

from __future__ import annotations

import os
import socket
import threading
from typing import TYPE_CHECKING

import paramiko
from paramiko.agent import AgentSSH

from rke2_acceptance.reach.errors import LinkError

if TYPE_CHECKING:
    from paramiko.agent import AgentKey
    from paramiko.message import Message

# Adding a key with `ssh-add -c` makes the agent wait for a human.
_PATIENCE = 60.0


class Agent(AgentSSH):
    """The agent behind `SSH_AUTH_SOCK`.

    Connections to several nodes sign at the same time and the agent's protocol has no request
    ids, so a lock keeps each question with its answer.
    """

    if TYPE_CHECKING:

        def _connect(self, conn: socket.socket) -> None: ...

    def __init__(self, path: str, limit: float) -> None:
        super().__init__()
        self._turn = threading.Lock()
        stream = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        stream.settimeout(limit)
        try:
            stream.connect(path)
            self._connect(stream)
        except BaseException:
            stream.close()
            raise
        stream.settimeout(_PATIENCE)

    def _send_message(self, message: Message | bytes) -> tuple[int, Message]:
        with self._turn:
            return super()._send_message(message)  # type: ignore[misc,no-any-return]


def agent_keys(limit: float) -> tuple[AgentKey, ...]:
    """The keys the operator's agent holds, in its order; none without an agent.

    Raises:
        LinkError: there is an agent but it does not answer.
    """
    path = os.environ.get("SSH_AUTH_SOCK")
    if not path:
        return ()
    try:
        keys = Agent(path, limit).get_keys()
    except (OSError, paramiko.SSHException) as error:
        raise LinkError(
            f"the SSH agent at {path} (SSH_AUTH_SOCK) does not answer ({error}): check it with "
            "`ssh-add -l`"
        ) from None
    for key in keys:
        # Else paramiko offers a certificate's bare key.
        key.public_blob = getattr(vars(key).get("inner_key"), "public_blob", None)
    return keys
