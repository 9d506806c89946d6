"""Reaches the cluster's hosts through one connection to the bastion."""

from __future__ import annotations

import contextlib
import socket
import threading
import time
from typing import TYPE_CHECKING, TypeVar

from rke2_acceptance.queries.findings import Diagnose
from rke2_acceptance.transport.deadline import Deadline
from rke2_acceptance.transport.errors import (
    ChannelRefusedError,
    ConnectFailedError,
    ConnectionLostError,
    ResponseTimeoutError,
    TransportError,
)
from rke2_acceptance.transport.ssh.connector import HostConnector
from rke2_acceptance.transport.ssh.credentials import SshCredentials
from rke2_acceptance.transport.ssh.execution import CommandExecution
from rke2_acceptance.transport.ssh.handshake import establish_connection
from rke2_acceptance.transport.ssh.known_hosts import KnownHosts
from rke2_acceptance.transport.ssh.peer import Peer
from rke2_acceptance.transport.text import do_nothing

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import CommandResult, HostCommand
    from rke2_acceptance.transport.ssh.channel import Channel
    from rke2_acceptance.transport.ssh.connection import SshConnection

T = TypeVar("T")

# sshd's MaxSessions is 10 per connection.
_MAX_SESSIONS = 8


class BastionTransport:
    """Every host of a cluster, reached through one SSH connection to its bastion.

    `prompt_passphrase` shows a prompt and returns the key file's passphrase; it is None without a
    terminal. `register_secret` is called with secrets that must be redacted wherever they appear.

    Only the known_hosts file and the key that the inventory names are read; `~/.ssh/config` is not.
    The class is thread-safe.

    Attributes:
        connections: The number of TCP connections made to the bastion so far.
        interruptions: The number of times that running commands were interrupted.
        show_progress: Called with a description of each wait. Replace it to display them.
    """

    def __init__(
        self,
        cluster: Cluster,
        *,
        prompt_passphrase: Callable[[str], str] | None = None,
        register_secret: Callable[[str], object] = do_nothing,
    ) -> None:
        bastion, limits = cluster.bastion, cluster.limits
        self.cluster = cluster
        self.connections = self.interruptions = 0
        self.show_progress: Callable[[str], object] = do_nothing
        self._credentials = SshCredentials(
            bastion.key, prompt_passphrase, register_secret, limits.connect
        )
        self._known_hosts: KnownHosts | None = None
        self._slots = threading.Semaphore(limits.parallel_commands)
        self._lock = threading.Lock()
        bastion_peer = Peer(bastion.name, bastion.address, bastion.port, bastion.user)
        self._bastion = HostConnector(
            bastion_peer, self._connect, self._report_progress, limits.reconnect_backoff
        )
        self._hosts = {bastion.name: HostRunner(self, self._bastion)}
        peers = [Peer(node.name, str(node.address), 22, bastion.user) for node in cluster.nodes]
        if gateway := cluster.gateway:
            peers.append(Peer(gateway.name, str(gateway.address), 22, bastion.user))
        peers += [Peer(host.name, host.address, host.port, host.user) for host in cluster.proxmox]
        for peer in peers:
            self._hosts[peer.name] = HostRunner(
                self, HostConnector(peer, self._connect, do_nothing), self._bastion
            )
        self.host_names = list(self._hosts)

    def get_host(self, name: str) -> HostRunner:
        """Return the runner for the host with that inventory name, or raise `KeyError`."""
        return self._hosts[name]

    def load_credentials(self) -> None:
        """Load the SSH keys now. This is the only step that may prompt the operator.

        Call it in the main thread, where Ctrl-C works at a prompt. A failure is not raised here,
        because every command reports it.
        """
        with contextlib.suppress(TransportError):
            self._credentials.get_identities()

    def open_tunnel(self, address: str, port: int, timeout: float) -> Channel:
        """Open a TCP stream from the bastion to the address, or raise `ChannelRefusedError`."""
        return self._open_stream(address, port, Deadline(timeout))

    def round_trip(self, timeout: float) -> None:
        """Exchange one SSH keepalive with the bastion, which is cheap and is not logged there."""
        deadline = Deadline(timeout)
        self._call_with_reconnect(deadline, lambda connection: connection.round_trip(deadline))

    def allow_reconnect(self, host_names: set[str] | None = None) -> None:
        """Allow new connection attempts to these hosts, or to all. The backoff still applies."""
        for name, host in self._hosts.items():
            if host_names is None or name in host_names or host.connector is self._bastion:
                host.connector.allow_reconnect()

    def interrupt(self) -> None:
        """End the running commands and cancel the queued ones, but keep the connections."""
        self.interruptions += 1
        for host in self._hosts.values():
            if connection := host.connector.current_connection:
                connection.close_sessions()

    def close(self) -> None:
        """Close every connection."""
        for host in reversed(self._hosts.values()):
            host.connector.close()

    @contextlib.contextmanager
    def acquire_command_slot(
        self, sessions: threading.Semaphore, deadline: Deadline, interruptions: int
    ) -> Iterator[None]:
        """Hold one of the slots for concurrent commands, extending the deadline by the wait."""
        queued_at = time.monotonic()
        with sessions, self._slots:
            if self.interruptions != interruptions:
                raise TransportError("not sent: the run was interrupted")
            deadline.extend(time.monotonic() - queued_at)
            yield

    def _report_progress(self, text: str) -> None:
        """Pass a message to the current progress callback."""
        self.show_progress(text)

    def _open_stream(self, address: str, port: int, deadline: Deadline) -> Channel:
        """Open a TCP stream through the bastion, reconnecting to the bastion if needed."""
        return self._call_with_reconnect(
            deadline, lambda connection: connection.open_stream(address, port, deadline)
        )

    def _call_with_reconnect(
        self, deadline: Deadline, operation: Callable[[SshConnection], T]
    ) -> T:
        """Call `operation` with the bastion's connection, and retry once if that was lost."""
        connection = self._bastion.get_connection(deadline)
        with contextlib.suppress(ConnectionLostError):
            return operation(connection)
        return operation(self._bastion.get_connection(deadline))

    def _connect(self, peer: Peer) -> SshConnection:
        """Open a verified and authenticated SSH connection to the bastion or a host behind it."""
        deadline = Deadline(self.cluster.limits.connect)
        with self._lock:
            known_hosts = self._known_hosts = self._known_hosts or KnownHosts(
                self.cluster.bastion.known_hosts
            )
        identities = self._credentials.get_identities()
        stream = (self._open_socket if peer is self._bastion.peer else self._open_tunnel_to_peer)(
            peer, deadline
        )
        return establish_connection(
            stream, peer, known_hosts=known_hosts, identities=identities, deadline=deadline
        )

    def _open_socket(self, peer: Peer, deadline: Deadline) -> socket.socket:
        """Open a direct TCP connection to an SSH server, and explain any failure."""
        try:
            stream = socket.create_connection((peer.address, peer.port), deadline.timeout)
        except socket.gaierror as error:
            observed = f"the name {peer.address} does not resolve ({error.strerror})"
            raise TransportError(
                observed, hint=Diagnose("check bastion.address in the inventory")
            ) from None
        except TimeoutError:
            raise ConnectFailedError(
                peer.build_connect_finding(f"timed out after {deadline.timeout:g} s")
            ) from None
        except OSError as error:
            raise ConnectFailedError(peer.build_connect_finding(str(error.strerror))) from None
        finally:
            self.connections += 1
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return stream

    def _open_tunnel_to_peer(self, peer: Peer, deadline: Deadline) -> Channel:
        """Open a tunnel through the bastion to a host's SSH port, and explain any failure."""
        try:
            return self._open_stream(peer.address, peer.port, deadline)
        except ChannelRefusedError as refusal:
            raise ConnectFailedError(peer.build_connect_finding(str(refusal))) from None
        except ResponseTimeoutError as error:
            if error.finding.cause:
                raise
            raise ResponseTimeoutError(
                peer.build_connect_finding(f"timed out after {deadline.timeout:g} s")
            ) from None


