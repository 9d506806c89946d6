"""Reaches the cluster's hosts over SSH, with one connection to each host on the way."""

import contextlib
import re
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Final

from rke2_acceptance.cluster.queries.deadline import Deadline
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.transport import routes
from rke2_acceptance.cluster.transport.errors import (
    ForwardingRefusedError,
    ResponseTimeoutError,
    TransportError,
    do_nothing,
)
from rke2_acceptance.cluster.transport.ssh.credentials import SshCredentials
from rke2_acceptance.cluster.transport.ssh.dialer import Dialer
from rke2_acceptance.cluster.transport.ssh.relay import HostRelay, LocalAddressError
from rke2_acceptance.cluster.transport.ssh.route_table import RouteTable
from rke2_acceptance.cluster.transport.ssh.runner import HostRunner
lazy from rke2_acceptance.cluster.inventory.access import Login
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import CommandResult
lazy from rke2_acceptance.cluster.transport.ssh.channel import Channel
lazy from rke2_acceptance.cluster.transport.ssh.connection import SshConnection
lazy from rke2_acceptance.cluster.transport.ssh.connector import HostConnector
lazy from rke2_acceptance.cluster.transport.ssh.peer import Peer
lazy from rke2_acceptance.cluster.transport.ssh.sudo import SudoPassword

_MAX_ORIGINS: Final = 5
"""The most hosts that are tried as the origin of one tunnel."""
_FAILED_ORIGIN_SECONDS: Final = 60.0
"""For how long a host that could not relay a stream is tried only after the others."""


