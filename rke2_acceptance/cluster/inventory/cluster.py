"""The typed model of a cluster and its site. The `loader` module reads it from an inventory."""

from dataclasses import dataclass, field, replace
from datetime import date, timedelta
from enum import StrEnum
from ipaddress import IPv4Address, IPv4Network, IPv6Network
from itertools import chain
from pathlib import Path
from typing import ClassVar, Final

from rke2_acceptance.cluster.inventory.access import (
    Access,
    ApiLogin,
    Endpoint,
    HostAddress,
    IpAddress,
    Login,
    Rke2Paths,
)
from rke2_acceptance.cluster.inventory.limits import Limits
from rke2_acceptance.cluster.inventory.parts import BUNDLED_PARTS, DEFAULT_PARTS, Cni, Part

__all__ = [
    "ROLES_BY_NAME",
    "Bastion",
    "Ceph",
    "Cluster",
    "Gateway",
    "GroupVars",
    "Keepalived",
    "Label",
    "Limits",
    "Network",
    "Node",
    "ProxmoxNode",
    "Role",
    "StopMethod",
    "Taint",
    "Tofu",
    "Vm",
    "Waiver",
]


@dataclass(frozen=True, slots=True)
class Vm:
    """The Proxmox node and the numeric ID of a virtual machine."""

    proxmox_node: str
    vm_id: int


@dataclass(frozen=True, slots=True)
class ProxmoxNode:
    """A Proxmox node that can be queried about its VMs, through the bastion like any other host."""

    name: str
    address: str
    port: int
    user: str  # This is root or a user who may use sudo.


@dataclass(frozen=True, slots=True)
class Gateway:
    """The NAT gateway (phase F)."""

    name: str
    address: IPv4Address
    vm: Vm | None = None


@dataclass(frozen=True, slots=True)
class Keepalived:
    """The expected keepalived settings (runbook, phase B)."""

    vrid: int
    interface: str
    advert_int: int
    script: str
    script_interval: int
    fall: int
    rise: int


@dataclass(frozen=True, slots=True)
class Ceph:
    """The Ceph cluster that is reached through the gateway (runbook, phase F)."""

    monitors: tuple[IPv4Address, ...]
    ports: tuple[int, ...]
    gateway_interface: str
    pool: str
    storage_class: str


@dataclass(frozen=True, slots=True)
class GroupVars:
    """The Ansible group variables that must agree with this inventory.

    Attributes:
        file: The path of the variables file in the infrastructure checkout.
        names: The name of the Ansible variable for each fact in `FACTS`.
    """

    FACTS: ClassVar = ("vip", "node_lan", "pods", "services", "tls_san", "server_url")

    file: str
    names: dict[str, str]


@dataclass(frozen=True, slots=True)
class Tofu:
    """The saved OpenTofu plan that connects the gateway to the Ceph network (runbook, F0).

    Attributes:
        on_workstation: Whether OpenTofu runs on the workstation instead of the bastion.
        program: The OpenTofu command on that host.
        chdir: The directory of the configuration. `~/` is the home directory on that host.
        plan: The name of the plan file in that directory.
        resource: The resource address of the gateway in the plan, or "" to find it by its VM ID.
        nics: The path to the list of network interfaces in that resource.
        bridge: The bridge of the new network interface.
        ip_config: The path to the cloud-init addresses, if the resource has them.
    """

    on_workstation: bool
    program: str
    chdir: str
    plan: str
    resource: str
    nics: tuple[str, ...]
    bridge: str
    ip_config: tuple[str, ...] = ()


class Role(StrEnum):
    """The role of a node. It also equals its name in an inventory, `server` or `agent`."""

    CONTROL_PLANE = "control-plane"
    WORKER = "worker"

    # Otherwise a test would skip the checks below `if node.role == "server":`, and pass.
    def __eq__(self, other: object) -> bool:
        return ROLES_BY_NAME.get(str(other)) is self if isinstance(other, str) else NotImplemented

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = str.__hash__


ROLES_BY_NAME: Final = {"server": Role.CONTROL_PLANE, "agent": Role.WORKER} | {
    role.value: role for role in Role
}


class StopMethod(StrEnum):
    """How a drill stops an RKE2 server.

    RKE2's unit has `KillMode=process`, so stopping only the unit leaves etcd and the API running.
    """

    UNIT = "unit"
    KILLALL = "killall"


@dataclass(frozen=True, slots=True)
class Label:
    """A label as `key=value`."""

    key: str
    value: str


