"""Inventory settings that the Ceph gates need. A gate is inconclusive if one is missing."""

import shlex
from collections.abc import Mapping, Sequence
from ipaddress import IPv4Address, IPv4Network

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.common.findings.verdicts import InconclusiveError
lazy from rke2_acceptance.cluster.inventory.cluster import Ceph, Cluster, Gateway, Node


def require_inventory_key[T](value: T | None, key: str, cluster: Cluster) -> T:
    """Return the value of an inventory key, or raise `InconclusiveError` if it is not set."""
    if value is None:
        hint = f"add it to {cluster.source} (docs/inventory.md)"
        raise InconclusiveError(Finding(f"the inventory has no `{key}`", hint=Fix(hint)))
    return value


def require_ceph(cluster: Cluster) -> Ceph:
    """Return the inventory's `ceph` section, or raise `InconclusiveError`."""
    return require_inventory_key(cluster.ceph, "ceph:", cluster)


def require_ceph_network(cluster: Cluster) -> IPv4Network:
    """Return the network of the Ceph monitors, or raise `InconclusiveError`."""
    return require_inventory_key(cluster.network.ceph, "network: {ceph: …}", cluster)


def require_gateway(cluster: Cluster) -> Gateway:
    """Return the gateway between the nodes and Ceph, or raise `InconclusiveError`."""
    return require_inventory_key(cluster.gateway, "gateway:", cluster)


def require_ipv4_address(node: Node, cluster: Cluster) -> IPv4Address:
    """Return the node's IPv4 address, or raise `InconclusiveError` if it has only a name."""
    address = next((ip for ip in node.ip_addresses if isinstance(ip, IPv4Address)), None)
    return require_inventory_key(address, f"IPv4 address of {node.name}", cluster)


def list_node_monitor_pairs(cluster: Cluster) -> list[tuple[str, IPv4Address]]:
    """Return every combination of a node's name and a Ceph monitor's address."""
    return [
        (node.name, monitor) for node in cluster.nodes for monitor in require_ceph(cluster).monitors
    ]


def list_storage_nodes(cluster: Cluster) -> Sequence[Node]:
    """Return the nodes that mount volumes: the workers, or all nodes if there is no worker."""
    return cluster.workers or cluster.nodes


def get_sudo_prefixes(cluster: Cluster) -> Mapping[str, str]:
    """Map each host that could be `rbd_host` to the prefix that runs a command there as root."""
    cluster_hosts = [cluster.admin_host, *(node.name for node in cluster.nodes)]
    # root needs no sudo, and a Proxmox node has no sudo by default.
    proxmox_prefixes = {
        proxmox_node.name: "" if proxmox_node.user == "root" else "sudo -n "
        for proxmox_node in cluster.proxmox
    }
    return {**dict.fromkeys(cluster_hosts, "sudo -n "), **proxmox_prefixes}


def find_ceph_client(cluster: Cluster, program: str) -> tuple[str, str] | None:
    """Return `rbd_host` and the command that starts `ceph` or `rbd` there, if that host is set."""
    host = cluster.names.get("rbd_host", "")
    prefixes = get_sudo_prefixes(cluster)
    if host not in prefixes:
        return None
    user = cluster.names.get("rbd_user")
    user_option = f" --id {shlex.quote(user)}" if user else ""
    return host, f"{prefixes[host]}{program}{user_option}"
