"""Faults of what is provisioned on ops01, and of the VMs' snapshots on their Proxmox nodes."""

from datetime import timedelta

from rke2_acceptance.lab.faults.registry import FaultError, fault, host_of
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.layout import Part
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.subjects.preconditions.bastion import CHECKOUT, HOSTS_JSON
from rke2_acceptance.lab.subjects.preconditions.proxmox import NAME, Vm, first_start
from rke2_acceptance.lab.subjects.switches import one_of

_WAYS = ("absent", "behind", "changed", "hidden", "never-fetched", "not-reviewed", "shallow")


@fault("ops-checkout", f"the infrastructure checkout on ops01 is {', '.join(_WAYS)}")
def ops_checkout(world: World, how: str) -> None:
    """Not what the runbook wants applied from."""
    one_of("how", how, _WAYS)
    repository = world.operations.repositories.get((world.bastion.name, CHECKOUT))
    if repository is None:
        return  # it is cloned in phase E
    if how == "absent":
        world.bastion.files.remove(CHECKOUT)
    elif how == "changed":
        repository.changes = [" M ansible/playbooks/cilium.yml", "?? notes.txt"]
    elif how == "hidden":
        repository.hidden = ["h ansible/inventories/prod/group_vars/all.yml"]
    elif how == "never-fetched":
        repository.fetched = None
    elif how == "not-reviewed":
        commit = world.seed.hex("commit", "not reviewed", digits=40)
        repository.parents[commit], repository.head = repository.head, commit
    elif how == "shallow":
        repository.parents, repository.shallow = {list(repository.parents)[-1]: None}, True
    else:
        repository.head = list(repository.parents)[1]  # the one before the wanted commit


@fault("ops-hosts-json-missing", "the rendered Ansible inventory is not on ops01")
def ops_hosts_json_missing(world: World) -> None:
    """Neither rendered there nor copied over."""
    world.bastion.files.remove(HOSTS_JSON)


@fault("ops-tool-version", "a program on ops01 says that it is of another version")
def ops_tool_version(world: World, tool: str = "cilium-cli", version: str = "v0.18.3") -> None:
    """`tool` as the inventory's `versions:` calls it."""
    world.operations.versions[one_of("tool", tool, world.operations.versions)] = version


@fault("left-in-tmp", "the file lies in the host's /tmp")
def left_in_tmp(world: World, name: str = "rke2-admin-kubeconfig", host: str = "rke-cp01") -> None:
    """The relay's copy was not removed."""
    files = host_of(world, host).files
    files.file(f"/tmp/{name}", b"apiVersion: v1\n", 0o600, layout.USER)  # noqa: S108 of the lab


@fault("vm-snapshot-missing", f"the VM of that machine has no snapshot {NAME}, only one named like")
def snapshot_missing(world: World, machine: str) -> None:
    """The description of the other names it."""
    vm = _vm(world, machine)
    vm.snapshot, vm.description = f"{NAME}-2", f"{NAME} 2026-01-01 00:00:00 once more"


@fault("vm-snapshot-late", f"{NAME} of that machine's VM is from after the first rke2-server start")
def snapshot_late(world: World, machine: str, minutes: int = 5) -> None:
    """A rollback to it would bring back a machine that was applied to."""
    _vm(world, machine).taken = first_start(world.seed) + timedelta(minutes=minutes)


@fault("vm-snapshot-incomplete", f"the making of {NAME} of that machine's VM was cut short")
def snapshot_incomplete(world: World, machine: str, state: str = "prepare") -> None:
    """The list shows it like a whole one, and no rollback to it is possible."""
    _vm(world, machine).state = state


@fault("vm-elsewhere", "the VM of that machine was moved to another Proxmox node")
def elsewhere(world: World, machine: str) -> None:
    """The node that the inventory names does not know it."""
    vm = _vm(world, machine)
    vm.node = next(each.name for each in world.layout.hypervisors if each.name != vm.node)


@fault("proxmox-untold", "the inventory does not tell how that Proxmox node is reached")
def untold(world: World, hypervisor: str) -> None:
    """What only a human can see then is stated."""
    if host_of(world, hypervisor).machine.part is not Part.HYPERVISOR:
        raise FaultError(f"`{hypervisor}` is no Proxmox node of this lab")
    world.proxmox.untold.add(hypervisor)


def _vm(world: World, name: str) -> Vm:
    machine = host_of(world, name).machine
    if machine.part is Part.HYPERVISOR:
        raise FaultError(f"`{name}` is a Proxmox node, not a VM")
    return world.proxmox.vms[machine.vm_id]
