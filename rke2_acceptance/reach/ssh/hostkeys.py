"""Verifying a server's host key before anything secret is said to it."""

from __future__ import annotations

import shlex
import time
from base64 import b64decode, b64encode
from typing import TYPE_CHECKING

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    SSHCertificate,
    SSHCertificateType,
    load_ssh_public_identity,
)

from rke2_acceptance.reach.errors import RejectedError
from rke2_acceptance.reach.ssh.known_hosts import fingerprint

if TYPE_CHECKING:
    import paramiko

    from rke2_acceptance.reach.ssh.known_hosts import KnownHosts
    from rke2_acceptance.reach.ssh.peer import Peer

_SIGNATURES = {"ssh-rsa": ("rsa-sha2-512", "rsa-sha2-256")}


def preferred_algorithms(
    known: KnownHosts, peer: Peer, offered: tuple[str, ...]
) -> tuple[str, ...]:
    """`offered` with the algorithms of the keys known for `peer` first.

    The server then shows a key that can be compared, and one of another type only when it has
    none of those types any more. Without this a second key type would look like a changed key.
    """
    wanted = [
        algorithm
        for key in known.trusted(peer.known_as)
        for algorithm in _SIGNATURES.get(key.key_type, (key.key_type,))
    ]
    first = [algorithm for algorithm in offered if algorithm in wanted]
    return (*first, *(algorithm for algorithm in offered if algorithm not in first))


def verify(known: KnownHosts, peer: Peer, key: paramiko.PKey) -> None:
    """Accept `key` only if the known_hosts file lists exactly it for this peer.

    Raises:
        RejectedError: unknown, changed or revoked, with both fingerprints and what to do.
    """
    name, blob = peer.known_as, key.asbytes()
    offered = f"{key.get_name()} {fingerprint(blob)}"
    revoked = known.revoked(name, blob)
    if revoked is not None:
        raise RejectedError(
            f"{peer} offers the host key {offered}, which {known.path} line {revoked.line} marks "
            "as revoked: nothing was sent to it. Find out why it is still in use"
        )
    trusted = known.trusted(name)
    if any(line.blob == blob for line in trusted) or _vouched(known, peer, key):
        return
    entry = f"{name} {key.get_name()} {key.get_base64()}"
    kind = key.get_name().removeprefix("ssh-").partition("-")[0]
    check = (
        "Compare the fingerprint on the machine's console "
        f"(`ssh-keygen -lf /etc/ssh/ssh_host_{kind}_key.pub`)"
    )
    if not trusted:
        raise RejectedError(
            f"{peer} offers the host key {offered}, and {known.path} has none for it: nothing was "
            f"sent to it. {check}; if it is the same, add this line to the file: {entry}"
        )
    lines = ", ".join(f"{line.key_type} {line.fingerprint} (line {line.line})" for line in trusted)
    raise RejectedError(
        f"THE HOST KEY OF {peer} HAS CHANGED: it offers {offered}, but {known.path} knows {lines}. "
        f"Someone may be in between: nothing was sent to it. {check}; only if the machine was "
        f"rebuilt and it is the same, run "
        f"`ssh-keygen -R {shlex.quote(name)} -f {shlex.quote(str(known.path))}` and add this line "
        f"to the file: {entry}"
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
