"""From a byte stream to a verified and authenticated connection, in one attempt."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING

import paramiko

from rke2_acceptance.reach.errors import LinkError, NotConnectedError, RejectedError
from rke2_acceptance.reach.ssh import hostkeys
from rke2_acceptance.reach.ssh.connection import Connection
from rke2_acceptance.reach.text import printable

if TYPE_CHECKING:
    import socket
    from collections.abc import Sequence

    from rke2_acceptance.reach.deadline import Deadline
    from rke2_acceptance.reach.ssh.channel import Channel
    from rke2_acceptance.reach.ssh.credentials import Identity
    from rke2_acceptance.reach.ssh.known_hosts import KnownHosts
    from rke2_acceptance.reach.ssh.peer import Peer


def establish(
    stream: socket.socket | Channel,
    peer: Peer,
    *,
    known: KnownHosts,
    identities: Sequence[Identity],
    deadline: Deadline,
) -> Connection:
    """Exchange keys, verify the host, log in. The stream is closed if any of it fails.

    Raises:
        NotConnectedError: the server hung up or was silent before the key exchange ended.
        RejectedError: the host key or our key was refused.
        LinkError: anything else, the silence after our key was offered included.
    """
    connection = Connection(stream, peer, patience=deadline.limit)
    try:
        _exchange_keys(connection, known, deadline)
        hostkeys.verify(known, peer, connection.get_remote_server_key())
        _log_in(connection, identities, deadline)
    except BaseException:
        connection.close()
        stream.close()
        raise
    connection.watch()
    return connection


def _exchange_keys(connection: Connection, known: KnownHosts, deadline: Deadline) -> None:
    peer = connection.peer
    options = connection.get_security_options()
    options.key_types = hostkeys.preferred_algorithms(known, peer, tuple(options.key_types))
    # With any other cipher paramiko compares each packet's MAC byte by byte, in Python.
    options.ciphers = sorted(options.ciphers, key=lambda cipher: "-gcm@" not in cipher)
    connection.certificates_first = bool(known.authorities(peer.known_as))
    # Both clocks are ours; paramiko's own are only kept from running out first.
    connection.banner_timeout = connection.handshake_timeout = deadline.limit * 2
    done = threading.Event()
    connection.start_client(event=done)
    finished = done.wait(deadline.remaining)
    if finished and connection.is_active() and connection.initial_kex_done:
        return
    error = connection.saved_exception
    if isinstance(error, paramiko.ssh_exception.IncompatiblePeer):
        raise LinkError(f"{peer} and this client have no algorithm in common: {error}")
    stage = "its SSH banner" if not connection.remote_version else "the SSH key exchange"
    if finished:
        how, why = "hung up", f"before {stage} was complete: {connection.obituary}"
    else:
        how, why = f"waited {deadline.limit:g} s", f"it did not finish {stage}"
    guess = "a rate limit, MaxStartups, or an sshd that hangs or restarts"
    raise NotConnectedError(connection.blame(peer.unreachable(how, why, guess)))


def _log_in(connection: Connection, identities: Sequence[Identity], deadline: Deadline) -> None:
    peer = connection.peer
    untried = list(identities)
    while untried:
        identity = untried.pop(0)
        answered = threading.Event()
        try:
            connection.offer(identity.key, answered)
        except (EOFError, OSError, paramiko.SSHException):
            raise LinkError(_hung_up(connection)) from None
        if not answered.wait(deadline.remaining):
            raise LinkError(
                f"{peer} did not answer the authentication within {deadline.limit:g} s; it is not "
                "tried again so as not to be locked out"
            )
        if connection.is_authenticated():
            return
        refusal = connection.saved_exception
        if isinstance(refusal, paramiko.ssh_exception.PartialAuthentication):
            raise RejectedError(
                f"{peer} accepts the key {identity} but also demands "
                f"{printable(', '.join(refusal.allowed_types))}: a second factor is not supported"
            )
        if isinstance(refusal, paramiko.BadAuthenticationType):
            raise RejectedError(
                f"{peer} does not allow keys for {peer.user}, only "
                f"{printable(', '.join(refusal.allowed_types))}"
            )
        if not connection.is_active():
            break
    if not connection.is_active() and not connection.farewell:
        raise LinkError(_hung_up(connection))
    offered = ", ".join(str(identity) for identity in identities[: -len(untried) or None])
    if untried:
        offered += (
            f"; it hung up before {len(untried)} more: name the right one's .pub as bastion.key"
        )
    said = f" ({connection.farewell})" if connection.farewell else ""
    raise RejectedError(
        f"{peer} refuses to log {peer.user} in with {offered}{said}. It is not tried again in this "
        "run; check the user and key in the inventory and the host's authorized_keys"
    )


def _hung_up(connection: Connection) -> str:
    return connection.blame(
        f"{connection.peer} hung up during the authentication ({connection.obituary}); it is not "
        "tried again so as not to be locked out"
    )
