"""The operator's workstation (runbook, section 0), kept in the lab's state directory.

Git is real, but Ansible is a fake.
"""

import json
import os
import shlex
import shutil
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from machines import dirs, topology
from machines.commands import run_command
lazy from machines.topology import Machine

ANSIBLE_VERSION: Final = "2.21.3"
WORKSTATION_DIR: Final = "controller"
INFRASTRUCTURE_DIR: Final = f"{WORKSTATION_DIR}/infrastructure"
DOCS_DIR: Final = f"{WORKSTATION_DIR}/docs"
NODE_TOKEN_PATH: Final = f"{INFRASTRUCTURE_DIR}/ansible/files/rke2/node-token"
HOSTS_JSON_PATH: Final = f"{INFRASTRUCTURE_DIR}/ansible/inventories/prod/hosts.json"
INVENTORY_PATHS: Final = {
    "infrastructure": INFRASTRUCTURE_DIR,
    "docs": DOCS_DIR,
    "ansible_playbook": f"{INFRASTRUCTURE_DIR}/.venv/bin/ansible-playbook",
    "node_token": NODE_TOKEN_PATH,
    "hosts_json": HOSTS_JSON_PATH,
    "tmp": f"{WORKSTATION_DIR}/temporary",
}
"""The workstation's paths in the inventory. `tmp` replaces /tmp, so the host's has no effect."""

GROUP_VAR_NAMES: Final = {
    "vip": "rke2_api_vip",
    "node_lan": "node_lan",
    "pods": "rke2_cluster_cidr",
    "services": "rke2_service_cidr",
    "tls_san": "rke2_tls_san",
    "server_url": "rke2_server_url",
}
"""The names of the Ansible group variables that hold each inventory value."""

_INFRASTRUCTURE_SOURCE_DIR: Final = Path(__file__).parent / "infrastructure"
_ROLES: Final = ("rke2-server", "rke2-agent")
_TASKS_PATH_TEMPLATE: Final = "ansible/roles/{role}/tasks/main.yml"
GITIGNORE: Final = """\
.venv/
.terraform/
*.tfplan
*.tfstate*
*.tfvars
.terraform.lock.hcl
tofu/hypervisor/
ansible/files/rke2/node-token
ansible/inventories/prod/hosts.json
"""
"""The .gitignore file of the infrastructure repository."""
_GROUP_VARS_YAML: Final = f"""\
rke2_api_vip: {topology.VIP.ip}
rke2_server_url: "https://{topology.VIP.ip}:{topology.SUPERVISOR_PORT}"
node_lan: {topology.NODE_LAN}
rke2_cluster_cidr: {topology.POD_NETWORK}
rke2_service_cidr: {topology.SERVICE_NETWORK}
rke2_tls_san: [{", ".join(map(str, topology.TLS_SAN))}]
"""
_DIRECTORY_TASK: Final = """\
- name: Create the configuration's folder
  ansible.builtin.file:
    path: /etc/rancher/rke2
    state: directory
    mode: "0750"

"""
_CONFIG_TASK: Final = """\
- name: Write the configuration
  ansible.builtin.template:
    src: config.yaml.j2
    dest: /etc/rancher/rke2/config.yaml
    mode: "0600"
"""
_DECISION_RECORDS: Final = {
    f"docs/decisions/{name}.md": "Status: accepted.\n"
    for name in ("ADR-0004-rke2-api-endpoint", "ADR-0005-cilium-first-addon")
}
_ANSIBLE_INVENTORY_MODULE: Final = "rke2_acceptance.lab.components.preconditions.ansible_inventory"
_ANSIBLE_PLAYBOOK_SCRIPT: Final = f"""\
#!/bin/sh
# The real Ansible may need a newer Python than this host has, and only its version is queried.
[ "$*" = --version ] || {{ echo "the lab's Ansible only prints its version" >&2; exit 2; }}
echo "ansible-playbook [core {ANSIBLE_VERSION}]"
echo "  config file = None"
"""
_GIT_IDENTITY_ENV: Final = {
    f"GIT_{part}_{field}": value
    for part in ("AUTHOR", "COMMITTER")
    for field, value in (
        ("NAME", "Machines Lab"),
        ("EMAIL", f"lab@{topology.BASTION.name}"),
        ("DATE", "2026-08-29T00:00:00Z"),
    )
}


def create_workstation(token: str) -> dict[str, str]:
    """Create the checkouts, join token, Ansible inventory and virtual environment.

    Returns:
        The commit that each checkout must contain.

    Raises:
        LabError: Git is missing or failed.
    """
    (dirs.get_state_dir() / INVENTORY_PATHS["tmp"]).mkdir(parents=True)
    (dirs.get_state_dir() / WORKSTATION_DIR).chmod(0o700)
    commits = {
        "infrastructure": _create_infrastructure_repo(dirs.get_state_dir() / INFRASTRUCTURE_DIR),
        "docs": _create_docs_repo(dirs.get_state_dir() / DOCS_DIR),
    }
    _write_private_file(NODE_TOKEN_PATH, f"{token}\n")
    write_hosts_json()
    _write_private_file(INVENTORY_PATHS["ansible_playbook"], _ANSIBLE_PLAYBOOK_SCRIPT)
    listing = INVENTORY_PATHS["ansible_playbook"].replace("-playbook", "-inventory")
    _write_private_file(
        listing,
        f'#!/bin/sh\nexec {shlex.quote(sys.executable)} -m {_ANSIBLE_INVENTORY_MODULE} "$@"\n',
    )
    for program in (INVENTORY_PATHS["ansible_playbook"], listing):
        (dirs.get_state_dir() / program).chmod(0o700)
    return commits


