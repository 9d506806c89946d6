"""What must hold between the values of an inventory, whatever each says by itself."""

from collections.abc import Iterable, Mapping
from ipaddress import IPv4Address
from itertools import combinations

import yaml

from rke2_acceptance.inventory.cluster import Bastion, Cluster, Gateway, Node, Role
from rke2_acceptance.inventory.document import Location, YamlValue


def collect_key_locations(root: YamlValue) -> dict[str, Location]:
    """Where each dotted key of a tree stands."""
    found = {root.location.key: root.location}
    children: Iterable[YamlValue] = ()
    if isinstance(root.node, yaml.MappingNode):
        children = root.as_table().entries.values()
    elif isinstance(root.node, yaml.SequenceNode) and root.node.value:
        children = root.items()
    for child in children:
        found |= collect_key_locations(child)
    return found


def validate_cluster(cluster: Cluster, locations: Mapping[str, Location]) -> None:
    """Raise the first contradiction as an `InventoryError`, `locations` the place of its dotted key."""
    nodes = {f"nodes[{index}]": node for index, node in enumerate(cluster.nodes)}
    machines: dict[str, Node | Bastion | Gateway] = {**nodes, "bastion": cluster.bastion}
    lan = {f"{key}.address": node.address for key, node in nodes.items()}
    lan["bastion.lan_address"] = cluster.bastion.lan_address
    if cluster.gateway:
        machines["gateway"], lan["gateway.address"] = cluster.gateway, cluster.gateway.address
    _require_unique("name", {f"{key}.name": each.name for key, each in machines.items()}, locations)
    _require_unique(
        "VM id", {f"{key}.vm_id": e.vm.vm_id for key, e in machines.items() if e.vm}, locations
    )
    _validate_roles(cluster, locations)
    _validate_networks(cluster, locations)
    _validate_lan_addresses(cluster, lan | {"network.vip": cluster.network.vip}, locations)
    for further in (
        _validate_tls_san,
        _validate_ports,
        _validate_ceph_monitors,
        _validate_proxmox_nodes,
    ):
        further(cluster, locations)


def _require_unique(
    description: str, values: Mapping[str, object], locations: Mapping[str, Location]
) -> None:
    """No two of these are equal; told at whichever stands later in the file."""
    for first, second in combinations(values, 2):
        if values[first] == values[second]:
            earlier, later = sorted(
                (locations[first], locations[second]), key=lambda spot: spot.line
            )
            raise later.error(
                f"found {values[first]}, which is also {earlier.key} in line {earlier.line}; "
                f"expected a different {description} for each"
            )


def _validate_roles(cluster: Cluster, locations: Mapping[str, Location]) -> None:
    if (count := len(cluster.control_planes)) % 2 == 0:
        why = "etcd's quorum needs a majority"
        raise locations["nodes"].error(
            f"found {count} control planes, expected an odd number: {why}"
        )
    holders: dict[str, int] = {}
    for index, node in enumerate(cluster.nodes):
        key = f"nodes[{index}].vip_priority"
        if node.vip_priority is not None:
            if node.role is Role.WORKER:
                raise locations[key].error("found on a worker, expected on control planes only")
            holders[key] = node.vip_priority
        elif node.role is Role.CONTROL_PLANE:
            why = f"expected keepalived's priority of {node.name}"
            raise locations[f"nodes[{index}]"].missing_key_error("vip_priority", why)
    _require_unique("priority", holders, locations)


def _validate_networks(cluster: Cluster, locations: Mapping[str, Location]) -> None:
    net = cluster.network
    named = {"node_lan": net.node_lan, "pods": net.pods, "services": net.services, "ceph": net.ceph}
    cidrs = {locations[f"network.{key}"]: cidr for key, cidr in named.items() if cidr}
    for pair in combinations(cidrs, 2):
        earlier, later = sorted(pair, key=lambda spot: spot.line)
        if cidrs[earlier].overlaps(cidrs[later]):
            found = f"found {cidrs[later]}, which overlaps {earlier.key} {cidrs[earlier]}"
            raise later.error(f"{found} in line {earlier.line}; expected disjoint networks")


def _validate_lan_addresses(
    cluster: Cluster, addresses: Mapping[str, IPv4Address], locations: Mapping[str, Location]
) -> None:
    _require_unique("address", addresses, locations)
    lan = cluster.network.node_lan
    reserved = (lan.network_address, lan.broadcast_address) if lan.prefixlen < 31 else ()
    for key, address in addresses.items():
        if address not in lan or address in reserved:
            expected = f"the address of a machine in network.node_lan {lan}"
            raise locations[key].error(f"found {address}, expected {expected}")
    for index, node in enumerate(cluster.nodes):
        if cluster.bastion.address == str(node.address):
            found = f"found {node.address}, which is also nodes[{index}].address"
            spot = locations.get("bastion.address", locations["bastion"])
            raise spot.error(f"{found}; expected the bastion's own address")


def _validate_tls_san(cluster: Cluster, locations: Mapping[str, Location]) -> None:
    san = cluster.network.tls_san
    _require_unique(
        "address", {f"network.tls_san[{index}]": each for index, each in enumerate(san)}, locations
    )
    wanted = {"network.vip": cluster.network.vip}
    wanted |= {node.name: node.address for node in cluster.control_planes}
    for owner, address in wanted.items():
        if address not in san:
            raise locations["network.tls_san"].error(
                f"found no {address}, expected the VIP and every control plane ({owner} is missing)"
            )


def _validate_ports(cluster: Cluster, locations: Mapping[str, Location]) -> None:
    network = cluster.network
    if network.api_port == network.supervisor_port:
        spot = locations.get(
            "network.supervisor_port", locations.get("network.api_port", locations["network"])
        )
        raise spot.error(
            f"found {network.supervisor_port} for the API and the supervisor, "
            "expected two different ports"
        )


def _validate_ceph_monitors(cluster: Cluster, locations: Mapping[str, Location]) -> None:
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
    hosting = {vm.proxmox_node for vm in cluster.vms.values() if vm}
    for node in cluster.proxmox:
        spot = locations[f"proxmox.{node.name}"]
        if node.name not in hosting:
            raise spot.error(
                "no VM of this inventory is on it, expected one that a `proxmox_node` names"
            )
        if node.name in cluster.vms:
            raise spot.error("is also a machine of this inventory, expected a name of its own")
    places = {f"proxmox.{n.name}.address": f"{n.address} port {n.port}" for n in cluster.proxmox}
    _require_unique("address", places, locations)
