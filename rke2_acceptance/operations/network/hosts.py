"""Reads the network settings of a blamed node: its tunnel, routes, MTU, forwarding and firewall."""

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.cluster.queries.host import iproute
from rke2_acceptance.cluster.queries.host.forwarding import (
    FORWARDING_SETTINGS,
    READ_FORWARDING_COMMANDS,
)
from rke2_acceptance.cluster.queries.json_models import parse_json_or_none
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import CommandResult
from rke2_acceptance.drills.placeholders import make_placeholder
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.requests import Result

_UNITS: Final = ("firewalld", "NetworkManager")
_CNI_INTERFACE: Final = re.compile(
    r"flannel|cali|vxlan.*\.calico|cilium_|lxc|cni\d|tunl0|.*\.cali$"
)
# On Debian and SUSE, `bridge` is not in an ordinary user's PATH.
_BRIDGE: Final = 'PATH="$PATH:/usr/sbin:/sbin" bridge'
# `ip` does not show the port of a WireGuard interface, so these are the plugins' defaults.
_WIREGUARD_PORTS: Final = {"cilium_wg0": 51871, "flannel-wg-v6": 51821, "wg-v6.cali": 51821}
_WIREGUARD_PORT: Final = 51820
_VXLAN_PORTS: Final = {Cni.CANAL: 8472, Cni.CILIUM: 8472, Cni.CALICO: 4789, Cni.FLANNEL: 4789}
# The kinds of tunnels, outermost first, with their names and the bytes that they add over IPv4.
_TUNNELS: Final = {
    "wireguard": ("WireGuard", 60),
    "vxlan": ("VXLAN", 50),
    "geneve": ("Geneve", 50),
    "ipip": ("IP-in-IP", 20),
}


@dataclass(frozen=True, slots=True)
class Backend:
    """How pod traffic travels between nodes.

    Attributes:
        name: The tunnel protocol, or empty for native routing.
        port: Its UDP port, if it has one.
        overhead: The bytes that it adds to each packet.
        interface: The interface that it was read from. It is empty for a plugin's default.
    """

    name: str = ""
    port: int | None = None
    overhead: int = 0
    interface: str = ""


@dataclass(frozen=True, slots=True)
class HostNetwork:
    """The settings of one node. Whatever could not be read is None or empty.

    Attributes:
        interface: The interface that has the node's address.
        mtu: The MTU of that interface.
        forwarding: Whether the node forwards packets, by IP version.
        managed_interfaces: The network plugin's interfaces that NetworkManager manages.
        tunnels: The network plugin's tunnel devices, including those that are down.
        addresses: The interface of each of the host's addresses, other than link-local ones.
        routes: The route to each pod address that was asked for.
        neighbors: For each VXLAN device on these routes, the MAC address of each next hop.
        forwarding_entries: For each of these devices, the endpoint of each MAC address.
    """

    backend: Backend | None = None
    interface: str = ""
    mtu: int | None = None
    forwarding: tuple[tuple[int, bool], ...] = ()
    runs_firewalld: bool = False
    managed_interfaces: tuple[str, ...] = ()
    tunnels: Sequence[iproute.Link] = ()
    addresses: Mapping[str, str] = field(default_factory=dict)
    routes: Mapping[str, iproute.Route | None] = field(default_factory=dict)
    neighbors: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    forwarding_entries: Mapping[str, Mapping[str, str]] = field(default_factory=dict)

    def find_tunnel(self, name: str) -> iproute.Link | None:
        """Return the tunnel device with this name, if it exists and is up."""
        return next(
            (link for link in self.tunnels if link.ifname == name and "UP" in link.flags), None
        )


def get_default_backend(cni: Cni) -> Backend | None:
    """Return the backend that RKE2 configures for a plugin, or None for one it does not bundle."""
    name, overhead = _TUNNELS["vxlan"]
    return Backend(name, _VXLAN_PORTS[cni], overhead) if cni in _VXLAN_PORTS else None


