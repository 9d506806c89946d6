"""Opens, verifies and authenticates one SSH connection, directly or through a proxy or a hop."""

import socket
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import cache
from typing import Final

import paramiko

from rke2_acceptance.cluster.inventory.limits import format_timeout
from rke2_acceptance.cluster.queries.deadline import Deadline
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Diagnose, Fix, Hint
from rke2_acceptance.cluster.transport.errors import (
    AuthenticationError,
    ChannelRefusedError,
    ConnectFailedError,
    ResponseTimeoutError,
    TransportError,
    to_printable_line,
)
from rke2_acceptance.cluster.transport.ssh.connection import SEND_ERRORS, SshConnection
from rke2_acceptance.cluster.transport.ssh.known_hosts import KnownHosts, verify_host_key
lazy from rke2_acceptance.cluster.transport.ssh.channel import Channel
lazy from rke2_acceptance.cluster.transport.ssh.connector import HostConnector
lazy from rke2_acceptance.cluster.transport.ssh.credentials import Identity, SshCredentials
lazy from rke2_acceptance.cluster.transport.ssh.peer import Peer
lazy from rke2_acceptance.cluster.transport.ssh.proxy import ProxySocket

_NO_RETRY_MESSAGE = "not retried, because that could lock the account"

MAX_REFUSED_LOGINS: Final = 3


def _establish_connection(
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
            peer.build_connect_finding(reason, detail, possible_causes, has_stream=True)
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
    hint: Hint = Diagnose(f"compare user and key {source} with authorized_keys on {peer.name}")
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


class Dialer:
    """Opens verified and authenticated connections. The class is thread-safe.

    Attributes:
        connections: The number of connections that started on this machine so far.
    """

    def __init__(self, credentials: SshCredentials, timeout: float) -> None:
        self.connections = 0
        self._credentials, self._timeout = credentials, timeout
        self._lock = threading.Lock()
        self._read_known_hosts = cache(KnownHosts)
        self._login_limit = _LoginLimit()

    def dial(self, connector: HostConnector) -> SshConnection:
        """Connect to the connector's host and log in, or raise `TransportError`."""
        peer = connector.peer
        # For an alias, a missing file is an empty one, as it is to ssh.
        setting = None if peer.alias or not peer.section else peer.describe_setting("known_hosts")
        with self._lock:
            known_hosts = self._read_known_hosts(*peer.known_hosts, required_by=setting)
        identities = self._credentials.get_identities(peer)
        # The steps above wait for other logins, which must not count against this host.
        deadline = Deadline(self._timeout)
        stream = self._open_stream(connector, Deadline(connector.tcp_timeout or self._timeout))
        connector.has_stream = True
        return _establish_connection(
            stream,
            peer,
            known_hosts=known_hosts,
            identities=identities,
            deadline=deadline,
            login_turn=self._login_limit.take_turn(peer, deadline) if connector.is_guess else None,
        )

    def _open_stream(self, connector: HostConnector, deadline: Deadline) -> socket.socket | Channel:
        """Open a byte stream to the host's SSH server."""
        if connector.parent:
            return _open_tunnel(connector.parent, connector.peer, deadline)
        with self._lock:
            self.connections += 1
        if command := connector.peer.proxy_command:
            return ProxySocket(command)
        return _open_socket(connector.peer, deadline)


def _open_socket(peer: Peer, deadline: Deadline) -> socket.socket:
    """Open a direct TCP connection to an SSH server, and explain any failure."""
    try:
        stream = socket.create_connection((peer.address, peer.port), deadline.timeout)
    except (socket.gaierror, UnicodeError) as error:
        reason = getattr(error, "strerror", "it is not a valid name")
        raise TransportError(
            f"the name {peer.address} does not resolve ({reason})",
            hint=Diagnose(f"check {peer.describe_setting('address')}"),
            code=FindingCode.SSH_UNREACHABLE,
        ) from None
    except TimeoutError:
        raise ConnectFailedError(
            peer.build_connect_finding(f"timed out after {deadline.timeout:g} s")
        ) from None
    except OSError as error:
        # A host can accept and reset the connection before `connect` returns.
        was_reset = isinstance(error, ConnectionResetError)
        finding = peer.build_connect_finding(str(error.strerror), has_stream=was_reset)
        raise ConnectFailedError(finding) from None
    stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return stream


def _open_tunnel(parent: HostConnector, peer: Peer, deadline: Deadline) -> Channel:
    """Open a tunnel from another host to a host's SSH port, and explain any failure."""
    try:
        return parent.call_with_reconnect(
            deadline, lambda connection: connection.open_stream(peer.address, peer.port, deadline)
        )
    except ChannelRefusedError as refusal:
        raise ConnectFailedError(peer.build_connect_finding(str(refusal))) from None
    except ResponseTimeoutError as error:
        if error.finding.cause:
            raise
        raise ResponseTimeoutError(
            peer.build_connect_finding(f"timed out after {deadline.timeout:g} s")
        ) from None


class _LoginLimit:
    """Stops logging in to discovered nodes after three refusals, which could lock the account.

    Only as many logins run at once as may still be refused. Key exchanges are not limited.
    """

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._running = self._refused = 0

    def _is_decided(self) -> bool:
        """Return whether it is clear that another login may start, or that it may not."""
        return (
            self._running + self._refused < MAX_REFUSED_LOGINS
            or self._refused >= MAX_REFUSED_LOGINS
        )

    @contextmanager
    def take_turn(self, peer: Peer, deadline: Deadline) -> Iterator[None]:
        """Wait until a login may be tried, and count its outcome."""
        queued_at = time.monotonic()
        with self._changed:
            self._changed.wait_for(self._is_decided)
            if self._refused >= MAX_REFUSED_LOGINS:
                cause = f"{MAX_REFUSED_LOGINS} other nodes refused the login"
                raise AuthenticationError(
                    f"no login was tried on {peer.name}, because {cause}",
                    "more attempts could lock the account",
                    hint=Fix("write an inventory with `init`, and give each node its user and key"),
                    cause=cause,
                    code=FindingCode.LOGIN_REFUSED,
                )
            self._running += 1
        deadline.extend(time.monotonic() - queued_at)
        is_accepted = False
        try:
            yield
            is_accepted = True
        finally:
            with self._changed:
                self._running -= 1
                self._refused += not is_accepted
                self._changed.notify_all()