@dataclass(frozen=True, slots=True)
class Node:
    """A node of the cluster. Only servers have a keepalived `vip_priority`.

    Attributes:
        name: The host name, which is also the name of the Kubernetes node.
        address: The IP address or DNS name of the node inside the cluster's network.
        role: `control-plane` or `worker`. It equals `server` or `agent` too, but not in a set.
        vm: Its Proxmox VM, if the inventory names one.
        vip_priority: Its keepalived priority. The healthy server with the highest one holds the
            VIP.
        login: How the suite logs in to the node.
        paths: Where RKE2 is installed, or None if the inventory does not say.
        has_etcd: Whether it runs etcd, provided that it is a server. Use `runs_etcd`.
        has_api_server: Whether it runs the API server, the scheduler and the controller manager,
            provided that it is a server. Use `runs_api_server`.
        other_addresses: Its further internal addresses, such as the IPv6 address of a dual-stack
            node, or the IP address if `address` is a DNS name.
        machine_id: If set, nothing runs with sudo until the host has shown this machine ID.
        unreachable_reason: If set, the node is never contacted, and its commands are UNKNOWN for
            this reason. Only discovery sets it.
        label: The label of an agent of another pool, which it has instead of `worker_label`.
    """

    name: str
    address: HostAddress
    role: Role
    vm: Vm | None = None
    vip_priority: int | None = None
    login: Login = field(default_factory=Login)
    paths: Rke2Paths | None = None
    has_etcd: bool = True
    has_api_server: bool = True
    other_addresses: tuple[IpAddress, ...] = ()
    machine_id: str | None = None
    unreachable_reason: str | None = None
    label: Label | None = None

    @property
    def data_dir(self) -> str:
        """Return RKE2's data directory as the inventory states it, or else the default one."""
        return (self.paths or Rke2Paths()).data_dir

    @property
    def runs_etcd(self) -> bool:
        """Return whether the node is a server with an etcd member."""
        return self.role is Role.CONTROL_PLANE and self.has_etcd

    @property
    def runs_api_server(self) -> bool:
        """Return whether the node is a server with an API server."""
        return self.role is Role.CONTROL_PLANE and self.has_api_server

    @property
    def ip_addresses(self) -> tuple[IpAddress, ...]:
        """Return the node's internal IP addresses. There are none if only a DNS name is known."""
        primary = () if isinstance(self.address, str) else (self.address,)
        return (*primary, *self.other_addresses)


@dataclass(frozen=True, slots=True)
class Bastion:
    """A host outside the cluster through which the nodes are reached.

    The connection uses `login`. The fields `address`, `port`, `user`, `known_hosts` and `key`
    repeat its values for custom checks, as far as the inventory states them.
    """

    name: str
    address: str
    port: int
    user: str
    lan_address: IPv4Address | None
    known_hosts: Path
    key: Path | None = None
    vm: Vm | None = None
    login: Login = field(default_factory=Login)


@dataclass(frozen=True, slots=True)
class Network:
    """The addresses of the cluster.

    Attributes:
        vip: The address that keepalived or kube-vip moves between the servers, if there is one.
        vip_prefix: The prefix length of the VIP.
        node_lan: The network of all nodes, if they share one and the inventory names it.
        pods: The IPv4 range of the pods.
        services: The IPv4 range of the Services.
        tls_san: The names and addresses that the API's certificate must have.
        ceph: The network of Ceph's monitors.
        api_port: The port of each API server.
        supervisor_port: The port of each RKE2 supervisor.
        endpoint: The shared endpoint of the API, which is the VIP by default. It is None if the
            cluster has none.
        pods_v6: The IPv6 range of the pods in a dual-stack cluster.
        services_v6: The IPv6 range of the Services in a dual-stack cluster.
        cni: The network plugin.
        domain: The DNS domain of the cluster.
        is_cni_named: Whether an inventory names the plugin, and does not rely on the default.
    """

    vip: IPv4Address | None
    vip_prefix: int
    node_lan: IPv4Network | None
    pods: IPv4Network
    services: IPv4Network
    tls_san: tuple[HostAddress, ...]
    ceph: IPv4Network | None = None
    api_port: int = 6443
    supervisor_port: int = 9345
    endpoint: Endpoint | None = None
    pods_v6: IPv6Network | None = None
    services_v6: IPv6Network | None = None
    cni: Cni = Cni.CILIUM
    domain: str = "cluster.local"
    is_cni_named: bool = field(default=False, compare=False)


@dataclass(frozen=True, slots=True)
class Waiver:
    """A waiver, which turns a known health finding into a warning until a date."""

    check: str  # The ID of a check or the code of a finding.
    object: str  # The object as the finding names it. `*` matches any characters.
    who: str
    until: date


