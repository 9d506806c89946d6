"""Finds the SSH keys to log in with: the inventory's key or those of the SSH agent."""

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
from rke2_acceptance.queries.findings import Diagnose, Fix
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
    """A key to offer, and a description of its source for messages."""

    key: paramiko.PKey
    source: str

    def __str__(self) -> str:
        return f"{format_fingerprint(self.key.asbytes())} ({self.source})"


@dataclass
class SshCredentials:
    """The keys to offer, which are loaded once per run.

    If the inventory names a key, only that key is offered: from its file, or through the agent if
    the file is encrypted and the agent has it. Otherwise the agent's keys are offered in its order.

    Attributes:
        prompt_passphrase: Shows a prompt and returns the passphrase; None without a terminal.
        register_secret: Called with the passphrase, so that it is redacted everywhere.
        agent_timeout: The seconds that the agent may take to list its keys.
    """

    path: Path | None
    prompt_passphrase: Callable[[str], str] | None
    register_secret: Callable[[str], object]
    agent_timeout: float
    _lock: threading.Lock = field(default_factory=threading.Lock)
    _cached_identities: tuple[Identity, ...] | TransportError | None = None

    def get_identities(self) -> tuple[Identity, ...]:
        """Return the keys in the order in which to offer them.

        A `TransportError` is cached too, so that the operator is never prompted twice.
        """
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
        """Return the configured key and its certificate, or else the agent's keys."""
        if self.path is not None:
            identity = self._load_configured_key(self.path)
            return (*_load_certificate_identities(identity, self.path), identity)
        if agent_keys := list_agent_keys(self.agent_timeout):
            return tuple(Identity(key, "SSH agent") for key in agent_keys)
        hint = Fix("run `ssh-add`, or set bastion.key in the inventory")
        raise AuthenticationError("there is no SSH key to log in with", hint=hint)

    def _load_configured_key(self, path: Path) -> Identity:
        """Load the inventory's key from its file or the agent, prompting only as a last resort."""
        private_path = path.with_suffix("") if path.suffix == ".pub" else path
        data = keyfile.read_private_key_file(path) if path == private_path else b""
        if path == private_path and (key := keyfile.parse_private_key(path, data)):
            return Identity(key, str(path))
        public_key, hint = (
            keyfile.find_public_key(private_path, data),
            Fix(f"ssh-add {private_path}"),
        )
        for agent_key in list_agent_keys(self.agent_timeout):
            if public_key in {agent_key.asbytes(), agent_key.blob}:
                return Identity(agent_key, f"{path}, held by the SSH agent")
        if path != private_path:
            raise AuthenticationError(f"no SSH agent holds the private key of {path}", hint=hint)
        if self.prompt_passphrase is None:
            raise AuthenticationError(
                f"{path} needs a passphrase, and there is no terminal", hint=hint
            )
        if secret := self.prompt_passphrase(f"Passphrase of {path}: "):
            self.register_secret(secret)
        if key := keyfile.parse_private_key(path, data, secret.encode()):
            return Identity(key, str(path))
        raise AuthenticationError(f"the passphrase of {path} is wrong", hint=hint)


def _load_certificate_identities(identity: Identity, path: Path) -> list[Identity]:
    """Return the key combined with its `-cert.pub` certificate, or nothing if it has none."""
    certificate_path = path.with_name(f"{path.name.removesuffix('.pub')}-cert.pub")
    # `copy` would recurse forever, because an agent key delegates every missing attribute.
    key = object.__new__(type(identity.key))
    vars(key).update(vars(identity.key))
    try:
        key.public_blob = PublicBlob.from_string(
            small_file.read_small_file(certificate_path).data.decode()
        )
    except (small_file.UnreadableFileError, ValueError):
        return []
    return [Identity(key, str(certificate_path))]


def get_passphrase_prompt() -> Callable[[str], str] | None:
    """Return a function that prompts without echo, or None if there is no terminal."""
    try:
        with Path("/dev/tty").open("rb"):
            return getpass.getpass
    except OSError:
        return None


class SshAgent(AgentSSH):
    """A client of the SSH agent at `SSH_AUTH_SOCK`.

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


def list_agent_keys(timeout: float) -> tuple[AgentKey, ...]:
    """Return the keys of the operator's SSH agent in its order, or none without an agent."""
    path = os.environ.get("SSH_AUTH_SOCK")
    if not path:
        return ()
    try:
        keys = SshAgent(path, timeout).get_keys()
    except (OSError, paramiko.SSHException) as error:
        detail = f"SSH_AUTH_SOCK={path}: {error}"
        raise TransportError(
            "the SSH agent is unreachable", detail, hint=Diagnose("ssh-add -l")
        ) from None
    for key in keys:
        # Without this, paramiko offers a certificate's bare key.
        key.public_blob = getattr(vars(key).get("inner_key"), "public_blob", None)
    return keys
