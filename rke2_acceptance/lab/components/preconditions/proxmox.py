"""The VMs in Proxmox, with their nodes and snapshots (runbook 0.6)."""

from dataclasses import dataclass, field
from datetime import datetime, timedelta

from rke2_acceptance.lab.model.layout import Layout
from rke2_acceptance.lab.model.seed import Seed

SNAPSHOT_NAME = "pre-rke2-apply"


@dataclass(slots=True)
class Vm:
    """A VM on its Proxmox node, with its one snapshot."""

    node: str
    snapshot_time: datetime
    snapshot_name: str = SNAPSHOT_NAME
    description: str = "no-description"
    # This is `prepare` or `delete` if the creation or removal was interrupted.
    snapshot_state: str = ""


@dataclass(slots=True)
class ProxmoxState:
    """The VMs by ID, and the Proxmox nodes for which the inventory has no access settings."""

    vms: dict[int, Vm] = field(default_factory=dict)
    nodes_without_access: set[str] = field(default_factory=set)


def build_proxmox_state(seed: Seed, layout: Layout) -> ProxmoxState:
    """Return every VM on its node from the runbook, with a snapshot from before phase B."""
    proxmox, first = ProxmoxState(), seed.created_at - timedelta(minutes=110)
    for order, machine in enumerate(machine for machine in layout.machines if machine.vm_id):
        proxmox.vms[machine.vm_id] = Vm(machine.proxmox_node, first + timedelta(seconds=7 * order))
    return proxmox


def get_first_server_start_time(seed: Seed) -> datetime:
    """Return when rke2-server starts on the first server, once phase B is applied."""
    return seed.created_at - timedelta(minutes=39, seconds=12)
