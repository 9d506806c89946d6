"""What we authenticate with: the inventory's key, or the operator's SSH agent."""

from __future__ import annotations

import getpass
import threading
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.reach.errors import LinkError, RejectedError
from rke2_acceptance.reach.ssh import keyfile
from rke2_acceptance.reach.ssh.agent import agent_keys
from rke2_acceptance.reach.ssh.known_hosts import fingerprint

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    import paramiko

# OpenSSH's MaxAuthTries is 6, and the sixth refusal already ends the connection.
_MOST_OFFERS = 5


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
            return (self._named(self._path),)
        held = agent_keys(self._limit)
        if not held:
            raise RejectedError(
                "no key to log in with: the inventory names none (bastion.key) and no SSH agent "
                "holds one; run `ssh-add`, or name the key in the inventory"
            )
        return tuple(Identity(key, "SSH agent") for key in held[:_MOST_OFFERS])

    def _named(self, path: Path) -> Identity:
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


def terminal_passphrase() -> Callable[[str], str] | None:
    """A way to ask on the controlling terminal without echo, or None without a terminal."""
    try:
        with open("/dev/tty", "rb"):  # noqa: PTH123 - opening a Path says nothing more
            return getpass.getpass
    except OSError:
        return None
