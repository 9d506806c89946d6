"""Turns each host's login into a chain of connectors, with one connector for each hop."""

from collections.abc import Callable, Hashable
from dataclasses import replace
from pathlib import Path
from typing import Final, NamedTuple

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.transport.errors import TransportError
from rke2_acceptance.cluster.transport.routes import list_logins
from rke2_acceptance.cluster.transport.ssh.config import SshConfig, get_local_account
from rke2_acceptance.cluster.transport.ssh.connector import HostConnector
from rke2_acceptance.cluster.transport.ssh.peer import KeySettings, Peer
lazy from rke2_acceptance.cluster.inventory.access import Login
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.transport.ssh.dialer import Dialer

_FIRST_GUESS_SECONDS: Final = 2.0
"""How long a discovered node may take to accept a connection before another route is tried."""


class Route(NamedTuple):
    """One way to a host: the login that describes it, and the connector of its last hop."""

    login: Login
    connector: HostConnector


class RouteTable:
    """The connectors of a run. Routes that have a hop in common share its connection.

    Attributes:
        ssh_config: Resolves aliases.
        connectors: Every connector, each after the one that it is reached through.
        is_closed: Whether the run has closed its connections, so that no new one may be made.
    """

    def __init__(
        self, cluster: Cluster, dialer: Dialer, show_progress: Callable[[str], object]
    ) -> None:
        self.ssh_config = SshConfig(cluster.ssh_config, cluster.limits.connect)
        self.connectors: dict[Hashable, HostConnector] = {}
        self._dialer, self._show_progress = dialer, show_progress
        self._cluster, self.is_closed = cluster, False
        self._logins: dict[str, Login] = {}
        self._blocked: dict[str, str | None] = {}
        self._has_vms = False

    def build_routes(self, cluster: Cluster) -> dict[str, list[Route] | TransportError]:
        """Return the routes to try for each host, or the reason why it has none."""
        self._cluster, self._logins = cluster, list_logins(cluster)
        self._has_vms = cluster.has(Part.RUNBOOK_SITE)
        self._blocked = blocked = {node.name: node.unreachable_reason for node in cluster.nodes}
        logins = {name: login for name, login in self._logins.items() if not blocked.get(name)}
        self.ssh_config.resolve_in_parallel(
            login.alias for login in (*cluster.jump_hosts, *logins.values()) if login.alias
        )
        routes: dict[str, list[Route] | TransportError] = {}
        for name, login in self._logins.items():
            try:
                routes[name] = self._list_routes(name, login)
            except TransportError as error:
                routes[name] = error
        return routes

    def _list_routes(self, name: str, login: Login) -> list[Route]:
        """Return the host's route, or for a discovered node the routes that may work."""
        cluster = self._cluster
        first = Route(login, self._connect_host(name, login))
        if not cluster.discovered or name == cluster.admin_host:
            return [first]
        routes = [first]
        if login.alias and login.address and not login.via:
            # The alias's port may be one that a router forwards to the server's port 22.
            ports = [login.port] if login.port or first.connector.peer.port == 22 else [None, 22]
            others = [replace(login, via=cluster.admin_host, port=port) for port in ports]
            routes = [Route(other, self._connect_host(name, other)) for other in others]
            # A ProxyCommand would run once per node, and log in to its own jump host each time.
            if not first.connector.peer.proxy_command:
                first.connector.tcp_timeout = min(_FIRST_GUESS_SECONDS, cluster.limits.connect)
                routes.insert(0, first)
        for route in routes:
            route.connector.is_guess = True
        return routes

    def _connect_host(self, name: str, login: Login, behind: tuple[str, ...] = ()) -> HostConnector:
        """Return the connector of a host of the inventory. Nothing is contacted yet."""
        cluster, parent = self._cluster, None
        if reason := self._blocked.get(name):
            raise TransportError(reason)
        if login.via:
            if login.via in {name, *behind} or login.via not in self._logins:
                path = " via ".join((*behind, name, login.via))
                raise TransportError(f"the inventory gives no way to reach {path}")
            parent = self._connect_host(login.via, self._logins[login.via], (*behind, name))
        else:
            for hop in cluster.jump_hosts:
                parent = self._add_hops(hop, parent)
        connector = self._add_hops(login, parent)
        bastion, peer = cluster.bastion, connector.peer
        if bastion and name == bastion.name:
            connector.backoff = cluster.limits.reconnect_backoff
        has_bastion_settings = bastion and (
            name == bastion.name
            or (login.key, login.known_hosts) == (bastion.key, bastion.known_hosts)
        )
        connector.rename(
            replace(
                peer,
                name=name,
                section="bastion" if has_bastion_settings else "",
                is_vm=self._has_vms,
            )
        )
        return connector

    def _add_hops(self, login: Login, parent: HostConnector | None) -> HostConnector:
        """Return the connector for a login behind `parent`, adding those that do not exist yet."""
        for peer in self._resolve(login, use_proxy=parent is None):
            if parent and not self._cluster.discovered:
                # Everything behind a jump host depends on it, so it gets a second attempt.
                parent.backoff = self._cluster.limits.reconnect_backoff
            key = (
                parent,
                peer.address,
                peer.port,
                peer.user,
                peer.proxy_command,
                peer.host_key_alias,
            )
            if key not in self.connectors:
                self.connectors[key] = HostConnector(
                    peer, self._dialer.dial, self._show_progress, parent
                )
            parent = self.connectors[key]
            if self.is_closed:
                parent.close()
        assert parent is not None
        return parent

    def _resolve(self, login: Login, *, use_proxy: bool) -> tuple[Peer, ...]:
        """Return the jump hosts that the login's alias names, if any, and then the host itself."""
        if not login.alias:
            address = str(login.address)
            known_hosts = login.known_hosts or Path.home() / ".ssh" / "known_hosts"
            user = login.user or get_local_account()[0]
            keys = KeySettings(login.key)
            return (Peer(address, address, login.port or 22, user, keys, (known_hosts,)),)
        *jump_hosts, peer = self.ssh_config.resolve(
            login.alias,
            address=login.address,
            user=login.user,
            port=login.port,
            use_proxy=use_proxy,
        )
        keys = replace(peer.keys, inventory_key=login.key)
        files = (login.known_hosts,) if login.known_hosts else peer.known_hosts
        return (*jump_hosts, replace(peer, keys=keys, known_hosts=files))
