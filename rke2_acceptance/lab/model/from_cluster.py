"""Builds the lab's layout from an inventory, without contacting or resolving anything in it."""

from collections.abc import Iterator
from dataclasses import replace
from ipaddress import IPv4Network, ip_address

from rke2_acceptance.inventory.access import Login, Rke2Paths
from rke2_acceptance.inventory.cluster import Cluster, Node, Role, Vm
from rke2_acceptance.inventory.parts import Part
from rke2_acceptance.lab.model.layout import MAX_NODES, Layout, Machine, MachineRole

# Machines that the inventory gives only by name get an address from the benchmarking range.
_SPARE_NETWORK = IPv4Network("198.18.0.0/16")
_DEFAULT_LAYOUT = Layout.from_node_count(3)


def build_layout(cluster: Cluster) -> Layout:
    """Return the layout that simulates the cluster, or raise ValueError if it is too large."""
    if len(cluster.nodes) > MAX_NODES:
        raise ValueError(f"the lab has at most {MAX_NODES} nodes, not {len(cluster.nodes)}")
    network, label, taint = cluster.network, cluster.worker_label, cluster.control_plane_taint
    spare = _list_spare_addresses(cluster)
    vip = str(network.vip) if network.vip else None
    endpoint_address = None
    if network.endpoint:
        host = network.endpoint.host
        endpoint_address = host if is_ip_address(host) else vip or next(spare)
    return Layout(
        bastion=_build_bastion(cluster, spare),
        gateway=_build_gateway(cluster),
        nodes=tuple(_build_node(node, spare) for node in cluster.nodes),
        jump_hosts=tuple(
            _build_machine(f"jump-host-{number}", MachineRole.JUMP_HOST, next(spare), login)
            for number, login in enumerate(cluster.jump_hosts, start=1)
        ),
        entry_node=cluster.entry_node,
        name=f"lab-{cluster.name}",
        parts=frozenset(filter(cluster.has, Part)),
        cni=network.cni,
        cis_profile=cluster.cis_profile,
        vip=vip,
        vip_prefix_length=network.vip_prefix,
        endpoint=network.endpoint,
        endpoint_address=endpoint_address,
        node_lan=str(network.node_lan) if network.node_lan else None,
        pod_cidr=str(network.pods),
        service_cidr=str(network.services),
        pod_cidr_v6=str(network.pods_v6) if network.pods_v6 else None,
        service_cidr_v6=str(network.services_v6) if network.services_v6 else None,
        domain=network.domain,
        tls_san=tuple(map(str, network.tls_san)),
        rke2_version=cluster.versions.get("rke2", _DEFAULT_LAYOUT.rke2_version),
        worker_label=(label.key, label.value) if label else None,
        server_taint=(taint.key, taint.value, taint.effect) if taint else None,
    )


def is_ip_address(text: str) -> bool:
    """Return whether the text is an IP address rather than a name."""
    try:
        ip_address(text)
    except ValueError:
        return False
    return True


def _list_spare_addresses(cluster: Cluster) -> Iterator[str]:
    """Yield unused addresses, from the node LAN as long as it has any."""
    network = cluster.network
    used = {str(address) for node in cluster.nodes for address in node.ip_addresses}
    used |= {str(network.vip), network.endpoint.host if network.endpoint else ""}
    if cluster.bastion:
        used |= {str(cluster.bastion.lan_address), cluster.bastion.address}
    if cluster.gateway:
        used.add(str(cluster.gateway.address))
    for subnet in filter(None, (network.node_lan, _SPARE_NETWORK)):
        # The first address of a network is usually its router.
        hosts = (str(host) for host in subnet.hosts() if host != subnet.network_address + 1)
        yield from (address for address in hosts if address not in used)


def _build_machine(
    name: str, role: MachineRole, address: str, login: Login, vm: Vm | None = None
) -> Machine:
    """Describe a machine that accepts the given login."""
    return Machine(
        name,
        address,
        role,
        proxmox_node=vm.proxmox_node if vm else "",
        vm_id=vm.vm_id if vm else 0,
        ssh_addresses=(login.address,) if login.address and login.address != address else (),
        user=login.user or ("ubuntu" if login.sudo else "root"),
        port=login.port or 22,
        sudo=login.sudo,
    )


def _build_bastion(cluster: Cluster, spare: Iterator[str]) -> Machine | None:
    """Describe the dedicated bastion, if the cluster has one."""
    if not (bastion := cluster.bastion):
        return None
    address = str(bastion.lan_address or next(spare))
    return _build_machine(bastion.name, MachineRole.BASTION, address, bastion.login, bastion.vm)


def _build_gateway(cluster: Cluster) -> Machine | None:
    """Describe the NAT gateway, which accepts the same user as the bastion."""
    if not (gateway := cluster.gateway):
        return None
    login = Login(user=cluster.bastion.login.user if cluster.bastion else None)
    address = str(gateway.address)
    return _build_machine(gateway.name, MachineRole.GATEWAY, address, login, gateway.vm)


def _build_node(node: Node, spare: Iterator[str]) -> Machine:
    """Describe a node of the cluster."""
    role = MachineRole.CONTROL_PLANE if node.role is Role.CONTROL_PLANE else MachineRole.WORKER
    addresses = [str(address) for address in node.ip_addresses]
    if isinstance(node.address, str) and all(":" in address for address in addresses):
        addresses.insert(0, next(spare))
    machine = _build_machine(node.name, role, addresses[0], node.login, node.vm)
    dns_names = (node.address,) if isinstance(node.address, str) else ()
    return replace(
        machine,
        priority=node.vip_priority,
        other_addresses=tuple(addresses[1:]),
        ssh_addresses=tuple(dict.fromkeys((*dns_names, *machine.ssh_addresses))),
        has_etcd=node.has_etcd,
        has_api_server=node.has_api_server,
        paths=node.paths or Rke2Paths(),
        machine_id=node.machine_id,
    )
