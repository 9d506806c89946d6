"""From a byte stream to a verified and authenticated connection, in one attempt."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING

import paramiko

from rke2_acceptance.inventory.seconds import format_timeout
from rke2_acceptance.transport.errors import AuthenticationError, ConnectFailedError, TransportError
from rke2_acceptance.transport.ssh.connection import SshConnection
from rke2_acceptance.transport.ssh.keepalive import SEND_ERRORS
from rke2_acceptance.transport.ssh.known_hosts import verify_host_key
from rke2_acceptance.transport.text import to_printable_line

if TYPE_CHECKING:
    import socket
    from collections.abc import Sequence

    from rke2_acceptance.transport.deadline import Deadline
    from rke2_acceptance.transport.ssh.channel import Channel
    from rke2_acceptance.transport.ssh.credentials import Identity
    from rke2_acceptance.transport.ssh.known_hosts import KnownHosts
    from rke2_acceptance.transport.ssh.peer import Peer

_NO_RETRY_MESSAGE = "not tried again: that could lock the account"


def establish_connection(
    stream: socket.socket | Channel,
    peer: Peer,
    *,
    known_hosts: KnownHosts,
    identities: Sequence[Identity],
    deadline: Deadline,
) -> SshConnection:
    """Exchange keys, verify the host, log in. The stream is closed if any of it fails.

    Raises:
        ConnectFailedError: the server hung up or was silent before the key exchange ended.
        AuthenticationError: the host key or our key was refused.
        TransportError: anything else, the silence after our key was offered included.
    """
    connection = SshConnection(stream, peer, keepalive_timeout=deadline.timeout)
    try:
        _exchange_keys(connection, known_hosts, deadline)
        verify_host_key(known_hosts, peer, connection.get_remote_server_key())
        _authenticate(connection, identities, deadline)
    except BaseException:
        connection.close()
        stream.close()
        raise
    connection.start_keepalive()
    return connection


def _exchange_keys(connection: SshConnection, known_hosts: KnownHosts, deadline: Deadline) -> None:
    peer = connection.peer
    options = connection.get_security_options()
    # Known types first: else a host's second key would look like a changed one.
    types = {key.key_type for key in known_hosts.find_trusted_keys(peer.known_hosts_name)}
    types |= {"rsa-sha2-512", "rsa-sha2-256"} if "ssh-rsa" in types else set()
    options.key_types = sorted(options.key_types, key=lambda each: each not in types)
    # With any other cipher paramiko compares each packet's MAC byte by byte, in Python.
    options.ciphers = sorted(options.ciphers, key=lambda cipher: "-gcm@" not in cipher)
    connection.certificates_first = bool(known_hosts.find_authorities(peer.known_hosts_name))
    # Both clocks are ours; paramiko's own are only kept from running out first.
    connection.banner_timeout = connection.handshake_timeout = deadline.timeout * 2
    done = threading.Event()
    connection.start_client(event=done)
    finished = done.wait(deadline.remaining)
    if finished and connection.is_active() and connection.initial_kex_done:
        return
    error = connection.saved_exception
    if isinstance(error, paramiko.ssh_exception.IncompatiblePeer):
        raise TransportError(
            f"{peer.name} shares no SSH algorithm with us", to_printable_line(str(error))
        )
    stage = "its SSH banner" if not connection.remote_version else "the SSH key exchange"
    if finished:
        how, why = "hung up", f"before {stage} was complete: {connection.close_reason}"
    else:
        how, why = f"waited {deadline.timeout:g} s", f"it did not finish {stage}"
    guess = "a rate limit, MaxStartups, or an sshd that hangs or restarts"
    raise ConnectFailedError(
        connection.build_unreachable_finding(peer.build_connect_finding(how, why, guess))
    )


def _authenticate(
    connection: SshConnection, identities: Sequence[Identity], deadline: Deadline
) -> None:
    peer, rows = connection.peer, []
    for identity in identities:
        rows.append(f"offered {identity}")
        answered = threading.Event()
        try:
            connection.offer_key(identity.key, answered)
        except SEND_ERRORS:
            raise _build_disconnect_error(connection) from None
        if not answered.wait(deadline.remaining):
            timeout = format_timeout(deadline.timeout)
            seen = f"{peer.name} did not answer the authentication within {timeout}"
            raise TransportError(seen, _NO_RETRY_MESSAGE)
        if connection.is_authenticated():
            return
        refusal = connection.saved_exception
        ways = to_printable_line(", ".join(getattr(refusal, "allowed_types", ())))
        if isinstance(refusal, paramiko.ssh_exception.PartialAuthentication):
            seen = f"{peer.name} also demands {ways}: a second factor is not supported"
            raise AuthenticationError(seen, *rows)
        if isinstance(refusal, paramiko.BadAuthenticationType):
            raise AuthenticationError(
                f"{peer.name} does not allow keys for {peer.user}, only {ways}"
            )
        if not connection.is_active():
            break
    if not connection.is_active() and not connection.disconnect_message:
        raise _build_disconnect_error(connection)
    look = f"compare user and key in the inventory with authorized_keys on {peer.name}"
    if untried := len(identities) - len(rows):
        look = f"it hung up before {untried} more keys: name the right one's .pub as bastion.key"
    said = connection.disconnect_message and f"it says: {connection.disconnect_message}"
    raise AuthenticationError(
        f"{peer} refuses to log {peer.user} in", *rows, said, _NO_RETRY_MESSAGE, hint=look
    )


def _build_disconnect_error(connection: SshConnection) -> TransportError:
    seen = f"{connection.peer.name} hung up during the authentication"
    return TransportError(
        connection.build_unreachable_finding(seen), connection.close_reason, _NO_RETRY_MESSAGE
    )
