"""Finds the cluster's DNS Service by the address that pods use, whatever its name is."""

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import Final

from rke2_acceptance.cluster.queries.results import ParseError
lazy from rke2_acceptance.cluster.inventory.access import IpAddress
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
lazy from rke2_acceptance.cluster.queries.kube.services import Service

DNS_PORT: Final = 53
# Without `cluster-dns`, RKE2 uses the tenth address of each range of Services.
_DEFAULT_OFFSET: Final = 10


def list_name_servers(
    cluster: Cluster, nodes: Collection[RegisteredNode]
) -> list[tuple[IpAddress, ...]]:
    """Return each distinct list of name servers that the kubelets give to their pods."""
    servers = [node for node in nodes if node.runs_api_server]
    shared = _parse_addresses(_read_setting(servers, "cluster-dns"))
    if not shared:
        ranges = _list_service_ranges(cluster, servers)
        shared = tuple(network.network_address + _DEFAULT_OFFSET for network in ranges)
    lists = []
    for node in nodes:
        options = (text.lstrip("-").partition("=") for text in _read_setting([node], "kubelet-arg"))
        own = _parse_addresses(value for name, _, value in options if name == "cluster-dns")
        lists.append(own or shared)
    return list(dict.fromkeys(lists)) or [shared]


def find_dns_services(
    cluster: Cluster, services: Sequence[Service], name_servers: Sequence[IpAddress]
) -> list[Service]:
    """Return the Services that answer the queries which pods send to these name servers.

    An address outside the range of Services is a cache, such as NodeLocal DNSCache. Its upstream
    is taken to be the Service at RKE2's default address, or else a DNS Service in kube-system.
    """

    def find_at(addresses: Sequence[IpAddress]) -> list[Service]:
        wanted = set(map(str, addresses))
        return [service for service in services if wanted.intersection(service.addresses)]

    ranges = _list_service_ranges(cluster, ())
    found = find_at(name_servers)
    if found or any(address in network for address in name_servers for network in ranges):
        return [service for service in found if list_dns_port_names(service)]
    upstreams = find_at([network.network_address + _DEFAULT_OFFSET for network in ranges])
    upstreams = upstreams or [
        service
        for service in services
        if service.namespace == "kube-system" and service.spec.cluster_ip != "None"
    ]
    return [service for service in upstreams if list_dns_port_names(service)]


def list_dns_port_names(service: Service) -> list[str]:
    """Return the names of the Service's ports for UDP 53. A single port may have an empty name."""
    ports = service.spec.ports
    return [port.name for port in ports if (port.port, port.protocol) == (DNS_PORT, "UDP")]


def _list_service_ranges(
    cluster: Cluster, servers: Iterable[RegisteredNode]
) -> list[IPv4Network | IPv6Network]:
    """Return the ranges of Services that these servers report, or else those of the inventory."""
    with suppress(ValueError):
        texts = ",".join(_read_setting(servers, "service-cidr")).split(",")
        return list(dict.fromkeys(ip_network(text.strip(), strict=False) for text in texts))
    ranges = (cluster.network.services, cluster.network.services_v6)
    return [network for network in ranges if network]


def _read_setting(nodes: Iterable[RegisteredNode], name: str) -> list[str]:
    """Return the nodes' values of a setting. Malformed settings are reported by other checks."""
    values: list[str] = []
    for node in nodes:
        with suppress(ParseError):
            values += node.read_arguments().get(name, ())
    return values


def _parse_addresses(values: Iterable[str]) -> tuple[IpAddress, ...]:
    """Return the distinct addresses in comma-separated lists. A kubelet ignores invalid ones."""
    addresses = []
    for text in ",".join(values).split(","):
        with suppress(ValueError):
            addresses.append(ip_address(text.strip()))
    return tuple(dict.fromkeys(addresses))
