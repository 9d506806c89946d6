"""Finds the SSH keys to log in with: the inventory's key, an alias's keys, or the agent's."""

from __future__ import annotations

import base64
import getpass
import os
import shlex
import threading
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    SSHCertificate,
    load_ssh_public_identity,
)
from paramiko.pkey import PublicBlob

from rke2_acceptance.inventory import small_file
from rke2_acceptance.queries.findings import Fix
from rke2_acceptance.transport.errors import AuthenticationError, TransportError
from rke2_acceptance.transport.ssh import keyfile
from rke2_acceptance.transport.ssh.agent import list_agent_keys
from rke2_acceptance.transport.ssh.known_hosts import format_fingerprint

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable, Iterator, Sequence

    import paramiko
    from paramiko.agent import AgentKey

    from rke2_acceptance.transport.ssh.peer import Peer

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Identity:
    """A key to offer, and a description of its source for messages."""

    key: paramiko.PKey
    source: str

    def __str__(self) -> str:
        return f"{format_fingerprint(self.key.asbytes())} ({self.source})"


@dataclass
class SshCredentials:
    """The keys to offer to each host. Every file and every agent is read once per run.

    If the inventory names a key, only that key is offered: from its file, or through the agent if
    the file is encrypted and the agent has it. An alias has the keys that `ssh` would offer.
    Otherwise the agent's keys are offered in its order.

    Attributes:
        prompt_passphrase: Shows a prompt and returns the passphrase; None without a terminal.
        register_secret: Called with the passphrase, so that it is redacted everywhere.
        agent_timeout: The seconds that the agent may take to list its keys.
    """

    prompt_passphrase: Callable[[str], str] | None
    register_secret: Callable[[str], object]
    agent_timeout: float
    _lock: threading.RLock = field(default_factory=threading.RLock)
    _cache: dict[Hashable, Any] = field(default_factory=dict)

    def get_identities(self, peer: Peer) -> tuple[Identity, ...]:
        """Return the keys for the host in the order in which to offer them."""
        return self._load_once(peer.keys, lambda: self._find_identities(peer))

    def _load_once(self, key: Hashable, load: Callable[[], T]) -> T:
        """Return the cached value. Errors are cached too, so that nobody is prompted twice."""
        with self._lock:
            if key not in self._cache:
                try:
                    self._cache[key] = load()
                except TransportError as error:
                    self._cache[key] = error
            value: T | TransportError = self._cache[key]
        if isinstance(value, TransportError):
            raise value.copy()
        return value

    def _list_agent_keys(self, peer: Peer) -> tuple[AgentKey, ...]:
        """Return the keys of the agent that the host's settings name, or none without one."""
        configured = peer.keys.agent_socket
        path = os.environ.get("SSH_AUTH_SOCK") if configured is None else configured
        if not path:
            return ()
        return self._load_once(("agent", path), lambda: list_agent_keys(path, self.agent_timeout))

    def _find_identities(self, peer: Peer) -> tuple[Identity, ...]:
        """Return the identities for the host's settings, or raise if there is none."""
        if (path := peer.keys.inventory_key) is not None:
            identity = self._load_key_file(path, peer, lambda: self._list_agent_keys(peer))
            files = (*peer.keys.certificate_files, _get_certificate_path(path))
            return (*_load_certificates(files, [identity]), identity)
        problems: list[TransportError] = []
        if peer.keys.identity_files is None:
            identities = [Identity(key, "SSH agent") for key in self._list_agent_keys(peer)]
        else:
            identities = self._find_alias_identities(peer, peer.keys.identity_files, problems)
        if identities:
            return tuple(identities)
        if problems:
            raise problems[0]
        hint = Fix(f"run `ssh-add`, or set {peer.describe_setting('key')}")
        raise AuthenticationError("there is no SSH key to log in with", hint=hint)

    def _find_alias_identities(
        self, peer: Peer, files: Sequence[Path], problems: list[TransportError]
    ) -> list[Identity]:
        """Return an alias's identities. Like `ssh`, skip a file or an agent that cannot be used."""
        settings = peer.keys
        agent_keys: Sequence[AgentKey] = ()
        try:
            agent_keys = self._list_agent_keys(peer)
        except TransportError as error:
            problems.append(error)
        from_agent = [Identity(key, "SSH agent") for key in agent_keys]
        others = [] if settings.identities_only else from_agent
        from_files: list[Identity] = []
        # A default key may have nothing to do with this host, so it is worth a prompt only if
        # there is no other key.
        for may_prompt in (False, True) if settings.are_defaults else (True,):
            if may_prompt and settings.are_defaults and (from_files or others):
                break
            for path in files:
                if settings.are_defaults and not os.path.exists(path):  # noqa: PTH110
                    continue
                try:
                    from_files.append(
                        self._load_key_file(path, peer, lambda: agent_keys, may_prompt=may_prompt)
                    )
                except TransportError as error:
                    problems.insert(0, error)
        selected = {identity.key.asbytes() for identity in from_files}
        ordered = [
            *_load_certificates(
                settings.certificate_files or [_get_certificate_path(path) for path in files],
                [*from_files, *from_agent],
            ),
            *(
                held
                for held in from_agent
                if held.key.public_blob and held.key.asbytes() in selected
            ),
            *([*others, *from_files] if settings.are_defaults else [*from_files, *others]),
        ]
        # Each offer counts against the server's MaxAuthTries.
        unique: dict[bytes, Identity] = {}
        for identity in ordered:
            certificate = identity.key.public_blob
            unique.setdefault(
                certificate.key_blob if certificate else identity.key.asbytes(), identity
            )
        return list(unique.values())

    def _load_key_file(
        self,
        path: Path,
        peer: Peer,
        get_agent_keys: Callable[[], Sequence[AgentKey]],
        *,
        may_prompt: bool = True,
    ) -> Identity:
        """Load a key from its file or the agent, prompting only as a last resort."""
        setting = peer.describe_setting("key")
        private_path = path.with_suffix("") if path.suffix == ".pub" else path
        # ssh accepts the name of a private key of which only the `.pub` file exists.
        is_public = path != private_path or (
            peer.alias is not None and not os.path.exists(path) and os.path.exists(f"{path}.pub")  # noqa: PTH110
        )
        data = b"" if is_public else keyfile.read_private_key_file(path, setting)
        if not is_public and (
            key := self._load_once(path, lambda: keyfile.parse_private_key(path, data, setting))
        ):
            return Identity(key, str(path))
        public_key = keyfile.find_public_key(private_path, data)
        hint = Fix(f"ssh-add {shlex.quote(str(private_path))}")
        for agent_key in get_agent_keys():
            if public_key in {agent_key.asbytes(), agent_key.blob}:
                return Identity(agent_key, f"{path}, held by the SSH agent")
        if is_public:
            raise AuthenticationError(f"no SSH agent holds the private key of {path}", hint=hint)
        if (prompt := self.prompt_passphrase) is None or not may_prompt:
            raise AuthenticationError(
                f"{path} needs a passphrase, and there is no terminal", hint=hint
            )

        def decrypt() -> Identity:
            if secret := prompt(f"Passphrase of {path}: "):
                self.register_secret(secret)
            if key := keyfile.parse_private_key(path, data, setting, secret.encode()):
                return Identity(key, str(path))
            raise AuthenticationError(f"the passphrase of {path} is wrong", hint=hint)

        return self._load_once(("decrypted", path), decrypt)


