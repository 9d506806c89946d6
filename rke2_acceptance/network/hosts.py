"""Reads the network settings of a blamed node: its tunnel, MTU, forwarding and firewall."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

import msgspec

from rke2_acceptance.inventory.parts import Cni
from rke2_acceptance.queries.json_models import JsonModel
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import CommandResult

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.queries.requests import Result

FORWARDING_SETTINGS: Final = {4: "net.ipv4.ip_forward", 6: "net.ipv6.conf.all.forwarding"}
_READ_FORWARDING: Final = {
    family: f"cat /proc/sys/{setting.replace('.', '/')}"
    for family, setting in FORWARDING_SETTINGS.items()
}
_UNITS: Final = ("firewalld", "NetworkManager")
_CNI_INTERFACE: Final = re.compile(
    r"flannel|cali|vxlan.*\.calico|cilium_|lxc|cni\d|tunl0|.*\.cali$"
)
_INTERFACE_NAME: Final = re.compile(r"[\w.-]{1,15}", re.ASCII)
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
    """

    backend: Backend | None = None
    interface: str = ""
    mtu: int | None = None
    forwarding: tuple[tuple[int, bool], ...] = ()
    runs_firewalld: bool = False
    managed_interfaces: tuple[str, ...] = ()


class _TunnelData(JsonModel, frozen=True):
    port: int | None = None


class _LinkInfo(JsonModel, frozen=True, rename=None):
    info_kind: str = ""
    info_data: _TunnelData = _TunnelData()


class _Address(JsonModel, frozen=True):
    local: str = ""


class _Link(JsonModel, frozen=True, rename=None):
    ifname: str = ""
    mtu: int | None = None
    flags: tuple[str, ...] = ()
    linkinfo: _LinkInfo = _LinkInfo()
    addr_info: tuple[_Address, ...] = ()


def get_default_backend(cni: Cni) -> Backend | None:
    """Return the backend that RKE2 configures for a plugin, or None for one it does not bundle."""
    name, overhead = _TUNNELS["vxlan"]
    return Backend(name, _VXLAN_PORTS[cni], overhead) if cni in _VXLAN_PORTS else None


class HostNetworks(Observer):
    """Queries of the nodes' network settings. They only support a diagnosis, so they never fail."""

    @query
    def inspect(self, nodes: Sequence[Node]) -> Query[dict[str, HostNetwork]]:
        """Return the settings of each node by name."""
        settings: dict[str, HostNetwork] = yield {node.name: self._inspect(node) for node in nodes}
        return settings

    @query
    def list_without_forwarding(self, nodes: Sequence[str]) -> Query[list[str]]:
        """Return those of the nodes that report that they do not forward IPv4 packets."""
        results = yield {node: self.command_on(node, _READ_FORWARDING[4]) for node in nodes}
        return [node for node in nodes if _get_output(results[node]) == "0"]

    def _inspect(self, node: Node) -> Query[HostNetwork]:
        """Return the settings of one node."""
        commands = [
            "ip -d -j link show",
            "ip -j addr show",
            f"systemctl is-active {' '.join(_UNITS)}",
            *_READ_FORWARDING.values(),
        ]
        results = yield [self.command_on(node.name, command) for command in commands]
        links, addresses, units, *forwarding = map(_get_output, results)
        states = dict(zip(_UNITS, units.split(), strict=False))
        devices = ""
        if states.get("NetworkManager") == "active":
            devices = _get_output(
                (yield self.command_on(node.name, "nmcli -t -f DEVICE,STATE device"))
            )
        own_addresses = set(map(str, node.ip_addresses))
        interface = next(
            (
                link
                for link in _parse_links(addresses)
                if any(address.local in own_addresses for address in link.addr_info)
            ),
            _Link(),
        )
        return HostNetwork(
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
        )


def _get_output(result: Result) -> str:
    """Return what a command printed, or an empty string if it did not run."""
    return (
        result.stdout.decode(errors="replace").strip() if isinstance(result, CommandResult) else ""
    )


def _parse_links(text: str) -> list[_Link]:
    """Return the interfaces in the JSON output of `ip`, or none if it cannot be parsed."""
    try:
        links = msgspec.json.decode(text, type=list[_Link])
    except (msgspec.MsgspecError, RecursionError):
        return []
    return [link for link in links if _INTERFACE_NAME.fullmatch(link.ifname)]


def find_backend(text: str) -> Backend | None:
    """Return the backend according to `ip -d -j link show`, or None if that cannot be parsed."""
    links = _parse_links(text)
    # A VPN of the site is also a tunnel, but it does not belong to the network plugin.
    candidates = [
        link for link in links if "UP" in link.flags and _CNI_INTERFACE.match(link.ifname)
    ]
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
        if _INTERFACE_NAME.fullmatch(device)
        and _CNI_INTERFACE.match(device)
        and state != "unmanaged"
        and "externally" not in state
    )
