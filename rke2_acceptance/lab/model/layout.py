"""The machines, addresses and parts of the simulated cluster: the runbook's, or an inventory's."""

import hashlib
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import cached_property
from ipaddress import IPv4Address, IPv4Network, IPv6Network, ip_address, ip_network

from rke2_acceptance.cluster.inventory.access import Endpoint, Login, Rke2Paths
from rke2_acceptance.cluster.inventory.cluster import Ceph, Cluster, Keepalived, Node, Role, Vm
from rke2_acceptance.cluster.inventory.parts import DEFAULT_PARTS, LISTED_PARTS, Cni, Part
from rke2_acceptance.lab.model.versions import get_bundled_etcd_version

_MAX_NODES = 300
RUNBOOK_KEEPALIVED = Keepalived(51, "eth0", 1, "/etc/keepalived/check_rke2_api.sh", 2, 3, 2)
_RUNBOOK_OPERATIONS = {
    "infrastructure": "~/wetopi-infrastructure",
    "ansible_playbook": "~/wetopi-infrastructure/.venv/bin/ansible-playbook",
    "hosts_json": "~/wetopi-infrastructure/ansible/inventories/prod/hosts.json",
    "bin": "~/bin",
    "kubeconfig": "~/secrets/rke2-admin-kubeconfig",
    "snapshots": "~/rke2-snapshots",
}

CEPH_CSI_VERSION = "3.17.1"
ETCD_VERSION = "3.6.14"
CILIUM_VERSION = "1.20.1"
BUNDLED_CILIUM_VERSION = "1.19.6"

# Machines that the inventory gives only by name get an address from the benchmarking range.
_SPARE_NETWORK = IPv4Network("198.18.0.0/16")


class MachineRole(StrEnum):
    """What a machine is for."""

    BASTION = "bastion"
    GATEWAY = "gateway"
    CONTROL_PLANE = "control-plane"
    WORKER = "worker"
    HYPERVISOR = "hypervisor"
    JUMP_HOST = "jump-host"
    LOAD_BALANCER = "load-balancer"


@dataclass(frozen=True, slots=True)
class Machine:
    """A simulated machine.

    Attributes:
        name: The host name.
        address: Its primary IP address. The lab makes one up if the inventory has only a name.
        role: What it is for.
        proxmox_node: The Proxmox node that hosts it, if any. A Proxmox node is its own.
        vm_id: The ID of its VM, or 0 if it has none.
        priority: Its keepalived priority, if it runs keepalived.
        other_addresses: Its further internal addresses, such as an IPv6 address.
        ssh_addresses: The DNS names and external addresses that also lead to it.
        has_etcd: Whether it runs etcd, provided that it is a server. Use `runs_etcd`.
        has_api_server: Whether it runs the API server, provided that it is a server.
        paths: Where RKE2 is installed, provided that it is a node.
        user: The user that can log in.
        port: The port of its SSH server.
        sudo: Whether the sudo program is installed.
        machine_id: The contents of /etc/machine-id, or None to derive them from the seed.
        via: The machine through which the operator reaches it, or None for the usual way.
        label: The key and value of its own label, if it is an agent of another pool.
    """

    name: str
    address: str
    role: MachineRole
    proxmox_node: str = ""
    vm_id: int = 0
    priority: int | None = None
    other_addresses: tuple[str, ...] = ()
    ssh_addresses: tuple[str, ...] = ()
    has_etcd: bool = True
    has_api_server: bool = True
    paths: Rke2Paths = field(default_factory=Rke2Paths)
    user: str = "ubuntu"
    port: int = 22
    sudo: bool = True
    machine_id: str | None = None
    via: str | None = None
    label: tuple[str, str] | None = None

    @property
    def runs_etcd(self) -> bool:
        """Return whether the machine is a server with an etcd member."""
        return self.role is MachineRole.CONTROL_PLANE and self.has_etcd

    @property
    def runs_api_server(self) -> bool:
        """Return whether the machine is a server with an API server."""
        return self.role is MachineRole.CONTROL_PLANE and self.has_api_server

    @property
    def ip_addresses(self) -> tuple[str, ...]:
        """Return the machine's internal IP addresses, starting with the primary one."""
        return (self.address, *self.other_addresses)

    @property
    def ssh_address(self) -> str:
        """Return the name or address at which the operator reaches the machine."""
        return self.ssh_addresses[-1] if self.ssh_addresses else self.address

    @property
    def unit_directory(self) -> str:
        """Return the directory in which RKE2's installer puts its systemd units."""
        prefix = self.paths.prefix
        is_standard = prefix in ("/usr", "/usr/local")
        return f"{prefix}/lib/systemd/system" if is_standard else "/etc/systemd/system"

    @property
    def home(self) -> str:
        """Return the home directory of the user that can log in."""
        return "/root" if self.user == "root" else f"/home/{self.user}"


