"""What the runbook provisions on ops01 before phase E: checkout, venv, inventory, programs."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.subjects.ceph import plan
from rke2_acceptance.lab.subjects.cilium.releases import Release, installed
from rke2_acceptance.lab.subjects.preconditions import checkouts

if TYPE_CHECKING:
    from rke2_acceptance.lab.model.world import World


CHECKOUT = f"{layout.HOME}/wetopi-infrastructure"
HOSTS_JSON = f"{CHECKOUT}/ansible/inventories/prod/hosts.json"
ANSIBLE = f"{CHECKOUT}/.venv/bin/ansible-playbook"
BIN = f"{layout.HOME}/bin"
# Handbook 2.1; the version of kubectl is that of RKE2's, as everywhere in the lab.
VERSIONS = {
    "ansible-core": "2.21.3",
    "cilium-cli": "v0.19.1",
    "helm": "v3.19.0",
    "hubble-cli": "v0.13.6",
}


@dataclass(slots=True)
class Repository:
    """A Git checkout on a host, as far as questions about it go."""

    parents: dict[str, str | None]  # the commits that are known here, each with the one before it
    head: str
    fetched: str | None  # origin/main
    changes: list[str] = field(default_factory=list)  # lines of `git status --porcelain`
    hidden: list[str] = field(default_factory=list)  # of `git ls-files -v`: what Git overlooks
    shallow: bool = False

    def named(self, name: str) -> str | None:
        """The commit that a name means; None if there is none, or more than one."""
        known = {"HEAD": self.head, "origin/main": self.fetched, "main": self.head}
        found = [commit for commit in self.parents if commit.startswith(name) and len(name) >= 4]
        return known.get(name.removeprefix("refs/remotes/"), found[0] if len(found) == 1 else None)


@dataclass(slots=True)
class Operations:
    """What lies on ops01 and is more than files."""

    repositories: dict[tuple[str, str], Repository] = field(default_factory=dict)  # host, folder
    releases: list[Release] = field(default_factory=list)  # what Helm finds in the cluster
    versions: dict[str, str] = field(default_factory=VERSIONS.copy)  # what the programs say


def provision(world: World) -> None:
    """Everything but the kubeconfig."""
    files, user = world.bastion.files, layout.USER
    files.folder(CHECKOUT, 0o755, user)
    files.folder(f"{CHECKOUT}/.git", 0o755, user)
    files.file(f"{CHECKOUT}/requirements-dev.txt", b"ansible-core==2.21.3\n", owner=user)
    hosts = {machine.name: {"ansible_host": machine.address} for machine in world.layout.machines}
    files.file(HOSTS_JSON, hosts_json(hosts).encode(), 0o600, user)
    files.binary(ANSIBLE, "ansible-playbook")
    for program in ("cilium", "helm", "hubble", "kubectl", "tofu"):
        files.binary(f"{BIN}/{program}", program)
    commits = checkouts.infrastructure().commits
    clone = Repository(dict(zip(commits, [None, *commits], strict=False)), commits[-1], commits[-1])
    world.operations.repositories[world.bastion.name, CHECKOUT] = clone
    if world.phase.reached(Phase.F):
        files.file(plan.PATH, plan.changed(world), 0o600, user)
    world.operations.releases = installed(world.phase)


def hosts_json(hosts: dict[str, Any]) -> str:
    """Ansible's inventory of these hosts and of the controller."""
    local = {"ansible_connection": "local", "ansible_become": False}
    return json.dumps({"all": {"hosts": {**hosts, "localhost": local}}}, indent=2) + "\n"
