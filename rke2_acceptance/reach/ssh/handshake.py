"""From a byte stream to a verified and authenticated connection, in one attempt."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING

import paramiko

from rke2_acceptance.inventory.seconds import format_timeout
from rke2_acceptance.reach.errors import LinkError, NotConnectedError, RejectedError
from rke2_acceptance.reach.ssh.connection import Connection
from rke2_acceptance.reach.ssh.heartbeat import BROKEN
from rke2_acceptance.reach.ssh.known_hosts import verify
from rke2_acceptance.reach.text import printable

if TYPE_CHECKING:
    import socket
    from collections.abc import Sequence

    from rke2_acceptance.reach.deadline import Deadline
    from rke2_acceptance.reach.ssh.channel import Channel
    from rke2_acceptance.reach.ssh.credentials import Identity
    from rke2_acceptance.reach.ssh.known_hosts import KnownHosts
    from rke2_acceptance.reach.ssh.peer import Peer

_ONCE = "not tried again: that could lock the account"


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
        verify(known, peer, connection.get_remote_server_key())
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
    # Known types first: else a host's second key would look like a changed one.
    types = {key.key_type for key in known.trusted(peer.known_as)}
    types |= {"rsa-sha2-512", "rsa-sha2-256"} if "ssh-rsa" in types else set()
    options.key_types = sorted(options.key_types, key=lambda each: each not in types)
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
        raise LinkError(f"{peer.name} shares no SSH algorithm with us", printable(str(error)))
    stage = "its SSH banner" if not connection.remote_version else "the SSH key exchange"
    if finished:
        how, why = "hung up", f"before {stage} was complete: {connection.obituary}"
    else:
        how, why = f"waited {deadline.limit:g} s", f"it did not finish {stage}"
    guess = "a rate limit, MaxStartups, or an sshd that hangs or restarts"
    raise NotConnectedError(connection.blame(peer.unreachable(how, why, guess)))


def _log_in(connection: Connection, identities: Sequence[Identity], deadline: Deadline) -> None:
    peer, rows = connection.peer, []
    for identity in identities:
        rows.append(f"offered {identity}")
        answered = threading.Event()
        try:
            connection.offer(identity.key, answered)
        except BROKEN:
            raise _hung_up(connection) from None
        if not answered.wait(deadline.remaining):
            timeout = format_timeout(deadline.limit)
            seen = f"{peer.name} did not answer the authentication within {timeout}"
            raise LinkError(seen, _ONCE)
        if connection.is_authenticated():
            return
        refusal = connection.saved_exception
        ways = printable(", ".join(getattr(refusal, "allowed_types", ())))
        if isinstance(refusal, paramiko.ssh_exception.PartialAuthentication):
            seen = f"{peer.name} also demands {ways}: a second factor is not supported"
            raise RejectedError(seen, *rows)
        if isinstance(refusal, paramiko.BadAuthenticationType):
            raise RejectedError(f"{peer.name} does not allow keys for {peer.user}, only {ways}")
        if not connection.is_active():
            break
    if not connection.is_active() and not connection.farewell:
        raise _hung_up(connection)
    look = f"compare user and key in the inventory with authorized_keys on {peer.name}"
    if untried := len(identities) - len(rows):
        look = f"it hung up before {untried} more keys: name the right one's .pub as bastion.key"
    said = connection.farewell and f"it says: {connection.farewell}"
    raise RejectedError(f"{peer} refuses to log {peer.user} in", *rows, said, _ONCE, look=look)


def _hung_up(connection: Connection) -> LinkError:
    seen = f"{connection.peer.name} hung up during the authentication"
    return LinkError(connection.blame(seen), connection.obituary, _ONCE)
