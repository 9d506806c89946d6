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
from rke2_acceptance.transport.errors import AuthenticationError, TransportError
from rke2_acceptance.transport.ssh import keyfile
from rke2_acceptance.transport.ssh.known_hosts import format_fingerprint

if TYPE_CHECKING:
    from collections.abc import Callable

    from paramiko.agent import AgentKey
    from paramiko.message import Message


# Adding a key with `ssh-add -c` makes the agent wait for a human.
_AGENT_SIGN_TIMEOUT_SECONDS = 60.0


@dataclass(frozen=True, slots=True)
class Identity:
    """A key to offer, and where it comes from for messages."""

    key: paramiko.PKey
    source: str

    def __str__(self) -> str:
        return f"{format_fingerprint(self.key.asbytes())} ({self.source})"


@dataclass
class SshCredentials:
    """The keys to offer, found once per run.

    With a key in the inventory only that key is offered: from its file, or by the agent when the
    file is encrypted and the agent holds it. Without one, the agent's keys in its order.

    `prompt_passphrase` asks the operator with the prompt given, None where nobody can be asked; `register_secret` is
    told the answer so that it can be redacted wherever it might appear; the agent has `agent_timeout`
    seconds to list its keys.
    """

    path: Path | None
    prompt_passphrase: Callable[[str], str] | None
    register_secret: Callable[[str], object]
    agent_timeout: float
    _lock: threading.Lock = field(default_factory=threading.Lock)
    _cached_identities: tuple[Identity, ...] | TransportError | None = None

    def get_identities(self) -> tuple[Identity, ...]:
        """The keys in the order of offering; a `TransportError` stays, so nobody is asked twice."""
        with self._lock:
            if self._cached_identities is None:
                try:
                    self._cached_identities = self._find_identities()
                except TransportError as error:
                    self._cached_identities = error
            if isinstance(self._cached_identities, TransportError):
                raise self._cached_identities.copy()
            return self._cached_identities

    def _find_identities(self) -> tuple[Identity, ...]:
        if self.path is not None:
            plain = self._load_configured_key(self.path)
            return (*_load_certificate_identities(plain, self.path), plain)
        if held := list_agent_keys(self.agent_timeout):
            return tuple(Identity(key, "SSH agent") for key in held)
        look = "run `ssh-add`, or name a key as bastion.key in the inventory"
        raise AuthenticationError("there is no SSH key to log in with", hint=look)

    def _load_configured_key(self, path: Path) -> Identity:
        private = path.with_suffix("") if path.suffix == ".pub" else path
        data = keyfile.read_private_key_file(path) if path == private else b""
        if path == private and (key := keyfile.parse_private_key(path, data)):
            return Identity(key, str(path))
        public, look = keyfile.find_public_key(private, data), f"ssh-add {private}"
        for held in list_agent_keys(self.agent_timeout):
            if public in {held.asbytes(), held.blob}:
                return Identity(held, f"{path}, held by the SSH agent")
        if path != private:
            raise AuthenticationError(f"no SSH agent holds the private key of {path}", hint=look)
        if self.prompt_passphrase is None:
            raise AuthenticationError(
                f"{path} needs a passphrase, and there is no terminal", hint=look
            )
        if secret := self.prompt_passphrase(f"Passphrase of {path}: "):
            self.register_secret(secret)
        if key := keyfile.parse_private_key(path, data, secret.encode()):
            return Identity(key, str(path))
        raise AuthenticationError(f"the passphrase of {path} is wrong", hint=look)


def _load_certificate_identities(identity: Identity, path: Path) -> list[Identity]:
    """The key with the certificate that lies beside it, if one does."""
    beside = path.with_name(f"{path.name.removesuffix('.pub')}-cert.pub")
    # Not `copy`: an agent's key hands on every attribute that it lacks, for ever.
    key = object.__new__(type(identity.key))
    vars(key).update(vars(identity.key))
    try:
        key.public_blob = PublicBlob.from_string(small_file.read_small_file(beside).data.decode())
    except (small_file.UnreadableFileError, ValueError):
        return []
    return [Identity(key, str(beside))]


def get_passphrase_prompt() -> Callable[[str], str] | None:
    """A way to ask on the controlling terminal without echo, or None without a terminal."""
    try:
        with Path("/dev/tty").open("rb"):
            return getpass.getpass
    except OSError:
        return None


class SshAgent(AgentSSH):
    """The agent behind `SSH_AUTH_SOCK`.

    Connections to several nodes sign at the same time and the agent's protocol has no request
    ids, so a lock keeps each question with its answer.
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
        with self._request_lock:
            return super()._send_message(message)  # type: ignore[misc,no-any-return]


def list_agent_keys(timeout: float) -> tuple[AgentKey, ...]:
    """The keys the operator's agent holds, in its order; none without an agent."""
    path = os.environ.get("SSH_AUTH_SOCK")
    if not path:
        return ()
    try:
        keys = SshAgent(path, timeout).get_keys()
    except (OSError, paramiko.SSHException) as error:
        said = f"SSH_AUTH_SOCK={path}: {error}"
        raise TransportError("the SSH agent does not answer", said, hint="ssh-add -l") from None
    for key in keys:
        # Else paramiko offers a certificate's bare key.
        key.public_blob = getattr(vars(key).get("inner_key"), "public_blob", None)
    return keys
