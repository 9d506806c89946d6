"""What we authenticate with: the inventory's key, or the operator's SSH agent."""

from __future__ import annotations

import getpass
import threading
from dataclasses import dataclass
from typing import TYPE_CHECKING

from paramiko.pkey import PublicBlob

from rke2_acceptance.inventory import small_file
from rke2_acceptance.reach.errors import LinkError, RejectedError
from rke2_acceptance.reach.ssh import keyfile
from rke2_acceptance.reach.ssh.agent import agent_keys
from rke2_acceptance.reach.ssh.known_hosts import fingerprint

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    import paramiko


@dataclass(frozen=True, slots=True)
class Identity:
    """A key to offer, and where it comes from for messages."""

    key: paramiko.PKey
    source: str

    def __str__(self) -> str:
        return f"{fingerprint(self.key.asbytes())} ({self.source})"


class Credentials:
    """The keys to offer, found once per run.

    With a key in the inventory only that key is offered: from its file, or by the agent when the
    file is encrypted and the agent holds it. Without one, the agent's keys in its order.

    `passphrase` asks the operator with the prompt given, None where nobody can be asked; `learn` is
    told the answer so that it can be redacted wherever it might appear; the agent has `limit`
    seconds to list its keys.
    """

    def __init__(
        self,
        key: Path | None,
        *,
        passphrase: Callable[[str], str] | None,
        learn: Callable[[str], None] | None = None,
        limit: float,
    ) -> None:
        self._path = key
        self._ask = passphrase
        self._learn = learn
        self._limit = limit
        self._turn = threading.Lock()
        self._found: tuple[Identity, ...] | LinkError | None = None

    def identities(self) -> tuple[Identity, ...]:
        """The keys in the order in which they are offered, at least one.

        Raises:
            LinkError: none can be used; the same for the rest of the run, nobody is asked twice.
        """
        with self._turn:
            if self._found is None:
                try:
                    self._found = self._find()
                except LinkError as error:
                    self._found = error
            if isinstance(self._found, LinkError):
                raise type(self._found)(str(self._found))
            return self._found

    def _find(self) -> tuple[Identity, ...]:
        if self._path is not None:
            plain = self._named(self._path)
            return (*_certified(plain, self._path), plain)
        held = agent_keys(self._limit)
        if not held:
            raise RejectedError(
                "no key to log in with: the inventory names none (bastion.key) and no SSH agent "
                "holds one; run `ssh-add`, or name the key in the inventory"
            )
        return tuple(Identity(key, "SSH agent") for key in held)

    def _named(self, path: Path) -> Identity:
        if path.suffix == ".pub":
            wanted = keyfile.public_part(path.with_suffix(""), b"")
            for key in agent_keys(self._limit):
                if wanted in {key.asbytes(), key.blob}:
                    return Identity(key, f"{path}, held by the SSH agent")
            raise RejectedError(
                f"{path} is not a private key, and no SSH agent holds the one that belongs to it: "
                "`ssh-add` it, or name it as bastion.key"
            )
        data = keyfile.read(path)
        public = keyfile.public_part(path, data)
        try:
            return Identity(keyfile.parse(data, None), str(path))
        except ValueError as error:
            raise RejectedError(f"the private key {path} cannot be used: {error}") from None
        except keyfile.EncryptedKeyError:
            pass
        for key in agent_keys(self._limit):
            if key.asbytes() == public:
                return Identity(key, f"{path}, held by the SSH agent")
        if self._ask is None:
            raise RejectedError(
                f"the private key {path} is encrypted, no SSH agent holds it and there is no "
                f"terminal to ask for its passphrase: run `ssh-add {path}` first"
            )
        secret = self._ask(f"Passphrase of {path}: ")
        if self._learn is not None and secret:
            self._learn(secret)
        try:
            return Identity(keyfile.parse(data, secret), str(path))
        except keyfile.EncryptedKeyError:
            raise RejectedError(
                f"the passphrase given for {path} is not the right one; it is asked once per run"
            ) from None
        except ValueError as error:
            raise RejectedError(f"the private key {path} cannot be used: {error}") from None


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
        with open("/dev/tty", "rb"):  # noqa: PTH123 - opening a Path says nothing more
            return getpass.getpass
    except OSError:
        return None
