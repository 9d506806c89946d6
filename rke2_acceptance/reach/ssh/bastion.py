"""The cluster's hosts behind one connection to the bastion."""

from __future__ import annotations

import contextlib
import socket
import threading
import time
from typing import TYPE_CHECKING, TypeVar

from rke2_acceptance.reach.deadline import Deadline
from rke2_acceptance.reach.errors import (
    ChannelRefusedError,
    LinkError,
    LinkLostError,
    NotConnectedError,
    SilentError,
)
from rke2_acceptance.reach.ssh.credentials import Credentials
from rke2_acceptance.reach.ssh.execution import Execution
from rke2_acceptance.reach.ssh.handshake import establish
from rke2_acceptance.reach.ssh.known_hosts import KnownHosts
from rke2_acceptance.reach.ssh.link import Link
from rke2_acceptance.reach.ssh.peer import Peer
from rke2_acceptance.reach.text import ignore

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rke2_acceptance.asking.requests import HostCommand, Output
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.reach.ssh.channel import Channel
    from rke2_acceptance.reach.ssh.connection import Connection

T = TypeVar("T")

# sshd's MaxSessions is 10 per connection.
_MOST_SESSIONS = 8


class BastionLink:
    """Every host of a cluster, reached through one SSH connection to its bastion.

    `passphrase` asks for the passphrase of the key file named in its prompt (None where nobody can
    be asked); `learn` is told secrets that must be redacted wherever they appear.

    Neither `~/.ssh/config` nor any other file of the operator's is read but the inventory's
    known_hosts and key. Safe for threads.

    Attributes:
        connections: TCP connections made to the bastion so far.
        interruptions: how often the commands at work were ended by `interrupt`.
        say: told what is being waited for; replace it to show it.
    """

    def __init__(
        self,
        cluster: Cluster,
        *,
        passphrase: Callable[[str], str] | None = None,
        learn: Callable[[str], object] = ignore,
    ) -> None:
        bastion, limits = cluster.bastion, cluster.limits
        self.cluster = cluster
        self.connections = self.interruptions = 0
        self.say: Callable[[str], object] = ignore
        self._credentials = Credentials(bastion.key, passphrase, learn, limits.connect)
        self._known: KnownHosts | None = None
        self._slots = threading.Semaphore(limits.parallel_commands)
        self._lock = threading.Lock()
        door = Peer(bastion.name, bastion.address, bastion.port, bastion.user)
        self._bastion = Link(door, self._dial, self._tell, limits.reconnect_backoff)
        self._hosts = {bastion.name: HostLink(self, self._bastion)}
        peers = [Peer(each.name, str(each.address), 22, bastion.user) for each in cluster.nodes]
        if gateway := cluster.gateway:
            peers.append(Peer(gateway.name, str(gateway.address), 22, bastion.user))
        peers += [Peer(each.name, each.address, each.port, each.user) for each in cluster.proxmox]
        for peer in peers:
            self._hosts[peer.name] = HostLink(self, Link(peer, self._dial, ignore), self._bastion)
        self.names = list(self._hosts)

    def host(self, name: str) -> HostLink:
        """The host of that inventory name; `KeyError` for any other."""
        return self._hosts[name]

    def prepare(self) -> None:
        """Find the keys now: the one place where the operator may be asked something.

        Call it in the main thread, where Ctrl-C at a prompt works. What goes wrong is said again
        by every command.
        """
        with contextlib.suppress(LinkError):
            self._credentials.identities()

    def channel(self, address: str, port: int, limit: float) -> Channel:
        """A TCP stream from the bastion; `ChannelRefusedError` if it cannot connect there."""
        return self._stream(address, port, Deadline(limit))

    def round_trip(self, limit: float) -> None:
        """Have the bastion answer something that costs it nothing and leaves no trace there."""
        deadline = Deadline(limit)
        self._asked(deadline, lambda connection: connection.round_trip(deadline))

    def renew(self, names: set[str] | None = None) -> None:
        """Let hosts that failed be tried again (these, or all), never sooner than the back-off."""
        for name, host in self._hosts.items():
            if names is None or name in names or host.link is self._bastion:
                host.link.renew()

    def interrupt(self) -> None:
        """End the commands that run and drop those that wait; keep the connections."""
        self.interruptions += 1
        for host in self._hosts.values():
            if connection := host.link.live:
                connection.close_sessions()

    def close(self) -> None:
        """End every connection."""
        for host in reversed(self._hosts.values()):
            host.link.close()

    @contextlib.contextmanager
    def turn(
        self, sessions: threading.Semaphore, deadline: Deadline, interruptions: int
    ) -> Iterator[None]:
        """Hold one of the places for commands on the wire; waiting for it costs no budget."""
        queued = time.monotonic()
        with sessions, self._slots:
            if self.interruptions != interruptions:
                raise LinkError("not asked: the run was interrupted")
            deadline.postpone(time.monotonic() - queued)
            yield

    def _tell(self, text: str) -> None:
        self.say(text)

    def _stream(self, address: str, port: int, deadline: Deadline) -> Channel:
        return self._asked(deadline, lambda way: way.open_stream(address, port, deadline))

    def _asked(self, deadline: Deadline, ask: Callable[[Connection], T]) -> T:
        """What the bastion's connection gives; of a new one, if it turns out to be lost."""
        connection = self._bastion.connection(deadline)
        with contextlib.suppress(LinkLostError):
            return ask(connection)
        return ask(self._bastion.connection(deadline))

    def _dial(self, peer: Peer) -> Connection:
        deadline = Deadline(self.cluster.limits.connect)
        with self._lock:
            known = self._known = self._known or KnownHosts(self.cluster.bastion.known_hosts)
        identities = self._credentials.identities()
        stream = (self._socket if peer is self._bastion.peer else self._tunnel)(peer, deadline)
        return establish(stream, peer, known=known, identities=identities, deadline=deadline)

    def _socket(self, peer: Peer, deadline: Deadline) -> socket.socket:
        try:
            stream = socket.create_connection((peer.address, peer.port), deadline.limit)
        except socket.gaierror as error:
            seen = f"the name {peer.address} does not resolve ({error.strerror})"
            raise LinkError(seen, look="check bastion.address in the inventory") from None
        except TimeoutError:
            raise NotConnectedError(peer.unreachable(f"waited {deadline.limit:g} s")) from None
        except OSError as error:
            raise NotConnectedError(peer.unreachable(str(error.strerror))) from None
        finally:
            self.connections += 1
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return stream

    def _tunnel(self, peer: Peer, deadline: Deadline) -> Channel:
        try:
            return self._stream(peer.address, peer.port, deadline)
        except ChannelRefusedError as refusal:
            raise NotConnectedError(peer.unreachable(str(refusal))) from None
        except SilentError as error:
            if error.finding.cause:
                raise
            raise SilentError(peer.unreachable(f"waited {deadline.limit:g} s")) from None


