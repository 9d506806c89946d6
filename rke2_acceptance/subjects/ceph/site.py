"""What the inventory must name before Ceph can be asked about; else a gate is `Undecided`."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeVar

from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.inventory.verdicts import Undecided

if TYPE_CHECKING:
    from ipaddress import IPv4Address, IPv4Network

    from rke2_acceptance.inventory.cluster import Ceph, Cluster, Gateway

T = TypeVar("T")


def named(part: T | None, key: str, cluster: Cluster) -> T:
    """That part of the inventory, which stands under that key."""
    if part is None:
        look = f"add it to {cluster.source} (docs/inventory.md)"
        raise Undecided(Finding(f"the inventory has no `{key}`", look=look))
    return part


def ceph_of(cluster: Cluster) -> Ceph:
    """The storage cluster."""
    return named(cluster.ceph, "ceph:", cluster)


def ceph_network(cluster: Cluster) -> IPv4Network:
    """The monitors' network."""
    return named(cluster.network.ceph, "network: {ceph: …}", cluster)


def gateway_of(cluster: Cluster) -> Gateway:
    """The machine between the nodes and that network."""
    return named(cluster.gateway, "gateway:", cluster)


def node_monitor_pairs(cluster: Cluster) -> list[tuple[str, IPv4Address]]:
    """Each node's name with each monitor."""
    return [(node.name, each) for node in cluster.nodes for each in ceph_of(cluster).monitors]
