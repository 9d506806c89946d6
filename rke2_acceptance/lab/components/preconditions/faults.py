"""Faults of what is provisioned on ops01, and of the VMs' snapshots on their Proxmox nodes."""

from datetime import timedelta

from rke2_acceptance.lab.components.fault_helpers import require_choice
from rke2_acceptance.lab.components.preconditions.bastion import CHECKOUT_DIR, HOSTS_JSON_PATH
from rke2_acceptance.lab.components.preconditions.proxmox import (
    SNAPSHOT_NAME,
    Vm,
    get_first_server_start_time,
)
from rke2_acceptance.lab.faults.registry import FaultError, fault, require_host
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.layout import MachineRole
from rke2_acceptance.lab.model.world import World

_CHECKOUT_STATES = (
    "absent",
    "behind",
    "changed",
    "hidden",
    "never-fetched",
    "not-reviewed",
    "shallow",
)


@fault("ops-checkout", f"the infrastructure checkout on ops01 is {', '.join(_CHECKOUT_STATES)}")
def inject_bastion_checkout_state(world: World, how: str) -> None:
    """Not what the runbook wants applied from."""
    require_choice("how", how, _CHECKOUT_STATES)
    repository = world.operations.repositories.get((world.bastion.name, CHECKOUT_DIR))
    if repository is None:
        return  # it is cloned in phase E
    if how == "absent":
        world.bastion.files.remove(CHECKOUT_DIR)
    elif how == "changed":
        repository.changes = [" M ansible/playbooks/cilium.yml", "?? notes.txt"]
    elif how == "hidden":
        repository.assume_unchanged = ["h ansible/inventories/prod/group_vars/all.yml"]
    elif how == "never-fetched":
        repository.origin_main = None
    elif how == "not-reviewed":
        commit = world.seed.derive_hex("commit", "not reviewed", digits=40)
        repository.parents[commit], repository.head = repository.head, commit
    elif how == "shallow":
        repository.parents, repository.shallow = {list(repository.parents)[-1]: None}, True
    else:
        repository.head = list(repository.parents)[1]  # the one before the wanted commit


@fault("ops-hosts-json-missing", "the rendered Ansible inventory is not on ops01")
def inject_ops_hosts_json_missing(world: World) -> None:
    """Neither rendered there nor copied over."""
    world.bastion.files.remove(HOSTS_JSON_PATH)


@fault("ops-tool-version", "a program on ops01 says that it is of another version")
def inject_ops_tool_version(
    world: World, tool: str = "cilium-cli", version: str = "v0.18.3"
) -> None:
    """`tool` as the inventory's `versions:` calls it."""
    world.operations.versions[require_choice("tool", tool, world.operations.versions)] = version


@fault("left-in-tmp", "the file lies in the host's /tmp")
def inject_leftover_tmp_file(
    world: World, name: str = "rke2-admin-kubeconfig", host: str = "rke-cp01"
) -> None:
    """The relay's copy was not removed."""
    files = require_host(world, host).files
    files.add_file(f"/tmp/{name}", b"apiVersion: v1\n", 0o600, layout.SSH_USER)  # noqa: S108 of the lab


@fault(
    "vm-snapshot-missing",
    f"the VM of that machine has no snapshot {SNAPSHOT_NAME}, only one named like",
)
def inject_vm_snapshot_missing(world: World, machine: str) -> None:
    """The description of the other names it."""
    vm = _get_vm(world, machine)
    vm.snapshot_name, vm.description = (
        f"{SNAPSHOT_NAME}-2",
        f"{SNAPSHOT_NAME} 2026-01-01 00:00:00 once more",
    )


@fault(
    "vm-snapshot-late",
    f"{SNAPSHOT_NAME} of that machine's VM is from after the first rke2-server start",
)
def inject_vm_snapshot_late(world: World, machine: str, minutes: int = 5) -> None:
    """A rollback to it would bring back a machine that was applied to."""
    _get_vm(world, machine).snapshot_time = get_first_server_start_time(world.seed) + timedelta(
        minutes=minutes
    )


@fault(
    "vm-snapshot-incomplete", f"the making of {SNAPSHOT_NAME} of that machine's VM was cut short"
)
def inject_vm_snapshot_incomplete(world: World, machine: str, state: str = "prepare") -> None:
    """The list shows it like a whole one, and no rollback to it is possible."""
    _get_vm(world, machine).snapshot_state = state


@fault("vm-elsewhere", "the VM of that machine was moved to another Proxmox node")
def inject_vm_migrated(world: World, machine: str) -> None:
    """The node that the inventory names does not know it."""
    vm = _get_vm(world, machine)
    vm.node = next(each.name for each in world.layout.hypervisors if each.name != vm.node)


@fault("proxmox-untold", "the inventory does not tell how that Proxmox node is reached")
def inject_proxmox_access_missing(world: World, hypervisor: str) -> None:
    """What only a human can see then is stated."""
    if require_host(world, hypervisor).machine.role is not MachineRole.HYPERVISOR:
        raise FaultError(f"`{hypervisor}` is no Proxmox node of this lab")
    world.proxmox.nodes_without_access.add(hypervisor)


def _get_vm(world: World, name: str) -> Vm:
    machine = require_host(world, name).machine
    if machine.role is MachineRole.HYPERVISOR:
        raise FaultError(f"`{name}` is a Proxmox node, not a VM")
    return world.proxmox.vms[machine.vm_id]
