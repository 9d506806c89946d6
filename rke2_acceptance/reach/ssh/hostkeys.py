"""Verifying a server's host key before anything secret is said to it."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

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
    if any(line.blob == blob for line in trusted):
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
