"""Builds the lab's layout from an inventory, without contacting or resolving anything in it."""

import hashlib
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from ipaddress import IPv4Network, ip_address

from rke2_acceptance.inventory.access import Login, Rke2Paths
from rke2_acceptance.inventory.cluster import Cluster, Node, Role, Vm
from rke2_acceptance.inventory.parts import Part
from rke2_acceptance.lab.model.layout import (
    BUNDLED_CILIUM_VERSION,
    MAX_NODES,
    RUNBOOK_OPERATIONS,
    Layout,
    Machine,
    MachineRole,
)
from rke2_acceptance.lab.model.versions import get_bundled_etcd_version

# Machines that the inventory gives only by name get an address from the benchmarking range.
_SPARE_NETWORK = IPv4Network("198.18.0.0/16")


def build_layout(cluster: Cluster) -> Layout:
    """Return the layout that simulates the cluster, or raise ValueError if the lab cannot."""
    if len(cluster.nodes) > MAX_NODES:
        raise ValueError(
            f"{cluster.source}: found {len(cluster.nodes)} nodes, "
            f"but the lab simulates at most {MAX_NODES}"
        )
    layout = _LayoutBuilder(cluster).build()
    if not cluster.has(Part.RUNBOOK_SITE):
        version = cluster.versions.get("cilium", BUNDLED_CILIUM_VERSION).removeprefix("v")
        layout = replace(layout, cilium_version=version, names=cluster.names, ceph=cluster.ceph)
    for name, count in Counter(machine.name for machine in layout.all_machines).items():
        if count > 1:
            raise ValueError(f"{cluster.source}: two machines in the lab would be named {name}")
    return layout


def normalize_ip_address(text: str) -> str | None:
    """Return the canonical form of an IP address, or None if the text is not one."""
    try:
        return str(ip_address(text))
    except ValueError:
        return None


def _derive_name(cluster: Cluster) -> str:
    """Return the name of the simulated cluster, which also names its log.

    The digest keeps it apart from real clusters, and from other versions of the same inventory.
    """
    nodes = [f"{node.name} {node.role} {node.address}" for node in cluster.nodes]
    shape = [cluster.name, cluster.network.cni, *filter(cluster.has, Part), *nodes]
    return f"lab-{cluster.name[:40]}-{hashlib.sha256(' '.join(shape).encode()).hexdigest()[:6]}"


