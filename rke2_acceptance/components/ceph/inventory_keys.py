"""What the inventory must name before Ceph can be asked about; else a gate is `InconclusiveError`."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeVar

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding

if TYPE_CHECKING:
    from ipaddress import IPv4Address, IPv4Network

    from rke2_acceptance.inventory.cluster import Ceph, Cluster, Gateway

T = TypeVar("T")


def require_inventory_key(value: T | None, key: str, cluster: Cluster) -> T:
    """That part of the inventory, which stands under that key."""
    if value is None:
        look = f"add it to {cluster.source} (docs/inventory.md)"
        raise InconclusiveError(Finding(f"the inventory has no `{key}`", hint=look))
    return value


def require_ceph(cluster: Cluster) -> Ceph:
    """The storage cluster."""
    return require_inventory_key(cluster.ceph, "ceph:", cluster)


def require_ceph_network(cluster: Cluster) -> IPv4Network:
    """The monitors' network."""
    return require_inventory_key(cluster.network.ceph, "network: {ceph: …}", cluster)


def require_gateway(cluster: Cluster) -> Gateway:
    """The machine between the nodes and that network."""
    return require_inventory_key(cluster.gateway, "gateway:", cluster)


def list_node_monitor_pairs(cluster: Cluster) -> list[tuple[str, IPv4Address]]:
    """Each node's name with each monitor."""
    return [(node.name, each) for node in cluster.nodes for each in require_ceph(cluster).monitors]
