"""Finds and reads the SSH keys to log in with: the inventory's, an alias's, or the agent's."""

import base64
import getpass
import io
import os
import re
import shlex
import socket
import threading
from collections.abc import Callable, Hashable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

import paramiko
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    SSHCertificate,
    load_pem_private_key,
    load_ssh_private_key,
    load_ssh_public_identity,
)
from paramiko.agent import (
    ALGORITHM_FLAG_MAP,
    SSH2_AGENT_SIGN_RESPONSE,
    AgentKey,
    AgentSSH,
    cSSH2_AGENTC_SIGN_REQUEST,
)
from paramiko.message import Message
from paramiko.pkey import OPENSSH_AUTH_MAGIC, PublicBlob

from rke2_acceptance.cluster.queries.findings import Diagnose, Fix
from rke2_acceptance.cluster.transport.errors import AuthenticationError, TransportError
from rke2_acceptance.cluster.transport.ssh.known_hosts import format_fingerprint
from rke2_acceptance.common.workstation import small_file
lazy from rke2_acceptance.cluster.transport.ssh.peer import Peer

_KEY_CLASSES: tuple[tuple[type, type[paramiko.PKey]], ...] = (
    (ed25519.Ed25519PrivateKey, paramiko.Ed25519Key),
    (ec.EllipticCurvePrivateKey, paramiko.ECDSAKey),
    (rsa.RSAPrivateKey, paramiko.RSAKey),
)
_OPENSSH_KEY_PATTERN = re.compile(rb"-----BEGIN OPENSSH PRIVATE KEY-----(.*?)-----END", re.DOTALL)

# Adding a key with `ssh-add -c` makes the agent wait for a human.
_AGENT_SIGN_TIMEOUT_SECONDS = 60.0


def _read_private_key_file(path: Path, setting: str) -> bytes:
    """Return the content of a private key file. `setting` says where its path was given.

    Raises:
        AuthenticationError: The file cannot be read, or other users have access to it.
    """
    try:
        file = small_file.read_small_file(path)
    except small_file.UnreadableFileError as error:
        hint = Fix(f"correct {setting}, or leave it out to use your SSH agent")
        raise AuthenticationError(f"the private key {path} {error}", hint=hint) from None
    if file.owner == os.getuid() and file.mode & 0o077:
        observed, risk = f"{path} has mode {file.mode:04o}", "replace the key if others had access"
        raise AuthenticationError(
            observed, risk, expected="expected 0600", hint=Fix(f"chmod 600 {path}")
        )
    return file.data


def _parse_private_key(
    path: Path, data: bytes, setting: str, passphrase: bytes | None = None
) -> paramiko.PKey | None:
    """Return the key, decrypted in memory, or None if the passphrase is missing or wrong."""
    load = load_ssh_private_key if b"BEGIN OPENSSH" in data else load_pem_private_key
    reason = "its type is not supported"
    try:
        loaded = load(data, passphrase)
    except (TypeError, ValueError) as error:
        # cryptography raises TypeError for an encrypted key without a password.
        if passphrase is not None or isinstance(error, TypeError):
            return None
        reason = "it is not a private key"
    except UnsupportedAlgorithm:
        pass
    else:
        for key_class in (
            candidate for kind, candidate in _KEY_CLASSES if isinstance(loaded, kind)
        ):
            # OpenSSH's format does not support every curve.
            with suppress(ValueError):
                unencrypted = loaded.private_bytes(
                    Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption()
                )
                return key_class.from_private_key(io.StringIO(unencrypted.decode("ascii")))
    hint = Fix(f"correct {setting}")
    raise AuthenticationError(f"the private key {path} cannot be used", reason, hint=hint)


def _find_public_key(path: Path, data: bytes) -> bytes | None:
    """Return the public key of a private key file without decrypting it, or None.

    OpenSSH's format contains the public key unencrypted. Other formats need a `.pub` file next to
    the private key.
    """
    armoured = _OPENSSH_KEY_PATTERN.search(data)
    try:
        if armoured:
            decoded = base64.b64decode(b"".join(armoured[1].split()), validate=True)
            if decoded.startswith(OPENSSH_AUTH_MAGIC):
                message = Message(decoded[len(OPENSSH_AUTH_MAGIC) :])
                for _ in ("cipher", "kdf", "kdf options"):
                    message.get_binary()
                message.get_int()
                return message.get_binary() or None
        return base64.b64decode(
            small_file.read_small_file(path.with_name(f"{path.name}.pub")).data.split()[1]
        )
    except small_file.UnreadableFileError, IndexError, ValueError:
        return None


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


def _list_agent_keys(path: str, timeout: float) -> tuple[AgentKey, ...]:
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

    def _load_once[T](self, key: Hashable, load: Callable[[], T]) -> T:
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
        return self._load_once(("agent", path), lambda: _list_agent_keys(path, self.agent_timeout))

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
        data = b"" if is_public else _read_private_key_file(path, setting)
        if not is_public and (
            key := self._load_once(path, lambda: _parse_private_key(path, data, setting))
        ):
            return Identity(key, str(path))
        public_key = _find_public_key(private_path, data)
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
            if key := _parse_private_key(path, data, setting, secret.encode()):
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
