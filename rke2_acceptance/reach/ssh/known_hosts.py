"""Verifies a host key against a known_hosts file, before anything secret is said to the host.

paramiko's own reader drops whatever it does not understand, `@revoked` included.
"""

from __future__ import annotations

import fnmatch
import hashlib
import hmac
import shlex
import time
from base64 import b64decode, b64encode
from contextlib import suppress
from functools import cache
from itertools import count
from typing import TYPE_CHECKING, NamedTuple

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    SSHCertificate,
    SSHCertificateType,
    load_ssh_public_identity,
)

from rke2_acceptance.inventory import small_file
from rke2_acceptance.reach.errors import RejectedError

if TYPE_CHECKING:
    from pathlib import Path

    import paramiko

    from rke2_acceptance.reach.ssh.peer import Peer

_LARGEST = 16 * small_file.MIB


class KnownKey(NamedTuple):
    """One line of the file, with its number."""

    marker: str
    patterns: list[str]
    key_type: str
    blob: bytes
    line: int

    def covers(self, name: str) -> bool:
        """Whether the line speaks of `name` (an address, or `[address]:port`)."""
        matching = [each for each in self.patterns if _matches(each.removeprefix("!"), name)]
        return bool(matching) and not any(each.startswith("!") for each in matching)


class KnownHosts:
    """A known_hosts file, without the lines that OpenSSH would skip."""

    def __init__(self, path: Path) -> None:
        try:
            text = small_file.read(path, _LARGEST).data.decode(errors="replace")
        except small_file.UnreadableError as error:
            look = "correct bastion.known_hosts in the inventory"
            raise RejectedError(f"the known_hosts file {path} {error}", look=look) from None
        self.path = path
        self._keys = list(filter(None, map(parse_line, text.splitlines(), count(1))))
        self._marked = cache(self._search)

    def _search(self, name: str, marker: str) -> list[KnownKey]:
        return [key for key in self._keys if key.marker == marker and key.covers(name)]

    def trusted(self, name: str, marker: str = "") -> list[KnownKey]:
        """Its keys; as in OpenSSH, a line without the port counts where there is none with it."""
        return self._marked(name, marker) or self._marked(_bare(name), marker)

    def authorities(self, name: str) -> list[KnownKey]:
        """The keys that may vouch for it."""
        return self.trusted(name, "@cert-authority")

    def revoked(self, name: str, blob: bytes) -> KnownKey | None:
        """The line that revokes this key for `name`, if there is one."""
        keys = self._marked(name, "@revoked") + self._marked(_bare(name), "@revoked")
        return next((key for key in keys if key.blob == blob), None)


def parse_line(line: str, number: int) -> KnownKey | None:
    """The key on one line; None for blanks, comments and junk."""
    fields = line.split()
    marker = fields.pop(0) if fields and fields[0].startswith("@") else ""
    with suppress(ValueError):
        hosts, kind, key, *_ = fields
        if marker in {"", "@revoked", "@cert-authority"} and not hosts.startswith("#"):
            return KnownKey(marker, hosts.split(","), kind, b64decode(key, validate=True), number)
    return None


def fingerprint(blob: bytes) -> str:
    """`SHA256:…` of a public key, as `ssh-keygen -l` prints it."""
    return f"SHA256:{b64encode(hashlib.sha256(blob).digest()).decode().rstrip('=')}"


def _bare(name: str) -> str:
    return name.removeprefix("[").partition("]:")[0]


def _matches(pattern: str, name: str) -> bool:
    if pattern.startswith("|1|"):
        salt, _, digest = pattern.removeprefix("|1|").partition("|")
        try:
            # The format is OpenSSH's: HMAC-SHA1 hides names, it protects no key.
            return hmac.digest(b64decode(salt), name.encode(), "sha1") == b64decode(digest)
        except ValueError:
            return False
    if "*" not in pattern and "?" not in pattern:
        return name.lower() == pattern.lower()
    # In OpenSSH brackets are literal; in fnmatch they are a character class.
    return fnmatch.fnmatchcase(name.lower(), pattern.lower().replace("[", "[[]"))


def verify(known: KnownHosts, peer: Peer, key: paramiko.PKey) -> None:
    """`RejectedError` unless the file lists exactly this key for the peer, or vouches for it."""
    name, blob, file = peer.known_as, key.asbytes(), shlex.quote(str(known.path))
    offered = f"it offers {key.get_name()} {fingerprint(blob)}"
    if revoked := known.revoked(name, blob):
        seen, where = f"{peer.name} shows a revoked host key", f"see {file}, line {revoked.line}"
        raise RejectedError(seen, offered, where, look="find out why it still uses that key")
    trusted = known.trusted(name)
    if any(line.blob == blob for line in trusted) or _vouched(known, peer, key):
        return
    kind = key.get_name().removeprefix("ssh-").partition("-")[0]
    compare = f"on the console of {peer.name}: ssh-keygen -lf /etc/ssh/ssh_host_{kind}_key.pub"
    add = f"add this line to {file}:\n{name} {key.get_name()} {key.get_base64()}"
    if not trusted:
        look = f"{compare}\nif that is the same, {add}"
        raise RejectedError(f"{peer.name} shows an unknown host key", offered, look=look)
    remove = f"ssh-keygen -R {shlex.quote(name)} -f {file}"
    raise RejectedError(
        f"THE HOST KEY OF {peer.name} HAS CHANGED: someone may be in between",
        offered,
        *(f"known is  {e.key_type} {fingerprint(e.blob)} (line {e.line})" for e in trusted),
        "nothing was sent to it",
        look=f"{compare}\nonly if {peer.name} was rebuilt and it matches:\n{remove}\nthen {add}",
    )


def _vouched(known: KnownHosts, peer: Peer, key: paramiko.PKey) -> bool:
    """Whether it came with a host certificate, for this address and now, of a known authority."""
    if key.public_blob is None:
        return False
    text = f"{key.public_blob.key_type} {b64encode(key.public_blob.key_blob).decode()}"
    try:
        shown = load_ssh_public_identity(text.encode())
        if not isinstance(shown, SSHCertificate):
            return False
        shown.verify_cert_signature()
    except (ValueError, InvalidSignature, UnsupportedAlgorithm):
        return False
    signer = b64decode(
        shown.signature_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).split()[1]
    )
    return (
        any(each.blob == signer for each in known.authorities(peer.known_as))
        and not known.revoked(peer.known_as, signer)
        and shown.type is SSHCertificateType.HOST
        and shown.valid_after <= time.time() < shown.valid_before
        and not shown.critical_options
        and (not shown.valid_principals or peer.address.encode() in shown.valid_principals)
    )