def _get_certificate_path(path: Path) -> Path:
    """Return where OpenSSH looks for the certificate of a key file."""
    return Path(f"{str(path).removesuffix('.pub')}-cert.pub")


def _load_certificates(files: Sequence[Path], identities: Sequence[Identity]) -> Iterator[Identity]:
    """Yield each readable certificate together with the key that it certifies, if that is here."""
    for path in files:
        with suppress(small_file.UnreadableFileError, ValueError, UnsupportedAlgorithm):
            data = small_file.read_small_file(path).data
            certificate = load_ssh_public_identity(data.strip())
            if not isinstance(certificate, SSHCertificate):
                continue
            line = certificate.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH)
            certified = base64.b64decode(line.split()[1])
            for identity in [held for held in identities if held.key.asbytes() == certified][:1]:
                # `copy` would recurse forever, as an agent key delegates every missing attribute.
                key = object.__new__(type(identity.key))
                vars(key).update(vars(identity.key))
                key.public_blob = PublicBlob.from_string(data.decode())
                yield Identity(key, str(path))


def get_passphrase_prompt() -> Callable[[str], str] | None:
    """Return a function that prompts without echo, or None if there is no terminal."""
    try:
        with Path("/dev/tty").open("rb"):
            return getpass.getpass
    except OSError:
        return None
