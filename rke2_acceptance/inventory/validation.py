"""Checks that the values of an inventory are consistent with each other."""

from collections.abc import Iterable, Mapping
from ipaddress import IPv4Address
from itertools import combinations

import yaml

from rke2_acceptance.inventory.cluster import Bastion, Cluster, Gateway, Node, Role
from rke2_acceptance.inventory.document import Location, YamlValue


def collect_key_locations(root: YamlValue) -> dict[str, Location]:
    """Return the location of every dotted key in a YAML tree."""
    locations = {root.location.key: root.location}
    children: Iterable[YamlValue] = ()
    if isinstance(root.node, yaml.MappingNode):
        children = root.as_table().entries.values()
    elif isinstance(root.node, yaml.SequenceNode) and root.node.value:
        children = root.items()
    for child in children:
        locations |= collect_key_locations(child)
    return locations


def validate_cluster(cluster: Cluster, locations: Mapping[str, Location]) -> None:
    """Raise `InventoryError` for the first inconsistency between the inventory's values.

    `locations` maps each dotted key to its location, for the error message.
    """
    nodes = {f"nodes[{index}]": node for index, node in enumerate(cluster.nodes)}
    machines: dict[str, Node | Bastion | Gateway] = {**nodes, "bastion": cluster.bastion}
    lan = {f"{key}.address": node.address for key, node in nodes.items()}
    lan["bastion.lan_address"] = cluster.bastion.lan_address
    if cluster.gateway:
        machines["gateway"], lan["gateway.address"] = cluster.gateway, cluster.gateway.address
    _require_unique(
        "name", {f"{key}.name": machine.name for key, machine in machines.items()}, locations
    )
    _require_unique(
        "VM id",
        {f"{key}.vm_id": machine.vm.vm_id for key, machine in machines.items() if machine.vm},
        locations,
    )
    _validate_roles(cluster, locations)
    _validate_networks(cluster, locations)
    _validate_lan_addresses(cluster, lan | {"network.vip": cluster.network.vip}, locations)
    for validate in (
        _validate_tls_san,
        _validate_ports,
        _validate_ceph_monitors,
        _validate_proxmox_nodes,
    ):
        validate(cluster, locations)


def _require_unique(
    description: str, values: Mapping[str, object], locations: Mapping[str, Location]
) -> None:
    """Raise `InventoryError` if two values are equal, located at the later one in the file."""
    for first, second in combinations(values, 2):
        if values[first] == values[second]:
            earlier, later = sorted(
                (locations[first], locations[second]), key=lambda location: location.line
            )
            raise later.error(
                f"found {values[first]}, which is also {earlier.key} in line {earlier.line}; "
                f"expected a different {description} for each"
            )


def _validate_roles(cluster: Cluster, locations: Mapping[str, Location]) -> None:
    """Require an odd number of control-plane nodes, and a unique VIP priority on only those."""
    if (count := len(cluster.control_planes)) % 2 == 0:
        explanation = "etcd's quorum needs a majority"
        raise locations["nodes"].error(
            f"found {count} control planes, expected an odd number: {explanation}"
        )
    priorities: dict[str, int] = {}
    for index, node in enumerate(cluster.nodes):
        key = f"nodes[{index}].vip_priority"
        if node.vip_priority is not None:
            if node.role is Role.WORKER:
                raise locations[key].error("found on a worker, expected on control planes only")
            priorities[key] = node.vip_priority
        elif node.role is Role.CONTROL_PLANE:
            explanation = f"expected keepalived's priority of {node.name}"
            raise locations[f"nodes[{index}]"].missing_key_error("vip_priority", explanation)
    _require_unique("priority", priorities, locations)


