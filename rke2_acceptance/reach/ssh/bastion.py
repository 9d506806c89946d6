"""The cluster's hosts behind one connection to the bastion."""

from __future__ import annotations

import contextlib
import socket
import threading
import time
from typing import TYPE_CHECKING, TypeVar

from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.reach.deadline import Deadline
from rke2_acceptance.reach.errors import (
    ChannelRefusedError,
    LinkError,
    LinkLostError,
    NotConnectedError,
    SilentError,
)
from rke2_acceptance.reach.ssh import execution
from rke2_acceptance.reach.ssh.credentials import Credentials
from rke2_acceptance.reach.ssh.handshake import establish
from rke2_acceptance.reach.ssh.known_hosts import KnownHosts
from rke2_acceptance.reach.ssh.link import Link
from rke2_acceptance.reach.ssh.peer import Peer

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rke2_acceptance.asking.requests import HostCommand, Output
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.reach.ssh.channel import Channel
    from rke2_acceptance.reach.ssh.connection import Connection

T = TypeVar("T")

_SSH = 22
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
        commands: commands sent so far.
        interruptions: how often the commands at work were ended by `interrupt`.
        say: told what is being waited for; replace it to show it.
    """

    def __init__(
        self,
        cluster: Cluster,
        *,
        passphrase: Callable[[str], str] | None = None,
        learn: Callable[[str], None] | None = None,
    ) -> None:
        self.cluster = cluster
        self.connections = 0
        self.commands = 0
        self.interruptions = 0
        self.say: Callable[[str], None] = lambda _text: None
        self._limits = cluster.limits
        self._credentials = Credentials(
            cluster.bastion.key,
            passphrase=passphrase,
            learn=learn,
            limit=cluster.limits.connect,
        )
        self._known: KnownHosts | None = None
        self._slots = threading.Semaphore(cluster.limits.parallel_commands)
        self._lock = threading.Lock()
        bastion = cluster.bastion
        self._bastion = Link(
            Peer(bastion.name, bastion.address, bastion.port, bastion.user),
            self._dial_bastion,
            backoff=cluster.limits.reconnect_backoff,
            insist=True,
            say=self._tell,
        )
        self._hosts = {bastion.name: HostLink(self, self._bastion)}
        for host in (*cluster.nodes, *((cluster.gateway,) if cluster.gateway else ())):
            peer = Peer(host.name, str(host.address), _SSH, bastion.user)
            self._hosts[host.name] = HostLink(self, self._node_link(peer), via=self._bastion)
        for node in cluster.proxmox:
            peer = Peer(node.name, node.address, node.port, node.user)
            self._hosts[node.name] = HostLink(self, self._node_link(peer), via=self._bastion)

    @property
    def names(self) -> list[str]:
        """The hosts that can be asked."""
        return list(self._hosts)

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
        """A TCP stream from the bastion to `address`.

        Raises:
            ChannelRefusedError: the bastion cannot connect there (refused, no route, timed out).
            LinkError: the bastion cannot be asked, or forbids it.
        """
        return self._stream(address, port, Deadline(limit))

    def round_trip(self, limit: float) -> None:
        """Have the bastion answer something that costs it nothing and leaves no trace there.

        Raises:
            SilentError: nothing came back in time. LinkError: there is no connection.
        """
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
            host.end_commands()

    def close(self) -> None:
        """End every connection."""
        for host in reversed(self._hosts.values()):
            host.link.close()

    @contextlib.contextmanager
    def turn(
        self, sessions: threading.Semaphore, deadline: Deadline, interruptions: int
    ) -> Iterator[None]:
        """Hold one of the places for commands on the wire; waiting for it costs no budget.

        Raises:
            LinkError: the run was interrupted since `interruptions` was counted.
        """
        queued = time.monotonic()
        with sessions, self._slots:
            if self.interruptions != interruptions:
                raise LinkError("not asked: the run was interrupted")
            deadline.postpone(time.monotonic() - queued)
            with self._lock:
                self.commands += 1
            yield

    def known_hosts(self) -> KnownHosts:
        """The inventory's known_hosts, read once; `RejectedError` if it cannot be."""
        with self._lock:
            if self._known is None:
                self._known = KnownHosts.read(self.cluster.bastion.known_hosts)
            return self._known

    def _tell(self, text: str) -> None:
        self.say(text)

    def _stream(self, address: str, port: int, deadline: Deadline) -> Channel:
        return self._asked(
            deadline, lambda connection: connection.open_stream(address, port, deadline)
        )

    def _asked(self, deadline: Deadline, ask: Callable[[Connection], T]) -> T:
        """What the bastion's connection gives; of a new one, if it turns out to be lost."""
        connection = self._bastion.connection(deadline)
        with contextlib.suppress(LinkLostError):
            return ask(connection)
        return ask(self._bastion.connection(deadline))

    def _dial_bastion(self) -> Connection:
        deadline = Deadline(self._limits.connect)
        known, identities = self.known_hosts(), self._credentials.identities()
        peer = self._bastion.peer
        try:
            stream = socket.create_connection((peer.address, peer.port), deadline.limit)
        except socket.gaierror as error:
            raise LinkError(f"the name of {peer} does not resolve ({error.strerror})") from None
        except TimeoutError:
            raise NotConnectedError(peer.unreachable(f"waited {deadline.limit:g} s")) from None
        except OSError as error:
            raise NotConnectedError(peer.unreachable(str(error.strerror))) from None
        finally:
            self.connections += 1
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return establish(stream, peer, known=known, identities=identities, deadline=deadline)

    def _node_link(self, peer: Peer) -> Link:
        def dial() -> Connection:
            deadline = Deadline(self._limits.connect)
            known, identities = self.known_hosts(), self._credentials.identities()
            try:
                stream = self._stream(peer.address, peer.port, deadline)
            except ChannelRefusedError as refusal:
                raise NotConnectedError(peer.unreachable(str(refusal))) from None
            except SilentError as error:
                if Finding(str(error)).cause:
                    raise
                raise SilentError(peer.unreachable(f"waited {deadline.limit:g} s")) from None
            return establish(stream, peer, known=known, identities=identities, deadline=deadline)

        return Link(peer, dial, backoff=0.0, insist=False, say=self._tell)