class HostLink:
    """One host: runs commands on its connection."""

    def __init__(self, bastion: BastionLink, link: Link, via: Link | None = None) -> None:
        self.link, self._via, self._bastion = link, via, bastion
        self._sessions = threading.Semaphore(_MOST_SESSIONS)

    def run(
        self,
        request: HostCommand,
        interruptions: int | None = None,
        watch: Callable[[bytes], None] = ignore,
    ) -> Output:
        """Send the command and collect its answer within its limit; else `LinkError`.

        `interruptions` is the bastion's count when the command was thought of: if it was
        interrupted since, nothing is sent. `watch` is told its stdout as it comes.

        A command that may have started is never sent again; one that certainly was not, because
        the connection turned out to be dead when its session was opened, is sent on a new one.
        """
        deadline = Deadline(request.limit)
        if interruptions is None:
            interruptions = self._bastion.interruptions
        for last in (False, True):
            connection = self._connection(deadline)
            with self._bastion.turn(self._sessions, deadline, interruptions):
                try:
                    session = connection.open_session(deadline)
                except LinkLostError:
                    if last:
                        raise
                    continue
                cap = self._bastion.cluster.limits.read_cap_bytes
                return Execution(session, request, deadline, cap, watch).run()
        raise AssertionError

    def beside(self, deadline: Deadline) -> Channel:
        """A session for one long transfer, beside the commands': sshd's limit leaves room."""
        with contextlib.suppress(LinkLostError):
            return self._connection(deadline).open_session(deadline)
        return self._connection(deadline).open_session(deadline)

    def _connection(self, deadline: Deadline) -> Connection:
        if self._via is not None:
            # Asked first, so that its back-off is not taken for the node's silence.
            self._via.connection(deadline)
        return self.link.connection(deadline)
