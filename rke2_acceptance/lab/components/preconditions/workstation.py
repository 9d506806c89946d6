"""The operator's workstation: a directory of the lab that real Git and a real shell use."""

import shlex
import shutil
import sys
from collections.abc import Iterable
from pathlib import Path

from rke2_acceptance.lab.components.preconditions import checkouts
from rke2_acceptance.lab.components.preconditions.bastion import format_hosts_json
from rke2_acceptance.lab.components.preconditions.bastion_state import TOOL_VERSIONS
from rke2_acceptance.lab.model.provision import get_join_secret
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.scenario import WorkstationFile
from rke2_acceptance.lab.ssh.client_files import SSH_CONFIG_FILE, get_ssh_target

TMP_DIR = "tmp"
"""The stand-in for the workstation's /tmp, so that files in the real /tmp have no effect."""

INFRASTRUCTURE_DIR = "infrastructure"
DOCS_DIR = "docs"
NODE_TOKEN_PATH = f"{INFRASTRUCTURE_DIR}/ansible/files/rke2/node-token"
HOSTS_JSON_PATH = f"{INFRASTRUCTURE_DIR}/ansible/inventories/prod/hosts.json"
ANSIBLE_PLAYBOOK_PATH = f"{INFRASTRUCTURE_DIR}/.venv/bin/ansible-playbook"
_ANSIBLE_INVENTORY_MODULE = "rke2_acceptance.lab.components.preconditions.ansible_inventory"
_ANSIBLE_PLAYBOOK_SCRIPT = """\
#!/bin/sh
[ "$*" = --version ] || { echo "the lab supports only --version" >&2; exit 2; }
echo "ansible-playbook [core {version}]"
echo "  python version = 3.12.3 (main, Aug 14 2026) [GCC 13.2.0]"
"""


def create_workstation(
    folder: Path, world: World, bastion_port: int, files: Iterable[WorkstationFile]
) -> None:
    """Create the workstation's files in `folder`, then apply the scenarios' file changes.

    `bastion_port` is the loopback port on which the lab's bastion listens.
    """
    (folder / TMP_DIR).mkdir(mode=0o700, exist_ok=True)
    files = tuple(files)
    states = {file.path: file.git for file in files if file.git}
    checkouts.build_infrastructure_history(world.layout).check_out(
        folder / INFRASTRUCTURE_DIR,
        states.get(INFRASTRUCTURE_DIR, ""),
        world.operations.workstation_missing_commits,
    )
    checkouts.build_docs_history().check_out(folder / DOCS_DIR, states.get(DOCS_DIR, ""))
    _write_file(folder / NODE_TOKEN_PATH, f"{get_join_secret(world)}\n")
    _write_file(folder / HOSTS_JSON_PATH, _render_hosts_json(world, folder, bastion_port))
    _write_file(
        folder / ANSIBLE_PLAYBOOK_PATH,
        _ANSIBLE_PLAYBOOK_SCRIPT.replace("{version}", TOOL_VERSIONS["ansible-core"]),
        0o700,
    )
    script = f'#!/bin/sh\nexec {shlex.quote(sys.executable)} -m {_ANSIBLE_INVENTORY_MODULE} "$@"\n'
    _write_file((folder / ANSIBLE_PLAYBOOK_PATH).with_name("ansible-inventory"), script, 0o700)
    for file in (file for file in files if not file.git):
        # A path that starts with none of the workstation's directories is relative to the
        # infrastructure checkout.
        has_directory = file.path.split("/")[0] in (TMP_DIR, INFRASTRUCTURE_DIR, DOCS_DIR)
        path = folder / (file.path if has_directory else f"{INFRASTRUCTURE_DIR}/{file.path}")
        if file.delete:
            shutil.rmtree(path) if path.is_dir() else path.unlink(missing_ok=True)
            continue
        if file.content is not None or not path.exists():
            _write_file(path, file.content or "")
        if file.mode is not None:
            path.chmod(file.mode)


def _render_hosts_json(world: World, folder: Path, bastion_port: int) -> str:
    """Return the Ansible inventory, in which each VM is reached through the bastion."""
    bastion = world.bastion.machine
    address, port = get_ssh_target(world.layout, bastion, bastion_port)
    jump = f"-o ProxyJump={bastion.user}@{address}:{port}"
    if not world.layout.is_default:
        # A gate runs `ssh -G` with these arguments. The operator's own configuration could look up
        # the inventory's names, or run commands for them.
        jump = f"-F {shlex.quote(str((folder / SSH_CONFIG_FILE).resolve()))} {jump}"
    hosts: dict[str, dict[str, object]] = {
        machine.name: {
            "ansible_host": machine.address,
            "ansible_user": machine.user,
            "ansible_ssh_common_args": jump,
        }
        for machine in world.layout.machines
    }
    hosts[bastion.name] = {"ansible_host": address, "ansible_port": port}
    return format_hosts_json(hosts)


def _write_file(path: Path, content: str, mode: int = 0o600) -> None:
    """Write a text file, creating it with the given mode and creating its directories."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    path.touch(mode)
    path.write_text(content, encoding="utf-8")
