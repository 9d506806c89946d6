"""The cluster's hosts behind one connection to the bastion."""

from __future__ import annotations

import contextlib
import socket
import threading
import time
from typing import TYPE_CHECKING, TypeVar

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

    `prompt_passphrase` asks for the passphrase of the key file named in its prompt (None where nobody can
    be asked); `register_secret` is told secrets that must be redacted wherever they appear.

    Neither `~/.ssh/config` nor any other file of the operator's is read but the inventory's
    known_hosts and key. Safe for threads.

    Attributes:
        connections: TCP connections made to the bastion so far.
        interruptions: how often the commands at work were ended by `interrupt`.
        show_progress: told what is being waited for; replace it to show it.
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
        door = Peer(bastion.name, bastion.address, bastion.port, bastion.user)
        self._bastion = HostConnector(
            door, self._connect, self._report_progress, limits.reconnect_backoff
        )
        self._hosts = {bastion.name: HostRunner(self, self._bastion)}
        peers = [Peer(each.name, str(each.address), 22, bastion.user) for each in cluster.nodes]
        if gateway := cluster.gateway:
            peers.append(Peer(gateway.name, str(gateway.address), 22, bastion.user))
        peers += [Peer(each.name, each.address, each.port, each.user) for each in cluster.proxmox]
        for peer in peers:
            self._hosts[peer.name] = HostRunner(
                self, HostConnector(peer, self._connect, do_nothing), self._bastion
            )
        self.host_names = list(self._hosts)

    def get_host(self, name: str) -> HostRunner:
        """The host of that inventory name; `KeyError` for any other."""
        return self._hosts[name]

    def load_credentials(self) -> None:
        """Find the keys now: the one place where the operator may be asked something.

        Call it in the main thread, where Ctrl-C at a prompt works. What goes wrong is said again
        by every command.
        """
        with contextlib.suppress(TransportError):
            self._credentials.get_identities()

    def open_tunnel(self, address: str, port: int, timeout: float) -> Channel:
        """A TCP stream from the bastion; `ChannelRefusedError` if it cannot connect there."""
        return self._open_stream(address, port, Deadline(timeout))

    def round_trip(self, timeout: float) -> None:
        """Have the bastion answer something that costs it nothing and leaves no trace there."""
        deadline = Deadline(timeout)
        self._call_with_reconnect(deadline, lambda connection: connection.round_trip(deadline))

    def allow_reconnect(self, host_names: set[str] | None = None) -> None:
        """Let hosts that failed be tried again (these, or all), never sooner than the back-off."""
        for name, host in self._hosts.items():
            if host_names is None or name in host_names or host.connector is self._bastion:
                host.connector.allow_reconnect()

    def interrupt(self) -> None:
        """End the commands that run and drop those that wait; keep the connections."""
        self.interruptions += 1
        for host in self._hosts.values():
            if connection := host.connector.current_connection:
                connection.close_sessions()

    def close(self) -> None:
        """End every connection."""
        for host in reversed(self._hosts.values()):
            host.connector.close()

    @contextlib.contextmanager
    def acquire_command_slot(
        self, sessions: threading.Semaphore, deadline: Deadline, interruptions: int
    ) -> Iterator[None]:
        """Hold one of the places for commands on the wire; waiting for it costs no budget."""
        queued = time.monotonic()
        with sessions, self._slots:
            if self.interruptions != interruptions:
                raise TransportError("not asked: the run was interrupted")
            deadline.extend(time.monotonic() - queued)
            yield

    def _report_progress(self, text: str) -> None:
        self.show_progress(text)

    def _open_stream(self, address: str, port: int, deadline: Deadline) -> Channel:
        return self._call_with_reconnect(
            deadline, lambda way: way.open_stream(address, port, deadline)
        )

    def _call_with_reconnect(
        self, deadline: Deadline, operation: Callable[[SshConnection], T]
    ) -> T:
        """What the bastion's connection gives; of a new one, if it turns out to be lost."""
        connection = self._bastion.get_connection(deadline)
        with contextlib.suppress(ConnectionLostError):
            return operation(connection)
        return operation(self._bastion.get_connection(deadline))

    def _connect(self, peer: Peer) -> SshConnection:
        deadline = Deadline(self.cluster.limits.connect)
        with self._lock:
            known = self._known_hosts = self._known_hosts or KnownHosts(
                self.cluster.bastion.known_hosts
            )
        identities = self._credentials.get_identities()
        stream = (self._open_socket if peer is self._bastion.peer else self._open_tunnel_to_peer)(
            peer, deadline
        )
        return establish_connection(
            stream, peer, known_hosts=known, identities=identities, deadline=deadline
        )

    def _open_socket(self, peer: Peer, deadline: Deadline) -> socket.socket:
        try:
            stream = socket.create_connection((peer.address, peer.port), deadline.timeout)
        except socket.gaierror as error:
            seen = f"the name {peer.address} does not resolve ({error.strerror})"
            raise TransportError(seen, hint="check bastion.address in the inventory") from None
        except TimeoutError:
            raise ConnectFailedError(
                peer.build_connect_finding(f"waited {deadline.timeout:g} s")
            ) from None
        except OSError as error:
            raise ConnectFailedError(peer.build_connect_finding(str(error.strerror))) from None
        finally:
            self.connections += 1
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return stream

    def _open_tunnel_to_peer(self, peer: Peer, deadline: Deadline) -> Channel:
        try:
            return self._open_stream(peer.address, peer.port, deadline)
        except ChannelRefusedError as refusal:
            raise ConnectFailedError(peer.build_connect_finding(str(refusal))) from None
        except ResponseTimeoutError as error:
            if error.finding.cause:
                raise
            raise ResponseTimeoutError(
                peer.build_connect_finding(f"waited {deadline.timeout:g} s")
            ) from None


class HostRunner:
    """One host: runs commands on its connection."""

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
        """Send the command and collect its answer within its limit; else `TransportError`.

        `interruptions` is the bastion's count when the command was thought of: if it was
        interrupted since, nothing is sent. `on_stdout` is told its stdout as it comes.

        A command that may have started is never sent again; one that certainly was not, because
        the connection turned out to be dead when its session was opened, is sent on a new one.
        """
        deadline = Deadline(request.limit)
        if interruptions is None:
            interruptions = self._bastion.interruptions
        for last in (False, True):
            connection = self._get_connection(deadline)
            with self._bastion.acquire_command_slot(self._sessions, deadline, interruptions):
                try:
                    session = connection.open_session(deadline)
                except ConnectionLostError:
                    if last:
                        raise
                    continue
                cap = self._bastion.cluster.limits.read_cap_bytes
                return CommandExecution(session, request, deadline, cap, on_stdout).run()
        raise AssertionError

    def open_transfer_session(self, deadline: Deadline) -> Channel:
        """A session for one long transfer, beside the commands': sshd's limit leaves room."""
        with contextlib.suppress(ConnectionLostError):
            return self._get_connection(deadline).open_session(deadline)
        return self._get_connection(deadline).open_session(deadline)

    def _get_connection(self, deadline: Deadline) -> SshConnection:
        if self._via is not None:
            # Asked first, so that its back-off is not taken for the node's silence.
            self._via.get_connection(deadline)
        return self.connector.get_connection(deadline)