@dataclass(frozen=True)
class Layout:
    """Everything about the simulated cluster that does not change while the lab runs.

    The defaults are those of the runbook.

    Attributes:
        bastion: The dedicated bastion, if there is one. Use `admin_host` for its stand-in.
        gateway: The NAT gateway, if there is one.
        nodes: The nodes of the cluster.
        jump_hosts: The SSH servers in front of the bastion or the nodes, outermost first.
        load_balancer: The machine that serves the endpoint, unless the VIP or a node does.
        entry_node: The node that stands in for a missing bastion; by default the first server.
        name: The name of the cluster in the inventory that the lab writes.
        parts: All parts that the cluster has, including the derived ones.
        cni: The network plugin.
        cis_profile: Whether RKE2 runs with `profile: cis`.
        vip: The address that keepalived or kube-vip moves between the servers, if any.
        vip_prefix_length: The prefix length of the VIP.
        endpoint: The shared endpoint of the API, if any. Without a VIP it is a load balancer.
        endpoint_address: The IP address to which the endpoint's host resolves.
        node_lan: The network of all nodes, if they share one.
        pod_cidr: The IPv4 range of the pods.
        service_cidr: The IPv4 range of the Services.
        pod_cidr_v6: The IPv6 range of the pods in a dual-stack cluster.
        service_cidr_v6: The IPv6 range of the Services in a dual-stack cluster.
        domain: The DNS domain of the cluster.
        tls_san: The value of RKE2's `tls-san` setting.
        rke2_version: The version of RKE2.
        etcd_version: The version of etcd.
        worker_label: The key and value of the label that every worker has, if any.
        server_taint: The key, value and effect of the taint that every server has, if any.
        keepalived: The settings of keepalived, or None if they are not the runbook's kind.
        operations: The named paths on the admin host, as an inventory states them.
        cilium_version: The version of Cilium, provided that it is the network plugin.
        names: The inventory's `names` table. A runbook site has the lab's own names instead.
        ceph: The inventory's `ceph` table. A runbook site has the lab's own Ceph instead.
        reviewed_files: The path and the text of each infrastructure file that a scenario replaces.
    """

    bastion: Machine | None
    gateway: Machine | None
    nodes: tuple[Machine, ...]
    jump_hosts: tuple[Machine, ...] = ()
    load_balancer: Machine | None = None
    entry_node: str | None = None
    name: str = "lab"
    parts: frozenset[Part] = frozenset(Part) - (LISTED_PARTS - DEFAULT_PARTS)
    cni: Cni = Cni.CILIUM
    cis_profile: bool = False
    vip: str | None = "10.72.0.20"
    vip_prefix_length: int = 23
    endpoint: Endpoint | None = field(default_factory=lambda: Endpoint("10.72.0.20"))
    endpoint_address: str | None = "10.72.0.20"
    node_lan: str | None = "10.72.0.0/23"
    pod_cidr: str = "10.64.0.0/14"
    service_cidr: str = "10.68.0.0/16"
    pod_cidr_v6: str | None = None
    service_cidr_v6: str | None = None
    domain: str = "cluster.local"
    tls_san: tuple[str, ...] = ("10.72.0.20", "10.72.0.21", "10.72.0.22", "10.72.0.23")
    rke2_version: str = "v1.36.3+rke2r1"
    etcd_version: str = ETCD_VERSION
    worker_label: tuple[str, str] | None = ("wetopi.io/role", "platform")
    server_taint: tuple[str, str, str] | None = (
        "node-role.kubernetes.io/control-plane",
        "true",
        "NoSchedule",
    )
    keepalived: Keepalived | None = RUNBOOK_KEEPALIVED
    operations: dict[str, str] = field(default_factory=_RUNBOOK_OPERATIONS.copy, hash=False)
    cilium_version: str = CILIUM_VERSION
    names: dict[str, str] = field(default_factory=dict, hash=False)
    ceph: Ceph | None = None
    reviewed_files: tuple[tuple[str, str], ...] = ()

    def has(self, part: Part) -> bool:
        """Return whether the cluster has the part."""
        return part in self.parts

    @property
    def is_default(self) -> bool:
        """Return whether this is the lab's own cluster rather than that of an inventory."""
        return self.name == Layout.name

    @property
    def control_planes(self) -> tuple[Machine, ...]:
        """Return all servers, starting with the bootstrap node."""
        return tuple(node for node in self.nodes if node.role is MachineRole.CONTROL_PLANE)

    @property
    def etcd_nodes(self) -> tuple[Machine, ...]:
        """Return the servers that run etcd."""
        return tuple(node for node in self.nodes if node.runs_etcd)

    @property
    def api_servers(self) -> tuple[Machine, ...]:
        """Return the servers that run an API server."""
        return tuple(node for node in self.nodes if node.runs_api_server)

    @property
    def workers(self) -> tuple[Machine, ...]:
        """Return the agents."""
        return tuple(node for node in self.nodes if node.role is MachineRole.WORKER)

    @property
    def admin_host(self) -> Machine:
        """Return the bastion, or the node that stands in for it."""
        entry = (node for node in self.nodes if node.name == self.entry_node)
        return self.bastion or next(entry, self.control_planes[0])

    @property
    def bootstrap_server(self) -> Machine:
        """Return the server that started the cluster, and therefore joined no other."""
        return (self.etcd_nodes or self.control_planes)[0]

    @property
    def front_door(self) -> Machine:
        """Return the machine whose SSH server is on loopback. All others are behind it."""
        return self.jump_hosts[0] if self.jump_hosts else self.admin_host

    @property
    def interface(self) -> str:
        """Return the name of the nodes' network interface."""
        return self.keepalived.interface if self.keepalived else "eth0"

    @property
    def machines(self) -> tuple[Machine, ...]:
        """Return the bastion and the gateway, if they exist, and the nodes."""
        return tuple(machine for machine in (self.bastion, self.gateway, *self.nodes) if machine)

    @property
    def hypervisors(self) -> tuple[Machine, ...]:
        """Return the Proxmox nodes that host the VMs. They are outside the node LAN."""
        names = dict.fromkeys(machine.proxmox_node for machine in self.machines if machine.vm_id)
        # The addresses of an inventory can be documentation addresses too.
        first = IPv4Address("203.0.113.11" if self.is_default else "198.19.0.11")
        return tuple(
            Machine(name, str(first + n), MachineRole.HYPERVISOR, name, user=self.admin_host.user)
            for n, name in enumerate(names)
        )

    @cached_property
    def all_machines(self) -> tuple[Machine, ...]:
        """Return every simulated machine, whether or not it belongs to the cluster."""
        load_balancers = (self.load_balancer,) if self.load_balancer else ()
        return (*self.machines, *self.hypervisors, *self.jump_hosts, *load_balancers)

    @cached_property
    def address_by_name(self) -> dict[str, str]:
        """Map each host name, DNS name and external address to the address that it leads to."""
        addresses = {"localhost": "127.0.0.1"}
        for machine in self.all_machines:
            addresses |= dict.fromkeys((machine.name, *machine.ssh_addresses), machine.address)
        if self.endpoint and self.endpoint_address:
            addresses[self.endpoint.host] = self.endpoint_address
        return {name.lower(): address for name, address in addresses.items()}

    def get_subnet(self, address: str) -> IPv4Network | IPv6Network:
        """Return the node LAN if it contains the address, or else the /24 or /64 around it."""
        if self.node_lan and ip_address(address) in ip_network(self.node_lan):
            return ip_network(self.node_lan)
        return ip_network(f"{address}/{64 if ':' in address else 24}", strict=False)

    def get_operations_path(self, key: str) -> str | None:
        """Return the absolute path of an entry of `operations`, or None if there is none."""
        path = self.operations.get(key)
        return self.admin_host.home + path[1:] if path and path.startswith("~") else path

    def list_certificate_names(self, machine: Machine) -> tuple[str, ...]:
        """Return the names in a server's API certificate: `tls-san` and RKE2's defaults."""
        service = "kubernetes.default.svc"
        addresses = ("127.0.0.1", self.kubernetes_service_ip, *machine.ip_addresses)
        names = ("localhost", "kubernetes", "kubernetes.default", service)
        defaults = (*addresses, machine.name, *names, f"{service}.{self.domain}")
        return tuple(dict.fromkeys((*self.tls_san, *defaults)))

    @property
    def api_endpoint(self) -> Endpoint:
        """Return the shared endpoint of the API, or the first API server's if there is none."""
        return self.endpoint or Endpoint(self.api_servers[0].address)

    @property
    def join_endpoint(self) -> Endpoint:
        """Return the supervisor through which the nodes join, which is RKE2's `server` setting."""
        host = self.endpoint.host if self.endpoint else self.bootstrap_server.address
        return Endpoint(host, 9345)

    @property
    def kubernetes_service_ip(self) -> str:
        """Return the address of the `kubernetes` Service."""
        return str(ip_network(self.service_cidr).network_address + 1)

    @property
    def cluster_dns_ip(self) -> str:
        """Return the address of the cluster's DNS Service."""
        return str(ip_network(self.service_cidr).network_address + 10)

    @classmethod
    def from_node_count(cls, node_count: int) -> Layout:
        """Return the runbook's layout with three servers and workers for the rest.

        Raise ValueError unless `node_count` is between 3 and 300.
        """
        if not 3 <= node_count <= _MAX_NODES:
            raise ValueError(f"the lab has 3 to {_MAX_NODES} nodes, not {node_count}")
        return cls(
            Machine("wetopi-ops01", "10.72.0.10", MachineRole.BASTION, "ns3249468", 8001),
            Machine("wetopi-natgw01", "10.72.0.2", MachineRole.GATEWAY, "ns3243421", 8031),
            (*_CONTROL_PLANES, *map(_build_worker, range(1, node_count - 2))),
        )


