"""The checkout, virtual environment, inventory and programs on ops01 before phase E."""

import json
from typing import Any

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.lab.components.ceph import tofu
from rke2_acceptance.lab.components.preconditions import checkouts
from rke2_acceptance.lab.components.preconditions.bastion_state import GitRepository
from rke2_acceptance.lab.contents.charts import list_installed_releases
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.tools.call import Invocation, UsageError
lazy from rke2_acceptance.lab.model.world import World


def get_checkout_dir(world: World) -> str:
    """Return the directory of the infrastructure checkout on the bastion."""
    return f"{world.bastion.machine.home}/wetopi-infrastructure"


def get_hosts_json_path(world: World) -> str:
    """Return the path of the rendered Ansible inventory on the bastion."""
    return f"{get_checkout_dir(world)}/ansible/inventories/prod/hosts.json"


def install_tools(world: World) -> None:
    """Install the command-line tools of the cluster's parts on the admin host."""
    layout = world.layout
    directory = layout.get_operations_path("bin") or "/usr/local/bin"
    is_installed = {
        "cilium": layout.has(Part.CILIUM_CLI),
        "helm": layout.has(Part.RUNBOOK_SITE),
        "hubble": layout.has(Part.HUBBLE),
        "kubectl": "bin" in layout.operations or "kubeconfig" in layout.operations,
        "tofu": layout.has(Part.RUNBOOK_SITE),
    }
    for program in filter(is_installed.get, is_installed):
        world.bastion.files.add_binary(f"{directory}/{program}", program)


def provision_checkout(world: World) -> None:
    """Create the runbook's checkout on the bastion, with its inventory and virtual environment."""
    files, user, checkout = world.bastion.files, world.bastion.machine.user, get_checkout_dir(world)
    files.add_directory(checkout, 0o755, user)
    files.add_directory(f"{checkout}/.git", 0o755, user)
    files.add_file(f"{checkout}/requirements-dev.txt", b"ansible-core==2.21.3\n", owner=user)
    hosts = {machine.name: {"ansible_host": machine.address} for machine in world.layout.machines}
    files.add_file(get_hosts_json_path(world), format_hosts_json(hosts).encode(), 0o600, user)
    files.add_binary(f"{checkout}/.venv/bin/ansible-playbook", "ansible-playbook")
    commits = checkouts.build_infrastructure_history(world.layout).commits
    clone = GitRepository(
        dict(zip(commits, [None, *commits], strict=False)), commits[-1], commits[-1]
    )
    world.operations.repositories[world.bastion.name, checkout] = clone
    if world.phase.has_reached(Phase.F) and world.layout.has(Part.CEPH):
        files.add_file(tofu.get_plan_path(world), tofu.build_plan_file(world), 0o600, user)
    world.operations.releases = list_installed_releases(world.layout, world.phase)


def format_hosts_json(hosts: dict[str, Any]) -> str:
    """Return an Ansible inventory in JSON with these hosts and localhost."""
    local = {"ansible_connection": "local", "ansible_become": False}
    return json.dumps({"all": {"hosts": {**hosts, "localhost": local}}}, indent=2) + "\n"


async def ansible_playbook(call: Invocation) -> int:
    """Simulate `ansible-playbook --version`."""
    if call.arguments != ("--version",):
        raise UsageError("usage: ansible-playbook [-h] [--version] …", 2)
    checkout = get_checkout_dir(call.world)
    library = f"{checkout}/.venv/lib/python3.12/site-packages/ansible"
    call.print_lines(f"ansible-playbook [core {call.world.operations.versions['ansible-core']}]")
    call.print_lines("  config file = None")
    call.print_lines(f"  ansible python module location = {library}")
    call.print_lines(f"  executable location = {checkout}/.venv/bin/ansible-playbook")
    call.print_lines("  python version = 3.12.3 (main, Aug 14 2026, 17:47:21) [GCC 13.3.0]")
    call.print_lines("  jinja version = 3.1.6")
    return 0
