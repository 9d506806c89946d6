"""Verifies a host key against a known_hosts file before any secret is sent to the host.

paramiko's own parser drops the lines that it does not understand, including `@revoked`.
"""

import fnmatch
import hashlib
import hmac
import os
import shlex
import subprocess
import time
from base64 import b64decode, b64encode
from contextlib import suppress
from functools import cache
from itertools import count
from pathlib import Path
from typing import NamedTuple

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    SSHCertificate,
    SSHCertificateType,
    load_ssh_public_identity,
)
lazy import paramiko

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Diagnose, Fix
from rke2_acceptance.cluster.transport.errors import AuthenticationError
from rke2_acceptance.common.workstation import small_file
lazy from rke2_acceptance.cluster.transport.ssh.peer import Peer

_MAX_FILE_BYTES = 16 * small_file.MIB
_KEYGEN_TIMEOUT_SECONDS = 10


class KnownHostsEntry(NamedTuple):
    """One line of a known_hosts file, with its line number and the path of the file."""

    marker: str
    patterns: list[str]
    key_type: str
    blob: bytes
    line: int
    file: str = ""

    def matches_host(self, name: str) -> bool:
        """Return whether the entry applies to `name`, which is an address or `[address]:port`."""
        matching = [
            pattern
            for pattern in self.patterns
            if _matches_pattern(pattern.removeprefix("!"), name)
        ]
        return bool(matching) and not any(pattern.startswith("!") for pattern in matching)


class KnownHosts:
    """One or more known_hosts files, without the lines that OpenSSH would skip.

    A missing file counts as empty, unless `required_by` names the setting that gave its path.
    """

    def __init__(self, *paths: Path, required_by: str | None = None) -> None:
        self.path = paths[0]
        self._keys: list[KnownHostsEntry] = []
        self._ends_with_newline = True
        for path in paths:
            if required_by is None and not os.path.isfile(path):  # noqa: PTH113
                continue
            try:
                data = small_file.read_small_file(path, _MAX_FILE_BYTES).data
            except small_file.UnreadableFileError as error:
                hint = Fix(f"correct {required_by}" if required_by else "make it readable")
                observed = f"the known_hosts file {path} {error}"
                raise AuthenticationError(observed, hint=hint) from None
            lines = data.decode(errors="replace").splitlines()
            entries = filter(None, map(parse_known_hosts_line, lines, count(1)))
            self._keys += [entry._replace(file=str(path)) for entry in entries]
            if path == self.path:
                self._ends_with_newline = data[-1:] in {b"", b"\n"}
        self._cached_search = cache(self._search)

    def build_add_command(self, line: str) -> str:
        """Return a shell command that appends the line to the first file.

        It adds exactly the key whose fingerprint was shown, and needs no route to the host.
        """
        file, directory = shlex.quote(str(self.path)), self.path.parent
        if not self._ends_with_newline:
            return f"printf '\\n%s\\n' {shlex.quote(line)} >> {file}"
        command = f"echo {shlex.quote(line)} >> {file}"
        if os.path.isdir(directory):  # noqa: PTH112
            return command
        return f"mkdir -p -m 700 {shlex.quote(str(directory))} && {command}"

    def _search(self, name: str, marker: str) -> list[KnownHostsEntry]:
        """Return the entries that have this marker and apply to the host."""
        return [key for key in self._keys if key.marker == marker and key.matches_host(name)]

    def find_trusted_keys(self, name: str, marker: str = "") -> list[KnownHostsEntry]:
        """Return the entries for the host.

        As in OpenSSH, entries without a port apply if there is none with the port.
        """
        return self._cached_search(name, marker) or self._cached_search(_strip_port(name), marker)

    def find_authorities(self, name: str) -> list[KnownHostsEntry]:
        """Return the `@cert-authority` entries that may sign the host's certificate."""
        return self.find_trusted_keys(name, "@cert-authority")

    def find_revocation(self, name: str, blob: bytes) -> KnownHostsEntry | None:
        """Return the entry that revokes this key for the host, or None."""
        keys = self._cached_search(name, "@revoked") + self._cached_search(
            _strip_port(name), "@revoked"
        )
        return next((key for key in keys if key.blob == blob), None)


def parse_known_hosts_line(line: str, line_number: int) -> KnownHostsEntry | None:
    """Parse one line, or return None if it is blank, a comment or malformed."""
    fields = line.split()
    marker = fields.pop(0) if fields and fields[0].startswith("@") else ""
    with suppress(ValueError):
        hosts, kind, key, *_ = fields
        if marker in {"", "@revoked", "@cert-authority"} and not hosts.startswith("#"):
            return KnownHostsEntry(
                marker, hosts.split(","), kind, b64decode(key, validate=True), line_number
            )
    return None


def format_fingerprint(blob: bytes) -> str:
    """Return the `SHA256:…` fingerprint of a public key, as `ssh-keygen -l` prints it."""
    return f"SHA256:{b64encode(hashlib.sha256(blob).digest()).decode().rstrip('=')}"


def _strip_port(name: str) -> str:
    """Return the host of a known_hosts name, which may have the form `[host]:port`."""
    return name.removeprefix("[").partition("]:")[0]


def _matches_pattern(pattern: str, name: str) -> bool:
    """Return whether a literal, wildcard or hashed known_hosts pattern matches the name."""
    if pattern.startswith("|1|"):
        salt, _, digest = pattern.removeprefix("|1|").partition("|")
        try:
            # OpenSSH's format requires HMAC-SHA1. It only hides names and protects no key.
            return hmac.digest(b64decode(salt), name.encode(), "sha1") == b64decode(digest)
        except ValueError:
            return False
    if "*" not in pattern and "?" not in pattern:
        return name.lower() == pattern.lower()
    # In OpenSSH brackets are literal; in fnmatch they are a character class.
    return fnmatch.fnmatchcase(name.lower(), pattern.lower().replace("[", "[[]"))


