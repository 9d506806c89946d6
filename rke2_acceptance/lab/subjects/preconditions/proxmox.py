"""The VMs as their Proxmox nodes know them: where each is, and its snapshots (runbook 0.6)."""

from dataclasses import dataclass, field
from datetime import datetime, timedelta

from rke2_acceptance.lab.model.layout import Layout
from rke2_acceptance.lab.model.seed import Seed

NAME = "pre-rke2-apply"


@dataclass(slots=True)
class Vm:
    """A VM on its Proxmox node, with its one snapshot."""

    node: str
    taken: datetime
    snapshot: str = NAME
    description: str = "no-description"
    state: str = ""  # `prepare` or `delete` if its making or removal was cut short


@dataclass(slots=True)
class Proxmox:
    """All VMs by their ids, and the Proxmox nodes whose access the inventory does not tell."""

    vms: dict[int, Vm] = field(default_factory=dict)
    untold: set[str] = field(default_factory=set)


def prepared(seed: Seed, layout: Layout) -> Proxmox:
    """Every VM where the runbook's table has it, with its snapshot from before phase B."""
    proxmox, first = Proxmox(), seed.born - timedelta(minutes=110)
    for order, machine in enumerate(layout.machines):
        proxmox.vms[machine.vm_id] = Vm(machine.proxmox_node, first + timedelta(seconds=7 * order))
    return proxmox


def first_start(seed: Seed) -> datetime:
    """When rke2-server starts on the first control plane, once phase B is applied."""
    return seed.born - timedelta(minutes=39, seconds=12)
