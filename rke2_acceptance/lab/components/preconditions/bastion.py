"""The checkout, virtual environment, inventory and programs on ops01 before phase E."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from rke2_acceptance.lab.components.ceph import tofu_plan
from rke2_acceptance.lab.components.preconditions import checkouts
from rke2_acceptance.lab.components.preconditions.bastion_state import GitRepository
from rke2_acceptance.lab.contents.charts import list_installed_releases
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.phase import Phase

if TYPE_CHECKING:
    from rke2_acceptance.lab.model.world import World


CHECKOUT_DIR = f"{layout.SSH_USER_HOME}/wetopi-infrastructure"
HOSTS_JSON_PATH = f"{CHECKOUT_DIR}/ansible/inventories/prod/hosts.json"
ANSIBLE_PLAYBOOK_PATH = f"{CHECKOUT_DIR}/.venv/bin/ansible-playbook"
BIN_DIR = f"{layout.SSH_USER_HOME}/bin"


def provision_bastion(world: World) -> None:
    """Create everything that the runbook provisions on the bastion, except the kubeconfig."""
    files, user = world.bastion.files, layout.SSH_USER
    files.add_directory(CHECKOUT_DIR, 0o755, user)
    files.add_directory(f"{CHECKOUT_DIR}/.git", 0o755, user)
    files.add_file(f"{CHECKOUT_DIR}/requirements-dev.txt", b"ansible-core==2.21.3\n", owner=user)
    hosts = {machine.name: {"ansible_host": machine.address} for machine in world.layout.machines}
    files.add_file(HOSTS_JSON_PATH, format_hosts_json(hosts).encode(), 0o600, user)
    files.add_binary(ANSIBLE_PLAYBOOK_PATH, "ansible-playbook")
    for program in ("cilium", "helm", "hubble", "kubectl", "tofu"):
        files.add_binary(f"{BIN_DIR}/{program}", program)
    commits = checkouts.build_infrastructure_history().commits
    clone = GitRepository(
        dict(zip(commits, [None, *commits], strict=False)), commits[-1], commits[-1]
    )
    world.operations.repositories[world.bastion.name, CHECKOUT_DIR] = clone
    if world.phase.has_reached(Phase.F):
        files.add_file(tofu_plan.PLAN_PATH, tofu_plan.build_plan_file(world), 0o600, user)
    world.operations.releases = list_installed_releases(world.layout, world.phase)


def format_hosts_json(hosts: dict[str, Any]) -> str:
    """Return an Ansible inventory in JSON with these hosts and localhost."""
    local = {"ansible_connection": "local", "ansible_become": False}
    return json.dumps({"all": {"hosts": {**hosts, "localhost": local}}}, indent=2) + "\n"