def verify_host_key(known_hosts: KnownHosts, peer: Peer, key: paramiko.PKey) -> None:
    """Raise `AuthenticationError` unless known_hosts lists or certifies the peer's key."""
    name, blob = peer.known_hosts_name, key.asbytes()
    offered = f"it offers {key.get_name()} {format_fingerprint(blob)}"
    where = ""
    if revoked := known_hosts.find_revocation(name, blob):
        where = f"see {shlex.quote(revoked.file)}, line {revoked.line}"
    elif peer.revoked_keys and _is_listed_as_revoked(peer.revoked_keys, key):
        where = f"see {shlex.quote(str(peer.revoked_keys))}"
    if where:
        observed = f"{peer.name} presented a revoked host key"
        raise AuthenticationError(
            observed, offered, where, hint=Diagnose("find out why it still uses that key")
        )
    trusted = known_hosts.find_trusted_keys(name)
    if any(line.blob == blob for line in trusted) or _has_trusted_certificate(
        known_hosts, peer, key
    ):
        return
    kind = key.get_name().removeprefix("ssh-").partition("-")[0]
    compare = f"on the console of {peer.name}: ssh-keygen -lf /etc/ssh/ssh_host_{kind}_key.pub"
    command = known_hosts.build_add_command(f"{name} {key.get_name()} {key.get_base64()}")
    add = f"add the key:\n{command}"
    if str(known_hosts.path) == os.devnull:
        add = (
            "keep the key in a file, because host keys are always verified:\n"
            f"# set {peer.describe_setting('known_hosts')} to a file, and run this again"
        )
    if not trusted:
        raise AuthenticationError(
            f"{peer.name} presented an unknown host key",
            offered,
            hint=Fix(f"{compare}\nif the fingerprints match, {add}"),
            code=FindingCode.UNKNOWN_HOST_KEY,
        )
    remove = "\n".join(
        f"ssh-keygen -R {shlex.quote(name)} -f {shlex.quote(file)}"
        for file in dict.fromkeys(entry.file for entry in trusted)
    )
    raise AuthenticationError(
        f"THE HOST KEY OF {peer.name} HAS CHANGED: possible man-in-the-middle attack",
        offered,
        *(
            f"expected  {entry.key_type} {format_fingerprint(entry.blob)} (line {entry.line})"
            for entry in trusted
        ),
        "nothing was sent to it",
        hint=Fix(
            f"{compare}\nonly if {peer.name} was rebuilt and it matches:\n{remove}\nthen {add}"
        ),
    )


def _is_listed_as_revoked(path: Path, key: paramiko.PKey) -> bool:
    """Return whether the file of `RevokedHostKeys` revokes the key, its certificate or its CA.

    Raises:
        AuthenticationError: The file cannot be used. In that case `ssh` refuses every host too.
    """
    certificate = key.public_blob
    kind = certificate.key_type if certificate else key.get_name()
    blob = certificate.key_blob if certificate else key.asbytes()
    try:
        data = small_file.read_small_file(path, _MAX_FILE_BYTES).data
        if data.startswith(b"SSHKRL\n"):
            done = subprocess.run(
                ["ssh-keygen", "-Q", "-f", str(path), "/dev/stdin"],
                input=f"{kind} {b64encode(blob).decode()}\n".encode(),
                capture_output=True,
                timeout=_KEYGEN_TIMEOUT_SECONDS,
                check=False,
            )
            if b"REVOKED" in done.stdout:
                return True
            done.check_returncode()
            return False
        lines = [line.split() for line in data.splitlines()]
        keys = [b64decode(line[1], validate=True) for line in lines if line and line[0][:1] != b"#"]
    except (
        small_file.UnreadableFileError,
        OSError,
        subprocess.SubprocessError,
        ValueError,
        IndexError,
    ):
        raise AuthenticationError(
            f"{path} cannot be read as a list of revoked host keys",
            hint=Fix("correct that file, or RevokedHostKeys in your SSH configuration"),
        ) from None
    # A certificate contains the key of its CA.
    return any(revoked == key.asbytes() or revoked in blob for revoked in keys)


def _has_trusted_certificate(known_hosts: KnownHosts, peer: Peer, key: paramiko.PKey) -> bool:
    """Return whether the key has a valid host certificate for the peer from a trusted CA."""
    if key.public_blob is None:
        return False
    text = f"{key.public_blob.key_type} {b64encode(key.public_blob.key_blob).decode()}"
    try:
        certificate = load_ssh_public_identity(text.encode())
        if not isinstance(certificate, SSHCertificate):
            return False
        certificate.verify_cert_signature()
    except ValueError, InvalidSignature, UnsupportedAlgorithm:
        return False
    signer = b64decode(
        certificate.signature_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).split()[1]
    )
    return (
        any(
            authority.blob == signer
            for authority in known_hosts.find_authorities(peer.known_hosts_name)
        )
        and not known_hosts.find_revocation(peer.known_hosts_name, signer)
        and certificate.type is SSHCertificateType.HOST
        and certificate.valid_after <= time.time() < certificate.valid_before
        and not certificate.critical_options
        and (
            not certificate.valid_principals
            or (peer.host_key_alias or peer.address).encode() in certificate.valid_principals
        )
    )