class HostRunner:
    """Runs commands on one host."""

    def __init__(
        self, bastion: BastionTransport, connector: HostConnector, via: HostConnector | None = None
    ) -> None:
        self.connector, self._via, self._bastion = connector, via, bastion
        self._sessions = threading.Semaphore(_MAX_SESSIONS)

    def run(
        self,
        request: HostCommand,
        interruptions: int | None = None,
        on_stdout: Callable[[bytes], None] = do_nothing,
    ) -> CommandResult:
        """Run the command and return its result, or raise `TransportError`.

        `interruptions` is the bastion's count at the time the command was queued; if it has
        changed, the command is not sent. `on_stdout` is called with stdout as it arrives.

        A command that may have started is never sent again. If the connection turns out to be dead
        when the session is opened, the command cannot have started, so it is sent on a new
        connection.
        """
        deadline = Deadline(request.limit)
        if interruptions is None:
            interruptions = self._bastion.interruptions
        for is_last_attempt in (False, True):
            connection = self._get_connection(deadline)
            with self._bastion.acquire_command_slot(self._sessions, deadline, interruptions):
                try:
                    session = connection.open_session(deadline)
                except ConnectionLostError:
                    if is_last_attempt:
                        raise
                    continue
                max_bytes = self._bastion.cluster.limits.read_cap_bytes
                return CommandExecution(session, request, deadline, max_bytes, on_stdout).run()
        raise AssertionError

    def open_transfer_session(self, deadline: Deadline) -> Channel:
        """Open a session for a long transfer without taking a command slot.

        sshd's session limit leaves room for it.
        """
        with contextlib.suppress(ConnectionLostError):
            return self._get_connection(deadline).open_session(deadline)
        return self._get_connection(deadline).open_session(deadline)

    def _get_connection(self, deadline: Deadline) -> SshConnection:
        """Return the SSH connection to the host, connecting to its jump host first."""
        if self._via is not None:
            # Connect to the bastion first, so that its backoff is not mistaken for a node timeout.
            self._via.get_connection(deadline)
        return self.connector.get_connection(deadline)