class _LayoutBuilder:
    """Turns an inventory into a layout, and makes up the addresses that it does not state."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster, network = cluster, cluster.network
        self._used = {str(address) for node in cluster.nodes for address in node.ip_addresses}
        self._used |= {str(node.address) for node in cluster.nodes}
        self._used |= {str(network.vip), network.endpoint.host if network.endpoint else ""}
        self._used |= {str(cluster.bastion.lan_address)} if cluster.bastion else set()
        self._used |= {str(cluster.gateway.address)} if cluster.gateway else set()
        self._outside = self._iterate_spare_addresses(_SPARE_NETWORK)
        self._inside = self._iterate_spare_addresses(network.node_lan, _SPARE_NETWORK)

    def build(self) -> Layout:
        """Return the layout of the cluster."""
        cluster, network = self._cluster, self._cluster.network
        label, taint = cluster.worker_label, cluster.control_plane_taint
        is_site = cluster.has(Part.RUNBOOK_SITE)
        version = cluster.versions.get("rke2", Layout.rke2_version)
        etcd_version = get_bundled_etcd_version(version)
        layout = Layout(
            nodes=tuple(map(self._build_node, cluster.nodes)),
            bastion=self._build_bastion(),
            gateway=self._build_gateway(),
            jump_hosts=self._build_jump_hosts(),
            entry_node=cluster.entry_node,
            name=_derive_name(cluster),
            parts=frozenset(filter(cluster.has, Part)),
            cni=network.cni,
            cis_profile=cluster.cis_profile,
            vip_prefix_length=network.vip_prefix,
            node_lan=str(network.node_lan) if network.node_lan else None,
            pod_cidr=str(network.pods),
            service_cidr=str(network.services),
            pod_cidr_v6=str(network.pods_v6) if network.pods_v6 else None,
            service_cidr_v6=str(network.services_v6) if network.services_v6 else None,
            domain=network.domain,
            tls_san=tuple(map(str, network.tls_san)),
            rke2_version=version,
            etcd_version=cluster.versions.get("etcd", etcd_version).removeprefix("v"),
            worker_label=(label.key, label.value) if label else None,
            server_taint=(taint.key, taint.value, taint.effect) if taint else None,
            keepalived=cluster.keepalived,
            operations=RUNBOOK_OPERATIONS if is_site else cluster.operations,
        )
        return self._add_endpoint(layout)

    def _add_endpoint(self, layout: Layout) -> Layout:
        """Return the layout with its endpoint, and with the VIP or load balancer that serves it."""
        network = self._cluster.network
        endpoint, vip = network.endpoint, str(network.vip) if network.vip else None
        if endpoint is None:
            return replace(layout, vip=vip, endpoint=None, endpoint_address=None)
        nodes = {
            name: node.address
            for node in layout.nodes
            for name in (node.name, *node.ssh_addresses, *node.ip_addresses)
        }
        address = nodes.get(endpoint.host) or normalize_ip_address(endpoint.host) or vip
        address = address or next(self._inside)
        moves = layout.has(Part.KEEPALIVED) or layout.has(Part.KUBE_VIP)
        vip = (vip or address) if moves else None
        load_balancer = Machine("lab-load-balancer", address, MachineRole.LOAD_BALANCER)
        return replace(
            layout,
            vip=vip,
            endpoint=endpoint,
            endpoint_address=address,
            load_balancer=None if address == vip or address in nodes else load_balancer,
            tls_san=tuple(dict.fromkeys((*layout.tls_san, endpoint.host))),
        )

    def _iterate_spare_addresses(self, *networks: IPv4Network | None) -> Iterator[str]:
        """Yield the unused addresses of the networks, and mark each one as used."""
        for network in filter(None, networks):
            # The first address of a network is usually its router.
            for host in network.hosts():
                if host != network.network_address + 1 and str(host) not in self._used:
                    self._used.add(str(host))
                    yield str(host)

    def _build_machine(
        self, name: str, role: MachineRole, address: str, login: Login, vm: Vm | None = None
    ) -> Machine:
        """Describe a machine that accepts the given login."""
        # A forwarded port on loopback, or on an address that hosts share, identifies no machine.
        external = login.address or ""
        is_local = external in ("", "localhost", "::1") or external.startswith("127.")
        is_own = not is_local and external not in self._used
        self._used.add(external)
        return Machine(
            name,
            address,
            role,
            proxmox_node=vm.proxmox_node if vm else "",
            vm_id=vm.vm_id if vm else 0,
            ssh_addresses=(external,) if is_own else (),
            user=login.user or ("ubuntu" if login.sudo else "root"),
            port=login.port or 22,
            sudo=login.sudo,
            via=login.via,
        )

    def _build_jump_hosts(self) -> tuple[Machine, ...]:
        """Describe the jump hosts behind the lab's front door, or none if the bastion is that."""
        cluster, role = self._cluster, MachineRole.JUMP_HOST
        if cluster.bastion and not cluster.jump_hosts:
            return ()
        names = ["lab-front-door", *(f"lab-jump-{n + 1}" for n in range(len(cluster.jump_hosts)))]
        return tuple(
            self._build_machine(name, role, next(self._outside), login)
            for name, login in zip(names, (Login(), *cluster.jump_hosts), strict=True)
        )

    def _build_bastion(self) -> Machine | None:
        """Describe the dedicated bastion, if the cluster has one."""
        if not (bastion := self._cluster.bastion):
            return None
        address, role = str(bastion.lan_address or next(self._inside)), MachineRole.BASTION
        return self._build_machine(bastion.name, role, address, bastion.login, bastion.vm)

    def _build_gateway(self) -> Machine | None:
        """Describe the NAT gateway, which accepts the same user as the bastion."""
        bastion, gateway = self._cluster.bastion, self._cluster.gateway
        if not gateway:
            return None
        login, role = Login(user=bastion.login.user if bastion else None), MachineRole.GATEWAY
        return self._build_machine(gateway.name, role, str(gateway.address), login, gateway.vm)

    def _build_node(self, node: Node) -> Machine:
        """Describe a node of the cluster."""
        role = MachineRole.CONTROL_PLANE if node.role is Role.CONTROL_PLANE else MachineRole.WORKER
        addresses = [str(address) for address in node.ip_addresses]
        dns_names = (node.address,) if isinstance(node.address, str) else ()
        if dns_names and all(":" in address for address in addresses):
            addresses.insert(0, next(self._inside))
        machine = self._build_machine(node.name, role, addresses[0], node.login, node.vm)
        return replace(
            machine,
            priority=node.vip_priority,
            other_addresses=tuple(addresses[1:]),
            ssh_addresses=(*dns_names, *machine.ssh_addresses),
            has_etcd=node.has_etcd,
            has_api_server=node.has_api_server,
            paths=node.paths or Rke2Paths(),
            machine_id=node.machine_id,
        )