class HostLink:
    """One host: runs commands on its connection."""

    def __init__(self, bastion: BastionLink, link: Link, via: Link | None = None) -> None:
        self.link = link
        self._via = via
        self._bastion = bastion
        self._sessions = threading.Semaphore(_MOST_SESSIONS)

    def run(
        self,
        request: HostCommand,
        interruptions: int | None = None,
        watch: Callable[[bytes], None] = execution.unwatched,
    ) -> Output:
        """Send the command and collect its answer, both streams, within its limit.

        `interruptions` is the bastion's count when the command was thought of: if it was
        interrupted since, nothing is sent. `watch` is told its stdout as it comes.

        A command that may have started is never sent again; one that certainly was not, because
        the connection turned out to be dead when its session was opened, is sent on a new one.

        Raises:
            LinkError: no answer that can be judged.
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
                return execution.run(session, request, deadline, cap, watch=watch)
        raise AssertionError

    def beside(self, deadline: Deadline) -> Channel:
        """A session that takes none of the places for commands: for one long transfer.

        sshd's own limit leaves room for it.

        Raises:
            LinkError: none could be opened.
        """
        with contextlib.suppress(LinkLostError):
            return self._connection(deadline).open_session(deadline)
        return self._connection(deadline).open_session(deadline)

    def _connection(self, deadline: Deadline) -> Connection:
        if self._via is not None:
            # Asked first, so that its back-off is not taken for the node's silence.
            self._via.connection(deadline)
        return self.link.connection(deadline)

    def end_commands(self) -> None:
        """Close the sessions that run commands."""
        connection = self.link.live
        if connection is not None:
            connection.close_sessions()
