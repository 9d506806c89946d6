"""The operator's workstation, in the lab's own folder: real Git and a real shell answer there."""

import shlex
import shutil
import sys
from collections.abc import Iterable
from pathlib import Path

from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.provision import join_secret
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.scenario import ControllerFile
from rke2_acceptance.lab.subjects.preconditions import checkouts
from rke2_acceptance.lab.subjects.preconditions.bastion import VERSIONS, hosts_json

TMP = "tmp"
"""Stands for the controller's /tmp, so that what lies in the machine's own plays no part."""

INFRASTRUCTURE = "infrastructure"
DOCS = "docs"
NODE_TOKEN = f"{INFRASTRUCTURE}/ansible/files/rke2/node-token"
HOSTS_JSON = f"{INFRASTRUCTURE}/ansible/inventories/prod/hosts.json"
ANSIBLE = f"{INFRASTRUCTURE}/.venv/bin/ansible-playbook"
_INVENTORY = "rke2_acceptance.lab.subjects.preconditions.ansible_inventory"
_ANSIBLE = """\
#!/bin/sh
[ "$*" = --version ] || { echo "the lab only tells its version" >&2; exit 2; }
echo "ansible-playbook [core {version}]"
echo "  python version = 3.12.3 (main, Aug 14 2026) [GCC 13.2.0]"
"""


def lay_out(folder: Path, world: World, port: int, files: Iterable[ControllerFile]) -> None:
    """Make it for the bastion at that port of loopback, and apply the scenarios' files."""
    (folder / TMP).mkdir(mode=0o700, exist_ok=True)
    files = tuple(files)
    states = {file.path: file.git for file in files if file.git}
    for name, history in ((INFRASTRUCTURE, checkouts.infrastructure()), (DOCS, checkouts.docs())):
        history.check_out(folder / name, states.get(name, ""))
    _write(folder / NODE_TOKEN, f"{join_secret(world)}\n")
    _write(folder / HOSTS_JSON, _hosts(world, port))
    _write(folder / ANSIBLE, _ANSIBLE.replace("{version}", VERSIONS["ansible-core"]), 0o700)
    script = f'#!/bin/sh\nexec {shlex.quote(sys.executable)} -m {_INVENTORY} "$@"\n'
    _write((folder / ANSIBLE).with_name("ansible-inventory"), script, 0o700)
    for file in (file for file in files if not file.git):
        # A path that names none of the controller's folders is one of the infrastructure checkout.
        named = file.path.split("/")[0] in (TMP, INFRASTRUCTURE, DOCS)
        place = folder / (file.path if named else f"{INFRASTRUCTURE}/{file.path}")
        if file.delete:
            shutil.rmtree(place) if place.is_dir() else place.unlink(missing_ok=True)
            continue
        if file.content is not None or not place.exists():
            _write(place, file.content or "")
        if file.mode is not None:
            place.chmod(file.mode)


def _hosts(world: World, port: int) -> str:
    """Ansible's inventory as it is rendered: each VM through the bastion."""
    jump = f"-o ProxyJump={layout.USER}@127.0.0.1:{port}"
    login = {"ansible_user": layout.USER, "ansible_ssh_common_args": jump}
    hosts = {each.name: {"ansible_host": each.address, **login} for each in world.layout.machines}
    bastion = {"ansible_host": "127.0.0.1", "ansible_port": port}
    return hosts_json({**hosts, world.bastion.name: bastion})


def _write(path: Path, content: str, mode: int = 0o600) -> None:
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    path.touch(mode)
    path.write_text(content, encoding="utf-8")