class BastionTransport:
    """Every host of a cluster, each reached as its login says. The cluster needs no bastion.

    `prompt_passphrase` shows a prompt and returns a key file's passphrase; it is None without a
    terminal. `register_secret` is called with secrets that must be redacted wherever they appear.

    The SSH configuration is read only for hosts that have an alias, and not before the first use.
    The class is thread-safe.

    Attributes:
        interruptions: The number of times that running commands were interrupted.
        show_progress: Called with a description of each wait. Replace it to display them.
        get_cluster_ca: Returns the cluster's CA as PEM, to identify nodes. The client sets it.
        machine_ids: The machine ID that each connection has shown, so that it is read only once.
        tunnel_origin: The host that opens tunnels, which is the admin host unless that is down.
        uses_relays: Whether a host has refused TCP forwarding, so that commands carry the tunnels.
        ssh_config: Resolves aliases.
        sudo_password: The password for hosts whose sudo asks for one, if the operator gave it.
    """

    def __init__(
        self,
        cluster: Cluster,
        *,
        prompt_passphrase: Callable[[str], str] | None = None,
        register_secret: Callable[[str], object] = do_nothing,
        sudo_password: SudoPassword | None = None,
    ) -> None:
        self.sudo_password = sudo_password
        limits = cluster.limits
        self.interruptions = 0
        self.show_progress: Callable[[str], object] = do_nothing
        self.get_cluster_ca: Callable[[], str] = _raise_no_cluster_ca
        self.machine_ids: dict[SshConnection, Future[CommandResult]] = {}
        self._credentials = SshCredentials(prompt_passphrase, register_secret, limits.connect)
        self._dialer = Dialer(self._credentials, limits.connect)
        self._route_table = RouteTable(cluster, self._dialer, self._report_progress)
        self.ssh_config = self._route_table.ssh_config
        self._slots = threading.Semaphore(limits.parallel_commands)
        self._lock = threading.Lock()
        self.uses_relays = False
        self._relays: dict[HostConnector, HostRelay] = {}
        self._reserved_nodes: set[str] = set()
        self._failed_origins: dict[str, Deadline] = {}
        self.extend(cluster)

    def extend(self, cluster: Cluster) -> None:
        """Switch to a fuller description of the cluster, and keep every connection."""
        self.cluster, self.tunnel_origin = cluster, cluster.admin_host
        self._origins = routes.list_tunnel_origins(cluster)
        self._runners: dict[str, HostRunner] | None = None
        self._has_loaded_credentials = False
        usable = {str(node.address) for node in cluster.nodes if not node.unreachable_reason}
        self._blocked_addresses = {
            str(node.address): node.unreachable_reason
            for node in cluster.nodes
            if node.unreachable_reason and str(node.address) not in usable
        }

    @property
    def connections(self) -> int:
        """Return the number of connections that started on this machine so far."""
        return self._dialer.connections

    @property
    def _hosts(self) -> dict[str, HostRunner]:
        """Return the runner of each host, resolving the aliases on first use."""
        with self._lock:
            if self._runners is None:
                found = self._route_table.build_routes(self.cluster)
                self._runners = {name: HostRunner(self, name, found[name]) for name in found}
            return self._runners

    def get_host(self, name: str) -> HostRunner:
        """Return the runner for the host with that inventory name, or raise `KeyError`."""
        return self._hosts[name]

    def get_login(self, name: str) -> Login:
        """Return the login that reached the host, or raise `TransportError` if it has none."""
        return self.get_host(name).route.login

    def get_peer(self, name: str) -> Peer:
        """Return the host's resolved settings, or raise `TransportError` if it has none."""
        return self.get_host(name).connector.peer

    def load_credentials(self) -> None:
        """Resolve the aliases and load the SSH keys. Only this step may prompt the operator.

        Call it in the main thread, where Ctrl-C works at a prompt. A failure is not raised here,
        because every command reports it.
        """
        if self._hosts and not self._has_loaded_credentials:
            for connector in self._list_connectors():
                with contextlib.suppress(TransportError):
                    self._credentials.get_identities(connector.peer)
            if self.sudo_password:
                self.sudo_password.confirm_hosts(self.cluster)
            self._has_loaded_credentials = True

    def open_tunnel(self, address: str, port: int, timeout: float) -> Channel:
        """Open a TCP stream from the tunnels' origin, or raise `ChannelRefusedError`.

        The origin resolves a DNS name.
        """
        if reason := self._blocked_addresses.get(address):
            raise TransportError(reason)
        deadline = Deadline(timeout)

        def forward(connection: SshConnection) -> Channel | None:
            try:
                return connection.open_stream(address, port, deadline)
            except ForwardingRefusedError:
                self.uses_relays = True
                return None

        stream = None if self.uses_relays else self._call_on_origin(deadline, forward)
        if stream is None:
            stream = self._open_relayed_stream(address, port, deadline)
            stream.queued_seconds = deadline.extension
        return stream

    def set_reserved_nodes(self, names: Iterable[str]) -> None:
        """Relay no further requests through these nodes, unless no other host can do it."""
        self._reserved_nodes = set(names)
        for connector, relay in list(self._relays.items()):
            if connector.peer.name in self._reserved_nodes:
                relay.retire_streams()

    def round_trip(self, timeout: float) -> object:
        """Exchange one SSH keepalive with the tunnels' origin, and return the connection it used.

        This is cheap and is not logged.
        """
        deadline = Deadline(timeout)

        def exchange(connection: SshConnection) -> SshConnection:
            connection.round_trip(deadline)
            return connection

        return self._call_on_origin(deadline, exchange)

    def connect_tunnel_origin(self) -> None:
        """Log in to a host that can open tunnels, so that this does not use up a request's time.

        A failure is not raised here, because the next tunnel reports it.
        """
        if self._origins[1:]:
            with contextlib.suppress(TransportError):
                deadline = Deadline(self.cluster.limits.connect * _MAX_ORIGINS)
                self._call_on_origin(deadline, do_nothing)

    def is_cut_off(self, unreachable: set[str]) -> bool:
        """Return whether these hosts are unreachable because the way to the cluster is lost.

        That is so if they are only jump hosts or the bastion. A lost VPN looks like nodes that are
        down, so otherwise it is so if the hosts that this machine contacts directly are down too.
        """
        connectors = self._list_connectors()
        hops = {connector.peer.name for connector in connectors} - self._hosts.keys()
        if bastion := self.cluster.bastion:
            hops.add(bastion.name)
        if unreachable <= hops:
            return True
        direct = [connector for connector in connectors if connector.parent is None]
        direct.sort(key=lambda connector: connector.current_connection is None)
        deadline = Deadline(self.cluster.limits.connect)
        with ThreadPoolExecutor() as pool:
            return all(pool.map(lambda hop: hop.is_unreachable(deadline), direct[:_MAX_ORIGINS]))

    def list_ssh_addresses(self) -> set[str]:
        """Return the address of every host and jump host, with aliases resolved."""
        return {
            hop.peer.address
            for host in self._hosts.values()
            for route in host.routes
            for hop in route.connector.chain
        }

    def list_hosts_behind(self, name: str) -> list[str]:
        """Return the other hosts whose route passes through the named node, aliases included."""
        node, hosts = self.cluster.node(name), self._hosts
        self._learn_host_keys(hosts[name])
        own = [route.connector for route in hosts[name].routes]
        names = routes.get_known_names(node)
        endpoints = {(connector.peer.address, connector.peer.port) for connector in own}
        host_keys = {connector.host_key for connector in own} - {None}

        def is_node(hop: HostConnector) -> bool:
            # The host key identifies a node that is a jump host under its public address.
            return (
                hop in own
                or (hop.peer.address, hop.peer.port) in endpoints
                or hop.host_key in host_keys
                or not names.isdisjoint({hop.peer.name, hop.peer.address})
            )

        def passes_through(host: HostRunner) -> bool:
            *hops, last = host.connector.chain
            command = (hops or [last])[0].peer.proxy_command or ""
            # The last hop's own address in a ProxyCommand is its destination, not a jump host.
            words = set(re.split(r"[\s@'\"=,]+", command)) - {last.peer.address}
            return any(map(is_node, hops)) or not names.isdisjoint(words)

        behind = routes.list_hosts_behind(self.cluster, name)
        return [
            other
            for other, host in hosts.items()
            if other in behind or (other != name and host.routes and passes_through(host))
        ]

    def move_tunnels_from(self, name: str) -> str:
        """Make sure that tunnels do not depend on the named node, and return their origin.

        Raises:
            TransportError: No host that can be reached without the node can open tunnels.
        """
        excluded = {name, *self.list_hosts_behind(name)}
        if self.tunnel_origin not in excluded:
            return self.tunnel_origin
        problems = []
        for origin in [other for other in self._origins if other not in excluded][:_MAX_ORIGINS]:
            try:
                self._connect_origin(origin, Deadline(self.cluster.limits.connect))
            except TransportError as error:
                problems.append(error.finding.observed)
            else:
                self.tunnel_origin = origin
                return origin
        raise TransportError(f"no other host can be reached without {name}", *problems, where=name)

    def describe_unknown_host_keys(self) -> list[str]:
        """Return lines that list every unknown host key so far, each with the command to add it."""
        findings = {
            connector.peer.name: connector.failure.finding
            for connector in reversed(self._list_connectors())
            if connector.failure and connector.failure.finding.code == FindingCode.UNKNOWN_HOST_KEY
        }
        lines = [
            line
            for finding in dict.fromkeys(reversed(findings.values()))
            for line in (f"# {finding.where}: {finding.details[0]}", finding.hint.splitlines()[-1])
        ]
        advice = "Compare each fingerprint with the one on the host's console, then add the keys:"
        return [f"Some host keys are unknown. {advice}", *lines] if lines else []

    def allow_reconnect(self, host_names: set[str] | None = None) -> None:
        """Allow new attempts to connect to these hosts, or to all. The backoff still applies."""
        wanted = {*(self._hosts if host_names is None else host_names), self.tunnel_origin}
        # Any of these may have to take over the tunnels, even if it was down earlier.
        wanted.update(self._origins[:_MAX_ORIGINS])
        hosts = [host for name, host in self._hosts.items() if name in wanted]
        for hop in {hop for host in hosts for way in host.routes for hop in way.connector.chain}:
            hop.allow_reconnect(self.cluster.limits.reconnect_backoff)

    def interrupt(self) -> None:
        """End the running commands and cancel the queued ones, but keep the connections."""
        self.interruptions += 1
        for connector in self._list_connectors():
            if connection := connector.current_connection:
                # The next command, which may be an undo, must not get a cancelled reading's error.
                if (reading := self.machine_ids.get(connection)) and not reading.done():
                    self.machine_ids.pop(connection, None)
                connection.close_sessions()

    def close(self) -> None:
        """Close every connection."""
        self._route_table.is_closed = True
        for relay in list(self._relays.values()):
            relay.close()
        for connector in reversed(self._list_connectors()):
            connector.close()

    def set_parallel_commands(self, count: int) -> None:
        """Change how many commands may run at once. The limit for each host stays."""
        self._slots = threading.Semaphore(count)

    @contextlib.contextmanager
    def acquire_command_slot(self, deadline: Deadline, interruptions: int) -> Iterator[None]:
        """Hold one of the slots for concurrent commands, extending the deadline by the wait."""
        queued_at = time.monotonic()
        with self._slots:
            self.require_not_interrupted(interruptions)
            deadline.extend(time.monotonic() - queued_at)
            yield

    def require_not_interrupted(self, interruptions: int) -> None:
        """Raise `TransportError` if the run was interrupted since it had this count."""
        if self.interruptions != interruptions:
            raise TransportError("not sent: the run was interrupted")

    def _learn_host_keys(self, host: HostRunner) -> None:
        """Connect to the host and to every jump host, as far as possible, to know their keys."""
        self.load_credentials()
        jump_hosts = {other.connector.parent for other in self._hosts.values() if other.routes}
        targets: list[HostRunner | HostConnector] = [host, *filter(None, jump_hosts)]
        for target in targets:
            with contextlib.suppress(TransportError):
                target.get_connection(Deadline(self.cluster.limits.connect))

    def _list_connectors(self) -> list[HostConnector]:
        """Return every connector, each after the one that it is reached through."""
        return list(self._route_table.connectors.values())

    def _report_progress(self, text: str) -> None:
        """Pass a message to the current progress callback."""
        self.show_progress(text)

    def _connect_origin(self, name: str, deadline: Deadline) -> HostConnector:
        """Log in to a host that is to open tunnels, and return its connector."""
        host = self.get_host(name)
        host.get_connection(deadline)
        if name != self.cluster.admin_host:
            host.require_identified(deadline)
        return host.connector

    def _list_relay_attempts(self, address: str) -> list[tuple[str, bool]]:
        """Return the hosts to try in order, each with whether it must not have the address itself.

        The holder of a VIP reaches it even if no other host can, so it is used only if no other
        host can relay. A reserved node may stop at any moment, so it comes last.
        """
        names = list(dict.fromkeys([self.tunnel_origin, *self._origins]))
        failed = {name for name, until in list(self._failed_origins.items()) if not until.expired}
        preferred = [
            name for name in names if name not in failed and name not in self._reserved_nodes
        ]
        # With BGP every server has the VIP, so the last node, which is an agent, is tried too.
        del preferred[_MAX_ORIGINS - 1 : -1]
        names.sort(key=lambda name: (name in failed, name in self._reserved_nodes))
        attempts = [(name, False) for name in names[:_MAX_ORIGINS]]
        if len(names) > 1 and routes.is_shared_address(self.cluster, address):
            return [(name, True) for name in preferred] + attempts
        return attempts

    def _open_relayed_stream(self, address: str, port: int, deadline: Deadline) -> Channel:
        """Open a stream through a command on the best host that can run it."""
        errors: dict[str, TransportError] = {}
        for name, must_be_remote in self._list_relay_attempts(address):
            if name in errors or (errors and deadline.expired):
                continue
            try:
                with deadline.paused():
                    relay = self._connect_relay(name)
                self.tunnel_origin = name
                return relay.open_stream(address, port, deadline, must_be_remote=must_be_remote)
            except LocalAddressError:
                continue
            except TransportError as error:
                if _is_destination_timeout(error):
                    raise
                errors[name] = error
                self._failed_origins[name] = Deadline(_FAILED_ORIGIN_SECONDS)
        raise next(iter(errors.values()), TransportError(f"no host can relay to {address}"))

    def _connect_relay(self, name: str) -> HostRelay:
        """Log in to a host, identify it, and return its relay."""
        limits = self.cluster.limits
        connector = self._connect_origin(name, Deadline(limits.connect))
        relay = HostRelay(connector, self._dialer.dial, limits.reconnect_backoff)
        return self._relays.setdefault(connector, relay)

    def _call_on_origin[T](self, deadline: Deadline, operation: Callable[[SshConnection], T]) -> T:
        """Call `operation` with the origin's connection, moving to another node if that fails."""
        errors, first = [], self.tunnel_origin
        for name in list(dict.fromkeys([first, *self._origins]))[:_MAX_ORIGINS]:
            try:
                connector = self._connect_origin(name, deadline)
                self.tunnel_origin = name
                return connector.call_with_reconnect(deadline, operation)
            except TransportError as error:
                if _is_destination_timeout(error):
                    raise
                errors.append(error)
                if deadline.expired:
                    break
        self.tunnel_origin = first
        raise errors[0]


def _is_destination_timeout(error: TransportError) -> bool:
    """Return whether a tunnel's destination timed out. A timeout of its origin has a cause."""
    return isinstance(error, ResponseTimeoutError) and not error.finding.cause


def _raise_no_cluster_ca() -> str:
    """Raise `TransportError`, because a node cannot be identified without the cluster's CA."""
    raise TransportError("the cluster's CA is not known, so the node cannot be identified")
