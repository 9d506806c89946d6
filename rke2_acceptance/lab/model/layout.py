"""The names, addresses and roles of the lab's machines, from the runbook's table of VMs."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from ipaddress import IPv4Address

VIP = "10.72.0.20"
VIP_PREFIX_LENGTH = 23
NODE_LAN_CIDR = "10.72.0.0/23"
LAN_BROADCAST = "10.72.1.255"
POD_CIDR = "10.64.0.0/14"
SERVICE_CIDR = "10.68.0.0/16"
KUBERNETES_SERVICE_IP = "10.68.0.1"
CLUSTER_DNS_IP = "10.68.0.10"
CLUSTER_DOMAIN = "cluster.local"
TLS_SAN = (VIP, "10.72.0.21", "10.72.0.22", "10.72.0.23")
RKE2_VERSION = "v1.36.3+rke2r1"
CEPH_CSI_VERSION = "3.17.1"
ETCD_VERSION = "3.6.14"
CILIUM_VERSION = "1.20.1"
SSH_USER = "ubuntu"
SSH_USER_HOME = f"/home/{SSH_USER}"


class MachineRole(StrEnum):
    """What a machine is for."""

    BASTION = "bastion"
    GATEWAY = "gateway"
    CONTROL_PLANE = "control-plane"
    WORKER = "worker"
    HYPERVISOR = "hypervisor"


@dataclass(frozen=True, slots=True)
class Machine:
    """A VM, or a Proxmox node, which is its own `proxmox_node` and has no VM ID."""

    name: str
    address: str
    role: MachineRole
    proxmox_node: str
    vm_id: int
    priority: int | None = None  # keepalived's, control planes only


@dataclass(frozen=True, slots=True)
class Layout:
    """All machines of the lab. `nodes` lists the control-plane nodes before the workers."""

    bastion: Machine
    gateway: Machine
    nodes: tuple[Machine, ...]

    @property
    def control_planes(self) -> tuple[Machine, ...]:
        """Return the three control-plane nodes, starting with the bootstrap node."""
        return tuple(node for node in self.nodes if node.role is MachineRole.CONTROL_PLANE)

    @property
    def workers(self) -> tuple[Machine, ...]:
        """Return the platform workers."""
        return tuple(node for node in self.nodes if node.role is MachineRole.WORKER)

    @property
    def machines(self) -> tuple[Machine, ...]:
        """Return every machine with an address on the node LAN."""
        return (self.bastion, self.gateway, *self.nodes)

    @property
    def hypervisors(self) -> tuple[Machine, ...]:
        """Return the Proxmox nodes that host the VMs. They are outside the node LAN."""
        names = dict.fromkeys(machine.proxmox_node for machine in self.machines)
        first = IPv4Address("203.0.113.11")
        return tuple(
            Machine(name, str(first + number), MachineRole.HYPERVISOR, name, 0)
            for number, name in enumerate(names)
        )

    @classmethod
    def from_node_count(cls, node_count: int) -> Layout:
        """Return a layout with three control-plane nodes and workers for the rest.

        Raise ValueError unless `node_count` is between 3 and 300.
        """
        if not 3 <= node_count <= 300:
            raise ValueError(f"the lab has 3 to 300 nodes, not {node_count}")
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
