"""Opens one SSH connection: directly, through a `ProxyCommand`, or through another connection."""

from __future__ import annotations

import socket
import threading
import time
from contextlib import contextmanager
from functools import cache
from typing import TYPE_CHECKING, Final

from rke2_acceptance.queries.finding_codes import FindingCode
from rke2_acceptance.queries.findings import Diagnose, Fix
from rke2_acceptance.transport.deadline import Deadline
from rke2_acceptance.transport.errors import (
    AuthenticationError,
    ChannelRefusedError,
    ConnectFailedError,
    ResponseTimeoutError,
    TransportError,
)
from rke2_acceptance.transport.ssh.handshake import establish_connection
from rke2_acceptance.transport.ssh.known_hosts import KnownHosts

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.transport.ssh.channel import Channel
    from rke2_acceptance.transport.ssh.connection import SshConnection
    from rke2_acceptance.transport.ssh.connector import HostConnector
    from rke2_acceptance.transport.ssh.credentials import SshCredentials
    from rke2_acceptance.transport.ssh.peer import Peer

MAX_REFUSED_LOGINS: Final = 3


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
        peer, deadline = connector.peer, Deadline(self._timeout)
        # For an alias, a missing file is an empty one, as it is to ssh.
        setting = None if peer.alias or not peer.section else peer.describe_setting("known_hosts")
        with self._lock:
            known_hosts = self._read_known_hosts(*peer.known_hosts, required_by=setting)
        identities = self._credentials.get_identities(peer)
        stream = self._open_stream(connector, Deadline(connector.tcp_timeout or self._timeout))
        return establish_connection(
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
            from rke2_acceptance.transport.ssh.proxy import ProxySocket  # noqa: PLC0415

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
        raise ConnectFailedError(peer.build_connect_finding(str(error.strerror))) from None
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
