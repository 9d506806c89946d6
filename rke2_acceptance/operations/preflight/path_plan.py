"""Lists the paths between machines that RKE2 needs, by role and network plugin."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Network, IPv6Network
from itertools import product
from typing import Final

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.components.nodes.server_ports import ETCD_PORTS, list_used_ports
lazy from rke2_acceptance.cluster.inventory.access import IpAddress
lazy from rke2_acceptance.cluster.inventory.cluster import Node

TCP: Final = "TCP"
UDP: Final = "UDP"


@dataclass(frozen=True, slots=True)
class PathHost:
    """A machine, with the address that RKE2 will use on it.

    Attributes:
        is_checked: False for a member of the cluster that is only the peer of a joining node.
        advertised: Another of its own addresses, at which a server tells the nodes to reach it.
        subnet: The subnet of `address`, if it is known.
        networks: Its own address in each network that it reaches without its default route.
        is_address_fixed: Whether `address` comes from `node-ip`, or the cluster already uses it.
    """

    node: Node
    address: IpAddress
    is_checked: bool = True
    advertised: IpAddress | None = None
    subnet: IPv4Network | IPv6Network | None = None
    networks: Mapping[IPv4Network | IPv6Network, IpAddress] = field(default_factory=dict)
    is_address_fixed: bool = True

    def get_address(self, port: Port) -> IpAddress:
        """Return the address at which other nodes use one of its ports."""
        return self.advertised if port.is_advertised and self.advertised else self.address


@dataclass(frozen=True, slots=True, order=True)
class Port:
    """A port and its purpose.

    Attributes:
        is_required: Whether a node cannot join or carry pod traffic without it.
        is_between_subnets: Whether only nodes in different subnets use it.
        is_advertised: Whether it is on the target's advertised address instead of its usual one.
    """

    protocol: str
    number: int
    purpose: str
    is_required: bool = True
    is_between_subnets: bool = False
    is_advertised: bool = False

    def __str__(self) -> str:
        return f"{self.protocol} {self.number}"


@dataclass(frozen=True, slots=True)
class Path:
    """One direction between two machines. `size` is the length of full-sized IP packets, or 0."""

    source: str
    target: str
    port: Port
    size: int = 0


def plan_paths_between(hosts: Sequence[PathHost], pod_ports: Sequence[Port]) -> list[Path]:
    """Return the paths to test. Each agent is paired with the servers and with two other agents."""
    kubelet = Port(TCP, 10250, "the kubelet's metrics", is_required=False)
    paths = []
    for source, target in _list_pairs(hosts):
        if source.is_checked or target.is_checked:
            shares_subnet = source.subnet is not None and source.subnet == target.subnet
            ports = [*_list_server_ports(source.node, target), kubelet]
            ports += (port for port in pod_ports if not (port.is_between_subnets and shares_subnet))
            paths += [Path(source.node.name, target.node.name, port) for port in ports]
    return paths


def _list_pairs(hosts: Sequence[PathHost]) -> list[tuple[PathHost, PathHost]]:
    """Return both directions of each pair with a server, and of each agent with the next agent."""
    agents = [index for index, host in enumerate(hosts) if host.node.role is Role.WORKER]
    servers = [index for index, host in enumerate(hosts) if host.node.role is Role.CONTROL_PLANE]
    pairs = set(zip(agents, agents[1:] + agents[:1], strict=True))
    pairs.update(product(servers, range(len(hosts))))
    pairs.update([(target, source) for source, target in pairs])
    return [(hosts[source], hosts[target]) for source, target in sorted(pairs) if source != target]


def _list_server_ports(source: Node, host: PathHost) -> list[Port]:
    """Return the ports of the control plane that a node uses on another host."""
    used = [Port(TCP, *port) for port in list_used_ports(source, host.node).items()]
    etcd_ports = [port for port in used if port.number in ETCD_PORTS]
    ports = [port for port in used if port not in etcd_ports]
    if host.advertised:
        ports += [replace(port, is_advertised=True) for port in ports]
    return ports + etcd_ports
