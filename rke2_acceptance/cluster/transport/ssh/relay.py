"""Carries TCP streams over an ordinary command, for hosts that forbid TCP forwarding.

The command only copies bytes. TLS still ends on the workstation, so the host sees neither
credentials nor requests, and WebSockets work unchanged. It needs bash and cat, but not sudo.

A stream occupies one of sshd's ten sessions per connection for as long as it is open. Streams
therefore have SSH connections of their own, where they cannot keep commands waiting.
"""

import contextlib
import re
import shlex
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, NoReturn

from rke2_acceptance.cluster.inventory.limits import format_timeout
from rke2_acceptance.cluster.queries.deadline import Deadline
from rke2_acceptance.cluster.queries.findings import Fix
from rke2_acceptance.cluster.queries.preamble import (
    RELAY_COMMAND,
    RELAY_CONNECTED_MARKER,
    RELAY_LOCAL_ADDRESS_STATUS,
    RELAY_STARTED_MARKER,
)
from rke2_acceptance.cluster.transport.errors import (
    AuthenticationError,
    ChannelRefusedError,
    ConnectionLostError,
    ForwardingRefusedError,
    ResponseTimeoutError,
    TransportError,
    build_error_finding,
    to_printable_line,
)
lazy from rke2_acceptance.cluster.transport.ssh.channel import Channel
lazy from rke2_acceptance.cluster.transport.ssh.connection import SshConnection
lazy from rke2_acceptance.cluster.transport.ssh.connector import HostConnector

_STREAMS_PER_CONNECTION: Final = 9
_MAX_CONNECTIONS_PER_HOST: Final = 8
_MAX_MESSAGE_BYTES: Final = 64 * 1024
# bash prints the reason first, as `NAME: connect: REASON` or `NAME: line 1: HOST: REASON`.
_CONNECT_ERROR: Final = re.compile(rb"(?m)^rke2-acceptance: .*: (.+)\n.*/dev/tcp/")


class LocalAddressError(Exception):
    """The host itself has the address that was to be reached over the network."""


@dataclass
class _RelayConnection:
    """An SSH connection with its streams, and the number of streams that are being opened."""

    ssh: SshConnection
    streams: list[Channel] = field(default_factory=list)
    opening: int = 0


class HostRelay:
    """Opens relayed streams from one host. The class is thread-safe.

    After a failed login, no other is attempted for `backoff` seconds.
    """

    def __init__(
        self,
        connector: HostConnector,
        dial: Callable[[HostConnector], SshConnection],
        backoff: float,
    ) -> None:
        self._connector = connector
        self._dial = dial
        self._backoff = backoff
        self._lock = threading.Lock()
        self._login_lock = threading.Lock()
        self._connections: list[_RelayConnection] = []
        self._login_failure: TransportError | None = None
        self._next_login = Deadline(0)

    def open_stream(
        self, address: str, port: int, deadline: Deadline, *, must_be_remote: bool
    ) -> Channel:
        """Open a TCP stream from the host to the address.

        Raises:
            ChannelRefusedError: The host cannot connect to the address.
            LocalAddressError: `must_be_remote` is set, and the address is the host's own.
            TransportError: There was no response, or the host cannot run the relay.
        """
        try:
            session = self._open_session(deadline)
        except ConnectionLostError:
            session = self._open_session(deadline)
        try:
            mode = "remote" if must_be_remote else "any"
            session.execute(RELAY_COMMAND + shlex.join([address, str(port), mode]))
            _wait_until_connected(session, f"the connection to {address} port {port}", deadline)
        except BaseException:
            session.close()
            raise
        return session

    def retire_streams(self) -> None:
        """Let the open streams finish their requests, but not carry any new ones."""
        with self._lock:
            for connection in self._connections:
                for stream in connection.streams:
                    stream.is_retired = True

    def close(self) -> None:
        """Close every connection."""
        for connection in self._connections:
            connection.ssh.close()

    def _open_session(self, deadline: Deadline) -> Channel:
        """Open a session on a connection that has room, logging in again if none has."""
        with deadline.paused(), self._login_lock:
            connection = self._reserve_session() or self._add_connection()
        try:
            session = connection.ssh.open_session(deadline)
            with self._lock:
                connection.streams.append(session)
            return session
        finally:
            with self._lock:
                connection.opening -= 1

    def _reserve_session(self) -> _RelayConnection | None:
        """Reserve a session on an existing connection, and return that connection."""
        with self._lock:
            self._connections = [item for item in self._connections if item.ssh.is_active()]
            for connection in self._connections:
                connection.streams = [stream for stream in connection.streams if not stream.closed]
                if len(connection.streams) + connection.opening < _STREAMS_PER_CONNECTION:
                    connection.opening += 1
                    return connection
        return None

    def _add_connection(self) -> _RelayConnection:
        """Log in to the host once more, and reserve a session on the new connection."""
        name = self._connector.peer.name
        failure = self._login_failure
        if failure and (isinstance(failure, AuthenticationError) or not self._next_login.expired):
            raise failure.copy()
        if len(self._connections) >= _MAX_CONNECTIONS_PER_HOST:
            raise TransportError(f"not sent: too many requests are already waiting on {name}")
        try:
            connection = _RelayConnection(self._dial(self._connector), opening=1)
        except TransportError as error:
            finding = build_error_finding(error, name, f"no SSH login on {name}")
            self._login_failure = type(error)(finding)
            self._next_login = Deadline(self._backoff)
            raise self._login_failure.copy() from None
        with self._lock:
            self._connections.append(connection)
        return connection


def _wait_until_connected(session: Channel, description: str, deadline: Deadline) -> None:
    """Consume the relay's stdout up to the start of the stream, or raise why it has none."""
    output = bytearray()
    with contextlib.suppress(TimeoutError):
        while not deadline.expired:
            session.settimeout(deadline.remaining)
            # Reading single bytes leaves the stream's own data in the channel.
            byte = session.recv(1)
            if not byte:
                _raise_relay_failure(session, description, deadline)
            output += byte
            if output.endswith(RELAY_CONNECTED_MARKER):
                return
    connection = session.connection
    timeout = format_timeout(deadline.timeout)
    observed = f"{connection.peer.name} did not open {description} within {timeout}"
    if RELAY_STARTED_MARKER in output and not connection.is_unresponsive:
        raise ResponseTimeoutError(observed)
    raise ResponseTimeoutError(connection.build_unreachable_finding(observed))


def _raise_relay_failure(session: Channel, description: str, deadline: Deadline) -> NoReturn:
    """Raise the reason why a relay has ended before it was connected."""
    stderr = session.makefile_stderr("rb").read(_MAX_MESSAGE_BYTES)
    session.status_event.wait(deadline.remaining)
    if session.is_connection_lost and not session.denied:
        raise session.connection.build_lost_error()
    if session.exit_status == RELAY_LOCAL_ADDRESS_STATUS:
        raise LocalAddressError
    if session.exit_status == 1 and (reason := _CONNECT_ERROR.search(stderr)):
        raise ChannelRefusedError(to_printable_line(reason[1]))
    name = session.connection.peer.name
    cause = f"{name} does not allow TCP forwarding"
    raise ForwardingRefusedError(
        f"{name} refused {description}",
        f"{cause}, and could not relay the connection with bash either",
        to_printable_line(stderr),
        hint=Fix(f"on {name}, let the login run bash, or set AllowTcpForwarding in sshd_config"),
        cause=cause,
    )
