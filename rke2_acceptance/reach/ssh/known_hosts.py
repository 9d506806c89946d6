"""Reading OpenSSH known_hosts files with line numbers, markers, hashes and patterns.

paramiko's own reader drops whatever it does not understand, `@revoked` included.
"""

from __future__ import annotations

import base64
import binascii
import fnmatch
import hashlib
import hmac
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rke2_acceptance.inventory import small_file
from rke2_acceptance.reach.errors import RejectedError

if TYPE_CHECKING:
    from pathlib import Path

_REVOKED = "@revoked"
_AUTHORITY = "@cert-authority"
_LARGEST = 16 * small_file.MIB
_HASHED = "|1|"


@dataclass(frozen=True, slots=True)
class KnownKey:
    """One line: the host patterns, the key and where it stands."""

    patterns: tuple[str, ...]
    key_type: str
    blob: bytes
    line: int
    revoked: bool = False
    authority: bool = False

    def covers(self, name: str) -> bool:
        """Whether the line speaks of `name` (an address, or `[address]:port`)."""
        verdict = False
        for pattern in self.patterns:
            if _matches(pattern.removeprefix("!"), name):
                if pattern.startswith("!"):
                    return False
                verdict = True
        return verdict

    @property
    def fingerprint(self) -> str:
        """`SHA256:…`, as `ssh-keygen -l` prints it."""
        return fingerprint(self.blob)


@dataclass(frozen=True, slots=True)
class KnownHosts:
    """A known_hosts file."""

    path: Path
    keys: tuple[KnownKey, ...]
    _found: dict[str, list[KnownKey]] = field(default_factory=dict, compare=False, repr=False)

    @classmethod
    def read(cls, path: Path) -> KnownHosts:
        """Read `path`; lines that OpenSSH would skip are skipped.

        Raises:
            RejectedError: the file cannot be read.
        """
        try:
            data = small_file.read(path, _LARGEST).data
        except small_file.UnreadableError as error:
            raise RejectedError(
                f"the known_hosts file {path} {error}: without it no host can be verified; "
                "correct bastion.known_hosts in the inventory"
            ) from None
        lines = enumerate(data.decode("utf-8", errors="replace").splitlines(), 1)
        keys = (parse_line(line, number) for number, line in lines)
        return cls(path, tuple(key for key in keys if key is not None))

    def trusted(self, name: str) -> tuple[KnownKey, ...]:
        """The keys under which `name` is known."""
        return self._of(name, authority=False)

    def authorities(self, name: str) -> tuple[KnownKey, ...]:
        """The keys that may vouch for it."""
        return self._of(name, authority=True)

    def _of(self, name: str, *, authority: bool) -> tuple[KnownKey, ...]:
        """As in OpenSSH, a line without the port counts where there is none with it."""
        for each in (name, _bare(name)):
            if each not in self._found:
                self._found[each] = [
                    key for key in self.keys if not key.revoked and key.covers(each)
                ]
            if keys := tuple(key for key in self._found[each] if key.authority == authority):
                return keys
        return ()

    def revoked(self, name: str, blob: bytes) -> KnownKey | None:
        """The line that revokes this key for `name`, if there is one."""
        for key in self.keys:
            if key.revoked and key.blob == blob and (key.covers(name) or key.covers(_bare(name))):
                return key
        return None


def parse_line(line: str, number: int) -> KnownKey | None:
    """The key on one line; None for blanks, comments, certificate authorities and junk."""
    fields = line.split()
    marker = fields.pop(0) if fields and fields[0].startswith("@") else ""
    if len(fields) < 3 or fields[0].startswith("#") or marker not in {"", _REVOKED, _AUTHORITY}:
        return None
    patterns, key_type, encoded = fields[:3]
    try:
        blob = base64.b64decode(encoded, validate=True)
    except (binascii.Error, ValueError):
        return None
    return KnownKey(
        tuple(patterns.split(",")), key_type, blob, number, marker == _REVOKED, marker == _AUTHORITY
    )


def fingerprint(blob: bytes) -> str:
    """`SHA256:…` of a public key, as `ssh-keygen -l` prints it."""
    digest = base64.b64encode(hashlib.sha256(blob).digest()).decode("ascii")
    return f"SHA256:{digest.rstrip('=')}"


def _bare(name: str) -> str:
    return name.removeprefix("[").partition("]:")[0]


def _matches(pattern: str, name: str) -> bool:
    if pattern.startswith(_HASHED):
        salt, _, digest = pattern.removeprefix(_HASHED).partition("|")
        try:
            # The format is OpenSSH's: HMAC-SHA1 hides names, it protects no key.
            computed = hmac.new(base64.b64decode(salt), name.encode(), hashlib.sha1).digest()
            return hmac.compare_digest(computed, base64.b64decode(digest))
        except (binascii.Error, ValueError):
            return False
    if "*" not in pattern and "?" not in pattern:
        return name.lower() == pattern.lower()
    # In OpenSSH brackets are literal; in fnmatch they are a character class.
    return fnmatch.fnmatchcase(name.lower(), pattern.lower().replace("[", "[[]"))