class HostNetworks(Observer):
    """Queries of the nodes' network settings. They only support a diagnosis, so they never fail."""

    @query
    def inspect(
        self, nodes: Sequence[Node], destinations: Mapping[str, Collection[str]]
    ) -> Query[dict[str, HostNetwork]]:
        """Return the settings of each node by name, with its routes to its `destinations`."""
        settings: dict[str, HostNetwork] = yield {
            node.name: self._inspect(node, destinations.get(node.name, ())) for node in nodes
        }
        return settings

    @query
    def list_without_forwarding(self, nodes: Sequence[str]) -> Query[list[str]]:
        """Return those of the nodes that report that they do not forward IPv4 packets."""
        results = yield {node: self.command_on(node, READ_FORWARDING_COMMANDS[4]) for node in nodes}
        return [node for node in nodes if _get_output(results[node]) == "0"]

    def _inspect(self, node: Node, destinations: Collection[str]) -> Query[HostNetwork]:
        """Return the settings of one node."""
        commands = [
            "ip -d -j link show",
            "ip -j addr show",
            f"systemctl is-active {' '.join(_UNITS)}",
            *READ_FORWARDING_COMMANDS.values(),
        ]
        results, routes = yield (
            [self.command_on(node.name, command) for command in commands],
            {
                address: self.command_on(node.name, f"ip -j route get fibmatch {address} 2>&1")
                for address in destinations
            },
        )
        links, addresses, units, *forwarding = map(_get_output, results)
        states = dict(zip(_UNITS, units.split(), strict=False))
        devices = ""
        if states.get("NetworkManager") == "active":
            devices = _get_output(
                (yield self.command_on(node.name, "nmcli -t -f DEVICE,STATE device"))
            )
        interfaces = iproute.find_links(addresses)
        own_addresses = set(map(str, node.ip_addresses))
        interface = next(
            (
                link
                for link in interfaces
                if any(address.local in own_addresses for address in link.addr_info)
            ),
            iproute.Link(""),
        )
        host = HostNetwork(
            backend=find_backend(links),
            interface=interface.ifname,
            mtu=interface.mtu,
            forwarding=tuple(
                (family, value == "1")
                for family, value in zip(FORWARDING_SETTINGS, forwarding, strict=True)
                if value in {"0", "1"}
            ),
            runs_firewalld=states.get("firewalld") == "active",
            managed_interfaces=find_managed_interfaces(devices),
            tunnels=_select_tunnels(iproute.find_links(links)),
            addresses={
                address.local: link.ifname
                for link in interfaces
                for address in link.addr_info
                if address.scope != "link"
            },
            routes={
                address: iproute.find_route(_get_output(result), 6 if ":" in address else 4)
                for address, result in routes.items()
            },
        )
        return (yield from self._add_entries(node.name, host))

    def _add_entries(self, node: str, host: HostNetwork) -> Query[HostNetwork]:
        """Return the settings with the entries of the VXLAN devices that the routes use."""
        used = {route.device for route in host.routes.values() if route}
        devices = [
            link.ifname
            for link in host.tunnels
            if link.ifname in used and link.linkinfo.info_kind == "vxlan"
        ]
        neighbors = {}
        forwarding_entries = {}
        for device in self.or_placeholder(lambda: devices, [make_placeholder("vxlan-device")]):
            neighbor_result, entry_result = yield [
                self.command_on(node, f"ip -j neigh show dev {device}"),
                self.command_on(node, f"{_BRIDGE} -j fdb show dev {device}"),
            ]
            hops = parse_json_or_none(_get_output(neighbor_result), list[iproute.Neighbor])
            if hops is not None:
                neighbors[device] = {hop.dst: hop.lladdr for hop in hops}
            entries = parse_json_or_none(_get_output(entry_result), list[iproute.ForwardingEntry])
            if entries is not None:
                forwarding_entries[device] = {entry.mac: entry.dst for entry in entries}
        return replace(host, neighbors=neighbors, forwarding_entries=forwarding_entries)


def _get_output(result: Result) -> str:
    """Return what a command printed, or an empty string if it did not run."""
    return (
        result.stdout.decode(errors="replace").strip() if isinstance(result, CommandResult) else ""
    )


def _select_tunnels(links: Sequence[iproute.Link]) -> list[iproute.Link]:
    """Return the network plugin's tunnels, without others such as a VPN of the site."""
    return [
        link
        for link in links
        if link.linkinfo.info_kind in _TUNNELS and _CNI_INTERFACE.match(link.ifname)
    ]


def find_backend(text: str) -> Backend | None:
    """Return the backend according to `ip -d -j link show`, or None if that cannot be parsed."""
    links = iproute.find_links(text)
    candidates = [link for link in _select_tunnels(links) if "UP" in link.flags]
    for kind, (name, overhead) in _TUNNELS.items():
        for link in candidates:
            if link.linkinfo.info_kind != kind:
                continue
            port = link.linkinfo.info_data.port
            if kind == "wireguard":
                port = _WIREGUARD_PORTS.get(link.ifname, _WIREGUARD_PORT)
            return Backend(name, port, overhead, link.ifname)
    return Backend() if links else None


def find_managed_interfaces(text: str) -> tuple[str, ...]:
    """Return the plugin's interfaces that NetworkManager manages, from `nmcli -t device`."""
    rows = (line.partition(":") for line in text.splitlines())
    return tuple(
        device
        for device, _, state in rows
        if iproute.INTERFACE_NAME.fullmatch(device)
        and _CNI_INTERFACE.match(device)
        and state != "unmanaged"
        and "externally" not in state
    )