def write_hosts_json(*, without_jump: Machine | None = None) -> None:
    """Write Ansible's inventory, with localhost and every VM behind the bastion.

    Args:
        without_jump: A machine that Ansible should reach directly instead.
    """
    jump = {
        "ansible_ssh_common_args": f"-o ProxyJump={topology.SSH_USER}@{topology.WAN_BASTION.ip}"
    }
    groups: dict[str, dict[str, dict[str, object]]] = {}
    for machine in topology.MACHINES:
        host_vars: dict[str, object] = {
            "ansible_host": str(machine.address),
            "ansible_user": topology.SSH_USER,
        }
        if machine == topology.BASTION:
            host_vars["ansible_host"] = str(topology.WAN_BASTION.ip)
        elif machine != without_jump:
            host_vars |= jump
        groups.setdefault(str(machine.kind).replace("-", "_"), {})[machine.name] = host_vars
    local = {"localhost": {"ansible_connection": "local", "ansible_become": False}}
    children = {name: {"hosts": hosts} for name, hosts in groups.items()}
    _write_private_file(
        HOSTS_JSON_PATH, json.dumps({"all": {"hosts": local, "children": children}}, indent=2)
    )


def run_git(*arguments: str, folder: str = INFRASTRUCTURE_DIR) -> str:
    """Run Git in a checkout and return its output.

    Raises:
        LabError: Git failed.
    """
    # Ignore the user's Git configuration, which may sign commits or run hooks.
    no_config = {"GIT_CONFIG_GLOBAL": os.devnull, "GIT_CONFIG_SYSTEM": os.devnull}
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    argv = ["git", "-C", str(dirs.get_state_dir() / folder), *arguments]
    return run_command(
        argv, env={**inherited, **no_config, **_GIT_IDENTITY_ENV, "LC_ALL": "C"}
    ).stdout.strip()


def merge_infrastructure_files(message: str, files: Mapping[str, str]) -> None:
    """Commit and push the files in the infrastructure checkout, as after a merged pull request."""
    folder = dirs.get_state_dir() / INFRASTRUCTURE_DIR
    _commit_files(folder, message, files)
    _push(folder)


def _create_infrastructure_repo(folder: Path) -> str:
    """Create the infrastructure checkout and return the commit that adds /etc/rancher/rke2."""
    _init_and_clone(folder)
    shutil.copytree(_INFRASTRUCTURE_SOURCE_DIR, folder, dirs_exist_ok=True)
    shared = {"ansible/inventories/prod/group_vars/all.yml": _GROUP_VARS_YAML}
    roles = _build_role_files(_CONFIG_TASK)
    _commit_files(folder, "Add the roles", {".gitignore": GITIGNORE, **shared, **roles})
    fix = _commit_files(
        folder,
        "Create /etc/rancher/rke2 before templating",
        _build_role_files(_DIRECTORY_TASK + _CONFIG_TASK),
    )
    _commit_files(
        folder, "Add the workers' playbook", {"ansible/playbooks/rke2-workers.yml": "---\n"}
    )
    _push(folder)
    return fix


def _create_docs_repo(folder: Path) -> str:
    """Create the docs checkout and return the commit that adds the decision records."""
    _init_and_clone(folder)
    _commit_files(folder, "Begin", {"README.md": "Design documents.\n"})
    merged = _commit_files(
        folder, "Decide on the API endpoint and the first addon", _DECISION_RECORDS
    )
    _commit_files(folder, "Say more", {"README.md": "Design documents of the platform.\n"})
    _push(folder)
    return merged


def _build_role_files(content: str) -> dict[str, str]:
    """Return a mapping from the path of each Ansible role's tasks file to this content."""
    return {_TASKS_PATH_TEMPLATE.format(role=role): content for role in _ROLES}


def _init_and_clone(folder: Path) -> None:
    """Create a bare Git repository next to the directory, and clone it into the directory."""
    origin = folder.with_name(f"{folder.name}.git")
    run_git(
        "init", "--quiet", "--bare", "--initial-branch=main", str(origin), folder=WORKSTATION_DIR
    )
    run_git("clone", "--quiet", str(origin), str(folder), folder=WORKSTATION_DIR)


def _commit_files(folder: Path, message: str, files: Mapping[str, str]) -> str:
    """Write and commit the files, and return the commit's hash."""
    for path, content in files.items():
        target = folder / path
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(content)
    checkout = f"{WORKSTATION_DIR}/{folder.name}"
    run_git("add", "--all", folder=checkout)
    run_git("commit", "--quiet", f"--message={message}", folder=checkout)
    return run_git("rev-parse", "HEAD", folder=checkout)


def _push(folder: Path) -> None:
    """Push the checkout's HEAD to the `main` branch of its origin."""
    run_git("push", "--quiet", "origin", "HEAD:main", folder=f"{WORKSTATION_DIR}/{folder.name}")


def _write_private_file(path: str, content: str) -> None:
    """Write a file that only its owner can read, relative to the lab's state directory."""
    target = dirs.get_state_dir() / path
    target.parent.mkdir(parents=True, exist_ok=True)
    dirs.write_private_file(target, content)
