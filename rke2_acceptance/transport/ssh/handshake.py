"""Turns a byte stream into a verified and authenticated SSH connection, in one attempt."""

from __future__ import annotations

import threading
from contextlib import nullcontext
from typing import TYPE_CHECKING

import paramiko

from rke2_acceptance.inventory.seconds import format_timeout
from rke2_acceptance.queries.finding_codes import FindingCode
from rke2_acceptance.queries.findings import Diagnose, Fix
from rke2_acceptance.transport.errors import AuthenticationError, ConnectFailedError, TransportError
from rke2_acceptance.transport.ssh.connection import SshConnection
from rke2_acceptance.transport.ssh.keepalive import SEND_ERRORS
from rke2_acceptance.transport.ssh.known_hosts import verify_host_key
from rke2_acceptance.transport.text import to_printable_line

if TYPE_CHECKING:
    import socket
    from collections.abc import Sequence
    from contextlib import AbstractContextManager

    from rke2_acceptance.transport.deadline import Deadline
    from rke2_acceptance.transport.ssh.channel import Channel
    from rke2_acceptance.transport.ssh.credentials import Identity
    from rke2_acceptance.transport.ssh.known_hosts import KnownHosts
    from rke2_acceptance.transport.ssh.peer import Peer

_NO_RETRY_MESSAGE = "not retried, because that could lock the account"


def establish_connection(
    stream: socket.socket | Channel,
    peer: Peer,
    *,
    known_hosts: KnownHosts,
    identities: Sequence[Identity],
    deadline: Deadline,
    login_turn: AbstractContextManager[None] | None = None,
) -> SshConnection:
    """Exchange keys, verify the host and log in. Close the stream if any step fails.

    The login itself happens inside `login_turn`, if that is given.

    Raises:
        ConnectFailedError: The server disconnected or timed out before the key exchange ended.
        AuthenticationError: The host key or the user's key was rejected.
        TransportError: Anything else failed, including a timeout during authentication.
    """
    connection = SshConnection(stream, peer, keepalive_timeout=deadline.timeout)
    try:
        _exchange_keys(connection, known_hosts, deadline)
        verify_host_key(known_hosts, peer, connection.get_remote_server_key())
        with login_turn or nullcontext():
            _authenticate(connection, identities, deadline)
    except BaseException:
        connection.close()
        stream.close()
        raise
    connection.start_keepalive()
    return connection


def _exchange_keys(connection: SshConnection, known_hosts: KnownHosts, deadline: Deadline) -> None:
    """Run the SSH key exchange, preferring the host key types that known_hosts lists."""
    peer = connection.peer
    options = connection.get_security_options()
    # Prefer the known types. Otherwise a host's second key would look like a changed key.
    types = {key.key_type for key in known_hosts.find_trusted_keys(peer.known_hosts_name)}
    types |= {"rsa-sha2-512", "rsa-sha2-256"} if "ssh-rsa" in types else set()
    options.key_types = sorted(options.key_types, key=lambda key_type: key_type not in types)
    # With any other cipher paramiko compares each packet's MAC byte by byte, in Python.
    options.ciphers = sorted(options.ciphers, key=lambda cipher: "-gcm@" not in cipher)
    connection.certificates_first = bool(known_hosts.find_authorities(peer.known_hosts_name))
    # The deadline limits both stages, so paramiko's own timeouts must not expire first.
    connection.banner_timeout = connection.handshake_timeout = deadline.timeout * 2
    done = threading.Event()
    connection.start_client(event=done)
    finished = done.wait(deadline.remaining)
    if finished and connection.is_active() and connection.initial_kex_done:
        return
    error = connection.saved_exception
    if isinstance(error, paramiko.ssh_exception.IncompatiblePeer):
        raise TransportError(
            f"{peer.name} has no SSH algorithm in common with this client",
            to_printable_line(str(error)),
        )
    stage = "its SSH banner" if not connection.remote_version else "the SSH key exchange"
    if finished:
        reason, detail = (
            "connection closed",
            f"before {stage} was complete: {connection.close_reason}",
        )
    else:
        reason, detail = f"timed out after {deadline.timeout:g} s", f"it did not finish {stage}"
    possible_causes = (
        "possible causes: a rate limit, MaxStartups, or an sshd that hangs or restarts"
    )
    if peer.proxy_command:
        possible_causes = "" if finished else connection.close_reason
    raise ConnectFailedError(
        connection.build_unreachable_finding(
            peer.build_connect_finding(reason, detail, possible_causes)
        )
    )


def _authenticate(
    connection: SshConnection, identities: Sequence[Identity], deadline: Deadline
) -> None:
    """Offer each identity until one is accepted, and raise if none is."""
    peer, offers = connection.peer, []
    for identity in identities:
        offers.append(f"offered {identity}")
        responded = threading.Event()
        try:
            connection.offer_key(identity.key, responded)
        except SEND_ERRORS:
            raise _build_disconnect_error(connection) from None
        if not responded.wait(deadline.remaining):
            timeout = format_timeout(deadline.timeout)
            observed = f"{peer.name} timed out during authentication after {timeout}"
            raise TransportError(observed, _NO_RETRY_MESSAGE)
        if connection.is_authenticated():
            return
        refusal = connection.saved_exception
        methods = to_printable_line(", ".join(getattr(refusal, "allowed_types", ())))
        if isinstance(refusal, paramiko.ssh_exception.PartialAuthentication):
            observed = f"{peer.name} also requires {methods}: a second factor is not supported"
            raise AuthenticationError(observed, *offers)
        if isinstance(refusal, paramiko.BadAuthenticationType):
            raise AuthenticationError(
                f"{peer.name} does not allow keys for {peer.user}, only {methods}"
            )
        if not connection.is_active():
            break
    if not connection.is_active() and not connection.disconnect_message:
        raise _build_disconnect_error(connection)
    source = f"for {peer.alias} in your SSH configuration" if peer.alias else "in the inventory"
    hint: str = Diagnose(f"compare user and key {source} with authorized_keys on {peer.name}")
    if untried := len(identities) - len(offers):
        setting = peer.describe_setting("key")
        hint = Fix(
            f"it disconnected with {untried} keys untried: set {setting} to the right .pub file"
        )
    server_message = (
        connection.disconnect_message and f"the server said: {connection.disconnect_message}"
    )
    raise AuthenticationError(
        f"{peer} rejected the login as {peer.user}",
        *offers,
        server_message,
        _NO_RETRY_MESSAGE,
        hint=hint,
        code=FindingCode.LOGIN_REFUSED,
    )


def _build_disconnect_error(connection: SshConnection) -> TransportError:
    """Return the error for a server that disconnected during authentication."""
    observed = f"{connection.peer.name} disconnected during authentication"
    return TransportError(
        connection.build_unreachable_finding(observed), connection.close_reason, _NO_RETRY_MESSAGE
    )