@dataclass(frozen=True, slots=True)
class Taint:
    """A taint as `key=value:effect`."""

    key: str
    value: str
    effect: str


@dataclass(frozen=True, slots=True)
class Cluster:
    """The inventory of a cluster, which is all that the gates know before they query it.

    Attributes:
        name: The name of the cluster and of its directory of reports.
        source: The inventory file.
        versions: The expected version of each component.
        bastion: The host outside the cluster through which the nodes are reached, if there is one.
        nodes: All nodes, in inventory order.
        network: The VIP and the address ranges.
        keepalived: The expected keepalived settings.
        worker_label: The label that every worker must have, unless it has a `label` of its own.
        control_plane_taint: The taint that every server must have.
        stop_method: How a drill stops a server.
        outage_target: The server that the outage drill stops, or None to let it choose.
        limits: Timeouts and thresholds; see docs/limits.md.
        gateway: The NAT gateway, if there is one.
        images: The container images of temporary pods.
        ceph: The external Ceph cluster, if there is one.
        tofu: Where the gateway's OpenTofu plan is.
        proxmox: The Proxmox nodes that may be queried for VM snapshots.
        group_vars: The Ansible variables that must agree with the inventory.
        waivers: The health findings that are accepted for a limited time.
        gate_directories: The directories with the user's own gates and phases.
        sha256: The digest of the inventory file followed by its hosts.json.
        rehearsal: Whether a lab wrote the inventory. This sets the run's mode to `lab`.
        controller: Named paths on the workstation.
        operations: Named paths on the bastion.
        commits: The commit that each checkout must contain.
        names: The names of objects that the runbook prescribes.
        platform_namespaces: The namespaces of the platform, or None if all of them are.
        read_pod_logs: Whether the logs of the platform's failing pods are read.
        parts: The parts that the inventory lists. Use `has`, which knows the derived ones too.
        jump_hosts: The SSH servers in front of the bastion or the nodes, outermost first.
        entry_node: The node that stands in for a missing bastion; by default the first server.
        ssh_config: The SSH configuration file for aliases, or None for the user's own.
        cis_profile: Whether RKE2 runs with `profile: cis`, which restricts pods.
        discovered: Whether discovery built this object, so that there is no inventory file.
        disabled: The parts in `BUNDLED_PARTS` that are turned off.
        discovery_errors: The detections that failed. Only discovery sets them.
        vanished: What an earlier discovery saw and is now gone. Only discovery sets it.
        endpoint_error: Why discovery does not use the endpoint through which the nodes joined.
        api_was_down: Whether discovery could log in to its server, but could not list the nodes.
        is_partial: Whether `nodes` has only that server, because no earlier run knew the others.
        skipped_nodes: The nodes that a roll has taken out of `nodes`. Only a roll sets them.
        api_login: The kubeconfig of a run that has no SSH. Only discovery sets it.
    """

    name: str
    source: Path
    sha256: str
    rehearsal: bool
    versions: dict[str, str]
    bastion: Bastion | None
    nodes: tuple[Node, ...]
    network: Network
    keepalived: Keepalived | None
    worker_label: Label | None
    control_plane_taint: Taint | None
    stop_method: StopMethod | None
    limits: Limits
    gateway: Gateway | None
    controller: dict[str, Path]
    images: dict[str, str]
    operations: dict[str, str] = field(default_factory=dict)
    commits: dict[str, str] = field(default_factory=dict)
    names: dict[str, str] = field(default_factory=dict)
    ceph: Ceph | None = None
    tofu: Tofu | None = None
    proxmox: tuple[ProxmoxNode, ...] = ()
    group_vars: GroupVars | None = None
    waivers: tuple[Waiver, ...] = ()
    platform_namespaces: tuple[str, ...] | None = None
    read_pod_logs: bool = True
    parts: frozenset[Part] = DEFAULT_PARTS
    jump_hosts: tuple[Login, ...] = ()
    entry_node: str | None = None
    ssh_config: Path | None = None
    cis_profile: bool = False
    discovered: bool = False
    disabled: frozenset[Part] = frozenset()
    discovery_errors: tuple[str, ...] = ()
    vanished: tuple[str, ...] = ()
    endpoint_error: str | None = None
    skipped_nodes: tuple[Node, ...] = ()
    api_was_down: bool = False
    is_partial: bool = False
    outage_target: str | None = None
    gate_directories: tuple[Path, ...] = ()
    api_login: ApiLogin | None = None

    @property
    def is_api_only(self) -> bool:
        """Return whether the run has only a kubeconfig, and so cannot ask any host."""
        return self.api_login is not None

    @property
    def access(self) -> Access:
        """Return how much of the cluster the run can read."""
        if self.api_login is None:
            return Access.HOSTS
        return Access.PROXY if self.api_login.may_proxy else Access.OBJECTS

    @property
    def clock_offset(self) -> timedelta:
        """Return what to add to the workstation's time to compare it with the cluster's."""
        return self.api_login.clock_offset if self.api_login else timedelta()

    @property
    def is_undiscovered(self) -> bool:
        """Return whether discovery failed altogether, so that the nodes are only placeholders."""
        return bool(self.discovery_errors) and all(node.unreachable_reason for node in self.nodes)

    @property
    def with_skipped_nodes(self) -> Cluster:
        """Return the whole cluster, in which the nodes that a roll skips come last."""
        if not self.skipped_nodes:
            return self
        return replace(self, nodes=(*self.nodes, *self.skipped_nodes), skipped_nodes=())

    def has(self, part: Part) -> bool:
        """Return whether the cluster has the part, whether it is listed or derived."""
        if part in BUNDLED_PARTS:
            return part not in self.disabled
        if part is Part.SEVERAL_SERVERS:
            return len(self.control_planes) > 1
        if part is Part.WORKER_LABEL:
            return self.worker_label is not None or any(node.label for node in self.nodes)
        derived = {
            Part.BASTION: self.bastion is not None,
            Part.API_ENDPOINT: self.network.endpoint is not None,
            Part.AGENTS: any(node.role is Role.WORKER for node in self.nodes),
            Part.NETWORK_POLICY: self.network.cni not in {Cni.FLANNEL, Cni.OTHER},
            Part.SERVER_TAINT: self.control_plane_taint is not None,
            Part.ETCD: any(node.runs_etcd for node in self.nodes),
            Part.KUBECONFIG: "kubeconfig" in self.operations or Part.RUNBOOK_SITE in self.parts,
        }
        return derived.get(part, part in self.parts)

    @property
    def admin_host(self) -> str:
        """Return the name of the bastion, or of the node that stands in for it.

        Probes start there, and it keeps the lock, the log's anchors and the command-line tools.
        """
        if self.bastion:
            return self.bastion.name
        return self.entry_node or self.first_control_plane.name

    @property
    def api_endpoint(self) -> Endpoint:
        """Return the shared endpoint of the API, or the first API server's if there is none."""
        return self.network.endpoint or Endpoint(
            str(self.api_servers[0].address), self.network.api_port
        )

    @property
    def etcd_nodes(self) -> tuple[Node, ...]:
        """Return the servers that run etcd, in inventory order."""
        return tuple(node for node in self.nodes if node.runs_etcd)

    @property
    def api_servers(self) -> tuple[Node, ...]:
        """Return the servers that run an API server, in inventory order."""
        return tuple(node for node in self.nodes if node.runs_api_server)

    @property
    def vms(self) -> dict[str, Vm | None]:
        """Return the VM of each machine by name, or None where the inventory has none."""
        machines = (self.bastion, *self.nodes, self.gateway)
        return {machine.name: machine.vm for machine in machines if machine}

    def find_proxmox_node(self, vm: Vm | None) -> ProxmoxNode | None:
        """Return the Proxmox node of a VM, or None if the inventory gives no access to it."""
        return next((node for node in self.proxmox if vm and node.name == vm.proxmox_node), None)

    @property
    def vms_without_access(self) -> tuple[str, ...]:
        """Return the machines whose Proxmox node cannot be queried, in inventory order."""
        return tuple(name for name, vm in self.vms.items() if self.find_proxmox_node(vm) is None)

    @property
    def control_planes(self) -> tuple[Node, ...]:
        """Return the servers in inventory order. The first bootstraps the cluster."""
        return tuple(node for node in self.nodes if node.role is Role.CONTROL_PLANE)

    @property
    def workers(self) -> tuple[Node, ...]:
        """Return the agents of all pools in inventory order."""
        return tuple(node for node in self.nodes if node.role is Role.WORKER)

    @property
    def first_control_plane(self) -> Node:
        """Return the node that bootstraps the cluster. The others join through the VIP."""
        return next(node for node in self.nodes if node.role is Role.CONTROL_PLANE)

    def node(self, name: str) -> Node:
        """Return the node with the given name, or raise `KeyError` if there is none."""
        for node in chain(self.nodes, self.skipped_nodes):
            if node.name == name:
                return node
        raise KeyError(name)
