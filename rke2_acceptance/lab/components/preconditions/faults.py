"""Faults of the files and programs on ops01, and of the VM snapshots in Proxmox."""

from datetime import timedelta

from rke2_acceptance.lab.components.preconditions.bastion import (
    get_checkout_dir,
    get_hosts_json_path,
)
from rke2_acceptance.lab.components.preconditions.proxmox import (
    SNAPSHOT_NAME,
    Vm,
    get_first_server_start_time,
)
from rke2_acceptance.lab.faults.registry import FaultError, fault, require_choice, require_host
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
    """Put the checkout on ops01 into a state that the runbook does not allow."""
    require_choice("how", how, _CHECKOUT_STATES)
    repository = world.operations.repositories.get((world.bastion.name, get_checkout_dir(world)))
    if repository is None:
        # The checkout does not exist before phase E.
        return
    if how == "absent":
        world.bastion.files.remove(get_checkout_dir(world))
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
        # This is the parent of the required commit.
        repository.head = list(repository.parents)[1]


@fault("ops-hosts-json-missing", "the rendered Ansible inventory is not on ops01")
def inject_ops_hosts_json_missing(world: World) -> None:
    """Remove hosts.json from ops01, as if it had been neither rendered nor copied there."""
    world.bastion.files.remove(get_hosts_json_path(world))


@fault("ops-tool-version", "a program on ops01 reports a different version")
def inject_ops_tool_version(
    world: World, tool: str = "cilium-cli", version: str = "v0.18.3"
) -> None:
    """Set the version of a tool, which is named by its key under `versions:` in the inventory."""
    world.operations.versions[require_choice("tool", tool, world.operations.versions)] = version


@fault("left-in-tmp", "the file was left behind in the host's /tmp")
def inject_leftover_tmp_file(
    world: World, name: str = "rke2-admin-kubeconfig", host: str = "rke-cp01"
) -> None:
    """Leave a file in /tmp, as if a temporary copy had not been removed after a transfer."""
    target = require_host(world, host)
    target.files.add_file(f"/tmp/{name}", b"apiVersion: v1\n", 0o600, target.machine.user)  # noqa: S108 simulated path


@fault(
    "vm-snapshot-missing",
    f"the machine's VM has no snapshot {SNAPSHOT_NAME}, only one with a similar name",
)
def inject_vm_snapshot_missing(world: World, machine: str) -> None:
    """Rename the snapshot, and put the expected name into its description."""
    vm = _get_vm(world, machine)
    vm.snapshot_name, vm.description = (
        f"{SNAPSHOT_NAME}-2",
        f"{SNAPSHOT_NAME} 2026-01-01 00:00:00 once more",
    )


@fault(
    "vm-snapshot-late",
    f"the VM's snapshot {SNAPSHOT_NAME} was taken after rke2-server first started",
)
def inject_vm_snapshot_late(world: World, machine: str, minutes: int = 5) -> None:
    """Postdate the snapshot, so that a rollback would restore an already applied machine."""
    _get_vm(world, machine).snapshot_time = get_first_server_start_time(world.seed) + timedelta(
        minutes=minutes
    )


@fault(
    "vm-snapshot-incomplete", f"the creation of the VM's snapshot {SNAPSHOT_NAME} was interrupted"
)
def inject_vm_snapshot_incomplete(world: World, machine: str, state: str = "prepare") -> None:
    """Mark the snapshot as incomplete.

    It is listed normally, but a rollback is impossible.
    """
    _get_vm(world, machine).snapshot_state = state


@fault("vm-elsewhere", "the machine's VM was migrated to another Proxmox node")
def inject_vm_migrated(world: World, machine: str) -> None:
    """Move the VM away from the Proxmox node that the inventory names."""
    vm = _get_vm(world, machine)
    vm.node = next(
        hypervisor.name for hypervisor in world.layout.hypervisors if hypervisor.name != vm.node
    )


@fault("proxmox-untold", "the inventory has no connection settings for this Proxmox node")
def inject_proxmox_access_missing(world: World, hypervisor: str) -> None:
    """Omit the node's access from the inventory, so that its snapshots must be attested."""
    if require_host(world, hypervisor).machine.role is not MachineRole.HYPERVISOR:
        raise FaultError(f"`{hypervisor}` is not a Proxmox node of this lab")
    world.proxmox.nodes_without_access.add(hypervisor)


def _get_vm(world: World, name: str) -> Vm:
    """Return the Proxmox VM of the named host, or raise FaultError for a hypervisor."""
    machine = require_host(world, name).machine
    if machine.role is MachineRole.HYPERVISOR:
        raise FaultError(f"`{name}` is a Proxmox node, not a VM")
    if not machine.vm_id:
        raise FaultError(f"the inventory names no VM for `{name}`")
    return world.proxmox.vms[machine.vm_id]