def _validate_networks(cluster: Cluster, locations: Mapping[str, Location]) -> None:
    """Require the node, pod, service and Ceph networks not to overlap."""
    net = cluster.network
    networks = {
        "node_lan": net.node_lan,
        "pods": net.pods,
        "services": net.services,
        "ceph": net.ceph,
    }
    cidrs = {locations[f"network.{key}"]: cidr for key, cidr in networks.items() if cidr}
    for pair in combinations(cidrs, 2):
        earlier, later = sorted(pair, key=lambda location: location.line)
        if cidrs[earlier].overlaps(cidrs[later]):
            problem = f"found {cidrs[later]}, which overlaps {earlier.key} {cidrs[earlier]}"
            raise later.error(f"{problem} in line {earlier.line}; expected disjoint networks")


def _validate_lan_addresses(
    cluster: Cluster, addresses: Mapping[str, IPv4Address], locations: Mapping[str, Location]
) -> None:
    """Require unique host addresses in the node LAN, and a bastion address that no node has."""
    _require_unique("address", addresses, locations)
    lan = cluster.network.node_lan
    reserved = (lan.network_address, lan.broadcast_address) if lan.prefixlen < 31 else ()
    for key, address in addresses.items():
        if address not in lan or address in reserved:
            expected = f"the address of a machine in network.node_lan {lan}"
            raise locations[key].error(f"found {address}, expected {expected}")
    for index, node in enumerate(cluster.nodes):
        if cluster.bastion.address == str(node.address):
            problem = f"found {node.address}, which is also nodes[{index}].address"
            location = locations.get("bastion.address", locations["bastion"])
            raise location.error(f"{problem}; expected the bastion's own address")


def _validate_tls_san(cluster: Cluster, locations: Mapping[str, Location]) -> None:
    """Require `tls_san` to list the VIP and every control-plane node, without duplicates."""
    san = cluster.network.tls_san
    _require_unique(
        "address",
        {f"network.tls_san[{index}]": address for index, address in enumerate(san)},
        locations,
    )
    required = {"network.vip": cluster.network.vip}
    required |= {node.name: node.address for node in cluster.control_planes}
    for owner, address in required.items():
        if address not in san:
            raise locations["network.tls_san"].error(
                f"found no {address}, expected the VIP and every control plane ({owner} is missing)"
            )


def _validate_ports(cluster: Cluster, locations: Mapping[str, Location]) -> None:
    """Require different ports for the API and the supervisor."""
    network = cluster.network
    if network.api_port == network.supervisor_port:
        location = locations.get(
            "network.supervisor_port", locations.get("network.api_port", locations["network"])
        )
        raise location.error(
            f"found {network.supervisor_port} for the API and the supervisor, "
            "expected two different ports"
        )


def _validate_ceph_monitors(cluster: Cluster, locations: Mapping[str, Location]) -> None:
    """Require every Ceph monitor to be in `network.ceph`."""
    if cluster.ceph is None:
        return
    if cluster.network.ceph is None:
        raise locations["ceph"].error(
            "found without network.ceph, expected the monitors' network there"
        )
    for index, monitor in enumerate(cluster.ceph.monitors):
        if monitor not in cluster.network.ceph:
            raise locations[f"ceph.monitors[{index}]"].error(
                f"found {monitor}, expected an address in network.ceph {cluster.network.ceph}"
            )


def _validate_proxmox_nodes(cluster: Cluster, locations: Mapping[str, Location]) -> None:
    """Require each Proxmox node to host an inventory VM and to have a unique name and address."""
    hosting = {vm.proxmox_node for vm in cluster.vms.values() if vm}
    for node in cluster.proxmox:
        location = locations[f"proxmox.{node.name}"]
        if node.name not in hosting:
            raise location.error(
                "no VM of this inventory is on it, expected one that a `proxmox_node` names"
            )
        if node.name in cluster.vms:
            raise location.error("is also a machine of this inventory, expected a unique name")
    endpoints = {
        f"proxmox.{node.name}.address": f"{node.address} port {node.port}"
        for node in cluster.proxmox
    }
    _require_unique("address", endpoints, locations)
