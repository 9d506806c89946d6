"""What we authenticate with: the inventory's key, or the operator's SSH agent."""

from __future__ import annotations

import getpass
import os
import socket
import threading
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

import paramiko
from paramiko.agent import AgentSSH
from paramiko.pkey import PublicBlob

from rke2_acceptance.inventory import small_file
from rke2_acceptance.reach.errors import LinkError, RejectedError
from rke2_acceptance.reach.ssh import keyfile
from rke2_acceptance.reach.ssh.known_hosts import fingerprint

if TYPE_CHECKING:
    from collections.abc import Callable

    from paramiko.agent import AgentKey
    from paramiko.message import Message


# Adding a key with `ssh-add -c` makes the agent wait for a human.
_PATIENCE = 60.0


@dataclass(frozen=True, slots=True)
class Identity:
    """A key to offer, and where it comes from for messages."""

    key: paramiko.PKey
    source: str

    def __str__(self) -> str:
        return f"{fingerprint(self.key.asbytes())} ({self.source})"


@dataclass
class Credentials:
    """The keys to offer, found once per run.

    With a key in the inventory only that key is offered: from its file, or by the agent when the
    file is encrypted and the agent holds it. Without one, the agent's keys in its order.

    `passphrase` asks the operator with the prompt given, None where nobody can be asked; `learn` is
    told the answer so that it can be redacted wherever it might appear; the agent has `limit`
    seconds to list its keys.
    """

    path: Path | None
    passphrase: Callable[[str], str] | None
    learn: Callable[[str], object]
    limit: float
    _turn: threading.Lock = field(default_factory=threading.Lock)
    _found: tuple[Identity, ...] | LinkError | None = None

    def identities(self) -> tuple[Identity, ...]:
        """The keys in the order of offering; a `LinkError` stays, so nobody is asked twice."""
        with self._turn:
            if self._found is None:
                try:
                    self._found = self._find()
                except LinkError as error:
                    self._found = error
            if isinstance(self._found, LinkError):
                raise self._found.again()
            return self._found

    def _find(self) -> tuple[Identity, ...]:
        if self.path is not None:
            plain = self._named(self.path)
            return (*_certified(plain, self.path), plain)
        if held := agent_keys(self.limit):
            return tuple(Identity(key, "SSH agent") for key in held)
        look = "run `ssh-add`, or name a key as bastion.key in the inventory"
        raise RejectedError("there is no SSH key to log in with", look=look)

    def _named(self, path: Path) -> Identity:
        private = path.with_suffix("") if path.suffix == ".pub" else path
        data = keyfile.read(path) if path == private else b""
        if path == private and (key := keyfile.parse(path, data)):
            return Identity(key, str(path))
        public, look = keyfile.public_part(private, data), f"ssh-add {private}"
        for held in agent_keys(self.limit):
            if public in {held.asbytes(), held.blob}:
                return Identity(held, f"{path}, held by the SSH agent")
        if path != private:
            raise RejectedError(f"no SSH agent holds the private key of {path}", look=look)
        if self.passphrase is None:
            raise RejectedError(f"{path} needs a passphrase, and there is no terminal", look=look)
        if secret := self.passphrase(f"Passphrase of {path}: "):
            self.learn(secret)
        if key := keyfile.parse(path, data, secret.encode()):
            return Identity(key, str(path))
        raise RejectedError(f"the passphrase of {path} is wrong", look=look)


def _certified(plain: Identity, path: Path) -> list[Identity]:
    """The key with the certificate that lies beside it, if one does."""
    beside = path.with_name(f"{path.name.removesuffix('.pub')}-cert.pub")
    # Not `copy`: an agent's key hands on every attribute that it lacks, for ever.
    key = object.__new__(type(plain.key))
    vars(key).update(vars(plain.key))
    try:
        key.public_blob = PublicBlob.from_string(small_file.read(beside).data.decode())
    except (small_file.UnreadableError, ValueError):
        return []
    return [Identity(key, str(beside))]


def terminal_passphrase() -> Callable[[str], str] | None:
    """A way to ask on the controlling terminal without echo, or None without a terminal."""
    try:
        with Path("/dev/tty").open("rb"):
            return getpass.getpass
    except OSError:
        return None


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
    """The keys the operator's agent holds, in its order; none without an agent."""
    path = os.environ.get("SSH_AUTH_SOCK")
    if not path:
        return ()
    try:
        keys = Agent(path, limit).get_keys()
    except (OSError, paramiko.SSHException) as error:
        said = f"SSH_AUTH_SOCK={path}: {error}"
        raise LinkError("the SSH agent does not answer", said, look="ssh-add -l") from None
    for key in keys:
        # Else paramiko offers a certificate's bare key.
        key.public_blob = getattr(vars(key).get("inner_key"), "public_blob", None)
    return keys
