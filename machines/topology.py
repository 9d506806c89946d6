"""The machines and addresses of the lab.

The names and the node LAN come from the apply runbook (section 0, items 6 and 7, and the keepalived
design facts of phase B). The WAN uses a documentation range.
"""

from dataclasses import dataclass
from enum import StrEnum
from ipaddress import IPv4Address, IPv4Interface, IPv4Network
from typing import Final

from machines.errors import LabError

CLUSTER_NAME: Final = "wetopi-machines"
RKE2_VERSION: Final = "v1.36.3+rke2r1"
"""The runbook's version, whose Kubernetes programs are compiled."""
PREBUILT_VERSION: Final = "v1.34.3+rke2r1"
"""The default version of the runbook's lab, whose Kubernetes programs come from conda-forge."""
UPGRADE_VERSION: Final = "v1.36.4+rke2r1"
"""The target of the `upgrade` stage, which is built from the sources of `RKE2_VERSION`."""
POD_LAB_VERSION: Final = "v1.34.0+rke2r1"
"""The version of the lab with real pods, whose Kubernetes programs are prebuilt."""
POD_LAB_UPGRADE_VERSION: Final = PREBUILT_VERSION
POD_LAB_VERSIONS: Final = (POD_LAB_VERSION, POD_LAB_UPGRADE_VERSION)
ETCD_VERSION: Final = "3.6.14"
COREDNS_VERSION: Final = "1.13.1"
CILIUM_VERSION: Final = "1.20.1"
OPENTOFU_VERSION: Final = "1.11.5"
ARGOCD_VERSION: Final = "3.4.3"

NODE_LAN: Final = IPv4Network("10.72.0.0/23")
POD_NETWORK: Final = IPv4Network("10.64.0.0/14")
SERVICE_NETWORK: Final = IPv4Network("10.68.0.0/16")
VIP: Final = IPv4Interface("10.72.0.20/23")
DNS_SERVICE_IP: Final = SERVICE_NETWORK.network_address + 10
API_SERVICE_IP: Final = SERVICE_NETWORK.network_address + 1
API_PORT: Final = 6443
SUPERVISOR_PORT: Final = 9345
VRID: Final = 51

WAN_BASTION: Final = IPv4Interface("192.0.2.10/24")
WAN_WORKSTATION: Final = IPv4Interface("192.0.2.2/24")
WAN_GATEWAY: Final = IPv4Interface("192.0.2.31/24")
WAN_ROUTER: Final = IPv4Interface("192.0.2.1/24")
"""The router to the Internet, which reports every other address as unreachable."""

CEPH_LAN: Final = IPv4Network("192.168.96.0/20")
CEPH_GATEWAY: Final = IPv4Interface("192.168.96.31/20")
"""The gateway's allocated address in Ceph's network (runbook, F1 gate a)."""
CEPH_INTERFACE: Final = "eth2"
CEPH_PORTS: Final = (3300, 6789)
SSH_USER: Final = "ubuntu"

WORKER_LABEL: Final = "wetopi.io/role=platform"
CONTROL_PLANE_TAINT: Final = "node-role.kubernetes.io/control-plane=true:NoSchedule"

IN_CONTAINER_SCRIPT: Final = "/usr/local/lib/machines-lab/in-container"
"""The script that kwok runs for every exec, with the namespace, pod, container and command."""


class MachineRole(StrEnum):
    """The role of a machine in the cluster."""

    BASTION = "bastion"
    CONTROL_PLANE = "control-plane"
    WORKER = "worker"
    GATEWAY = "gateway"
    MONITOR = "monitor"


class Phase(StrEnum):
    """How far the cluster is installed.

    In order: not at all, only cp01, all control planes, the workers too, and the routing to Ceph.
    """

    ZERO = "0"
    B = "b"
    C = "c"
    D = "d"
    F = "f"

    def includes(self, phase: Phase) -> bool:
        """Return whether reaching this phase implies that `phase` was reached too."""
        return self >= phase


@dataclass(frozen=True, slots=True)
class Machine:
    """One machine. `address` is its address in `lan`, and `vip_priority` is for keepalived."""

    name: str
    kind: MachineRole
    address: IPv4Address
    vip_priority: int = 0

    @property
    def lan(self) -> IPv4Network:
        """Return the machine's network, which is the node LAN except for the Ceph monitor."""
        return CEPH_LAN if self.kind is MachineRole.MONITOR else NODE_LAN

    @property
    def interface(self) -> IPv4Interface:
        """Return the address with the prefix length of its network."""
        return IPv4Interface(f"{self.address}/{self.lan.prefixlen}")


BASTION: Final = Machine("wetopi-ops01", MachineRole.BASTION, IPv4Address("10.72.0.10"))
CONTROL_PLANES: Final = (
    Machine("rke-cp01", MachineRole.CONTROL_PLANE, IPv4Address("10.72.0.21"), 150),
    Machine("rke-cp02", MachineRole.CONTROL_PLANE, IPv4Address("10.72.0.22"), 100),
    Machine("rke-cp03", MachineRole.CONTROL_PLANE, IPv4Address("10.72.0.23"), 50),
)
SPARE_SERVER: Final = Machine("rke-cp04", MachineRole.CONTROL_PLANE, IPv4Address("10.72.0.24"), 50)
"""A server that exists only once it has replaced the third one after a restore."""
WORKERS: Final = (
    Machine("rke-platform01", MachineRole.WORKER, IPv4Address("10.72.0.41")),
    Machine("rke-platform02", MachineRole.WORKER, IPv4Address("10.72.0.42")),
    Machine("rke-platform03", MachineRole.WORKER, IPv4Address("10.72.0.43")),
)
NODES: Final = (*CONTROL_PLANES, *WORKERS)
GATEWAY: Final = Machine("wetopi-natgw01", MachineRole.GATEWAY, IPv4Address("10.72.0.2"))
MONITOR: Final = Machine("ceph-mon01", MachineRole.MONITOR, IPv4Address("192.168.96.10"))
MACHINES: Final = (BASTION, *CONTROL_PLANES, *WORKERS, GATEWAY)
"""The machines that the inventory names and that every `up` starts."""

WAN_ADDRESSES: Final = {BASTION: WAN_BASTION, GATEWAY: WAN_GATEWAY}
TLS_SAN: Final = (VIP.ip, *(machine.address for machine in CONTROL_PLANES))


def list_applied_servers(phase: Phase) -> tuple[Machine, ...]:
    """Return the control planes that run RKE2 and keepalived after `phase`, in join order."""
    if phase is Phase.ZERO:
        return ()
    return CONTROL_PLANES[:1] if phase is Phase.B else CONTROL_PLANES


def list_joined_workers(phase: Phase) -> tuple[Machine, ...]:
    """Return the workers that have joined after `phase`, in join order."""
    return WORKERS if phase.includes(Phase.D) else ()


def list_running_machines(phase: Phase) -> tuple[Machine, ...]:
    """Return the machines that are running after `phase`."""
    return (*MACHINES, MONITOR) if phase.includes(Phase.F) else MACHINES


def get_machine(name: str) -> Machine:
    """Return the machine with this name or unambiguous suffix, such as `cp01`.

    Raises:
        LabError: No machine, or more than one, has this suffix.
    """
    machines = (*MACHINES, MONITOR, SPARE_SERVER)
    matches = [machine for machine in machines if machine.name.endswith(name)] if name else []
    if len(matches) == 1:
        return matches[0]
    names = ", ".join(machine.name for machine in machines)
    raise LabError(f"no machine is called {name!r}; the lab has {names}")