_CONTROL_PLANES = (
    Machine("rke-cp01", "10.72.0.21", MachineRole.CONTROL_PLANE, "ns3243421", 8011, priority=150),
    Machine("rke-cp02", "10.72.0.22", MachineRole.CONTROL_PLANE, "ns3226939", 8012, priority=100),
    Machine("rke-cp03", "10.72.0.23", MachineRole.CONTROL_PLANE, "ns3214108", 8013, priority=50),
)


def _build_worker(number: int) -> Machine:
    """Describe the worker VM with this number: its name, address, hypervisor and ID."""
    address = str(IPv4Address("10.72.0.40") + number)
    hypervisor = ("ns31826929", "ns3226931", "ns31826925")[(number - 1) % 3]
    # Skip the gateway's VM ID, which lies in the workers' range.
    vm_id = number + (8020 if number <= 10 else 8090)
    return Machine(f"rke-platform{number:02}", address, MachineRole.WORKER, hypervisor, vm_id)


def build_layout(cluster: Cluster) -> Layout:
    """Return the layout that simulates the cluster, or raise ValueError if the lab cannot."""
    if len(cluster.nodes) > _MAX_NODES:
        raise ValueError(
            f"{cluster.source}: found {len(cluster.nodes)} nodes, "
            f"but the lab simulates at most {_MAX_NODES}"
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
            operations=_RUNBOOK_OPERATIONS if is_site else cluster.operations,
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
            label=(node.label.key, node.label.value) if node.label else None,
        )
