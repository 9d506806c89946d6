"""What the runbook provisions on ops01 before phase E: checkout, venv, inventory, programs."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from rke2_acceptance.lab.components.ceph import tofu_plan
from rke2_acceptance.lab.components.cilium.releases import HelmRelease, list_installed_releases
from rke2_acceptance.lab.components.preconditions import checkouts
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.phase import Phase

if TYPE_CHECKING:
    from rke2_acceptance.lab.model.world import World


CHECKOUT_DIR = f"{layout.SSH_USER_HOME}/wetopi-infrastructure"
HOSTS_JSON_PATH = f"{CHECKOUT_DIR}/ansible/inventories/prod/hosts.json"
ANSIBLE_PLAYBOOK_PATH = f"{CHECKOUT_DIR}/.venv/bin/ansible-playbook"
BIN_DIR = f"{layout.SSH_USER_HOME}/bin"
# Handbook 2.1; the version of kubectl is that of RKE2's, as everywhere in the lab.
TOOL_VERSIONS = {
    "ansible-core": "2.21.3",
    "cilium-cli": "v0.19.1",
    "helm": "v3.19.0",
    "hubble-cli": "v0.13.6",
}


@dataclass(slots=True)
class GitRepository:
    """A Git checkout on a host, as far as questions about it go."""

    parents: dict[str, str | None]  # the commits that are known here, each with the one before it
    head: str
    origin_main: str | None  # origin/main
    changes: list[str] = field(default_factory=list)  # lines of `git status --porcelain`
    assume_unchanged: list[str] = field(
        default_factory=list
    )  # of `git ls-files -v`: what Git overlooks
    shallow: bool = False

    def resolve_revision(self, name: str) -> str | None:
        """The commit that a name means; None if there is none, or more than one."""
        known = {"HEAD": self.head, "origin/main": self.origin_main, "main": self.head}
        found = [commit for commit in self.parents if commit.startswith(name) and len(name) >= 4]
        return known.get(name.removeprefix("refs/remotes/"), found[0] if len(found) == 1 else None)


@dataclass(slots=True)
class BastionState:
    """What lies on ops01 and is more than files."""

    repositories: dict[tuple[str, str], GitRepository] = field(default_factory=dict)  # host, folder
    releases: list[HelmRelease] = field(default_factory=list)  # what Helm finds in the cluster
    versions: dict[str, str] = field(default_factory=TOOL_VERSIONS.copy)  # what the programs say


def provision_bastion(world: World) -> None:
    """Everything but the kubeconfig."""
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
    world.operations.releases = list_installed_releases(world.phase)


def format_hosts_json(hosts: dict[str, Any]) -> str:
    """Ansible's inventory of these hosts and of the controller."""
    local = {"ansible_connection": "local", "ansible_become": False}
    return json.dumps({"all": {"hosts": {**hosts, "localhost": local}}}, indent=2) + "\n"
