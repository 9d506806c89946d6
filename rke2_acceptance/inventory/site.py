"""The model of what surrounds a cluster of the built-in runbook, such as Proxmox and Ceph."""

from dataclasses import dataclass
from ipaddress import IPv4Address
from typing import ClassVar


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
        resource: The resource address of the gateway in the plan.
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
