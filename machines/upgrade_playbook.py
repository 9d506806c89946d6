"""Runs the manual's upgrade playbook with real Ansible, and the suite's commands beside it."""

import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import yaml

from machines import dirs, health, layer, network, topology
from machines.commands import format_tail
from machines.errors import LabError
from machines.suite import UnexpectedResultError, find_json_object

PLAYBOOK: Final = dirs.PROJECT_ROOT / "docs" / "examples" / "upgrade.yml"
ACCEPTED_FAILURES: Final = (
    "cilium: the lab has no Cilium",
    "H25.unknown: the lab has no Cilium",
    "H26.unknown: the lab has no Hubble",
)
_PROGRAMS_DIR: Final = Path(sys.executable).parent
_TIMEOUT_SECONDS: Final = 1200.0


@dataclass(frozen=True, slots=True)
class Process:
    """A program that was started on the workstation, and the file that receives its output."""

    child: subprocess.Popen[bytes]
    output: Path

    def require_exit(self, status: int, timeout: float = _TIMEOUT_SECONDS) -> str:
        """Wait for the program and return its output, or raise unless it has this exit status."""
        try:
            observed = f"exit {self.child.wait(timeout)}"
        except subprocess.TimeoutExpired:
            observed = f"no exit after {timeout:.0f} s"
        text = self.output.read_text(errors="backslashreplace")
        if self.child.returncode != status:
            raise UnexpectedResultError(
                f"{observed}, expected exit {status}; see {self.output}\n{format_tail(text, 60)}"
            )
        return text


@dataclass(frozen=True, slots=True)
class Workstation:
    """The operator's working directory, with Ansible's inventory, the reports and all output."""

    directory: Path
    inventory: Path
    options: tuple[str, ...] = ()

    @property
    def snapshot_directory(self) -> Path:
        """Return the directory for copies of snapshots, which is removed with the lab."""
        return dirs.get_state_dir() / "snapshots"

    def run_playbook(
        self, name: str, status: int, *options: str, version: str = topology.UPGRADE_VERSION
    ) -> str:
        """Run the playbook as the manual does and return its output, or raise on another status."""
        variables = (f"rke2_version={version}", f"rke2_inventory={self.inventory}")
        argv = ["ansible-playbook", "-i", "hosts.yml", str(PLAYBOOK), *options]
        with self.start(name, [*argv, *(f"--extra-vars={text}" for text in variables)]) as process:
            return process.require_exit(status)

    def run_suite(self, name: str, *arguments: str) -> str:
        """Run `rke2-acceptance` and return its output, or raise unless it exits 0."""
        with self.start(name, self.build_suite_command(*arguments)) as process:
            return process.require_exit(0)

    def build_suite_command(self, *arguments: str) -> list[str]:
        """Return the command that runs the suite on the lab with these arguments."""
        return ["rke2-acceptance", *arguments, f"--inventory={self.inventory}", *self.options]

    def read_status(self) -> dict[str, Any]:
        """Return the state of the roll, as `upgrade status --json` prints it."""
        return find_json_object(self.run_suite("status", "upgrade", "status", "--json"))

    @contextmanager
    def start(self, name: str, argv: Sequence[str]) -> Iterator[Process]:
        """Start a program with its output in `<name>.txt`, and kill it if it outlives the block."""
        environment = os.environ | {
            "PATH": f"{_PROGRAMS_DIR}:{os.environ['PATH']}",
            "PWD": str(self.directory),
            "LC_ALL": "C.UTF-8",
            "ANSIBLE_CONFIG": str(self.directory / "ansible.cfg"),
            "ANSIBLE_HOME": str(dirs.get_state_dir() / "ansible"),
        }
        output = self.directory / f"{name}.txt"
        with output.open("w") as stream:
            child = subprocess.Popen(
                [*network.build_nsenter_prefix(network.WORKSTATION_NAMESPACE), *argv],
                cwd=self.directory,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=stream,
                stderr=subprocess.STDOUT,
            )
        try:
            yield Process(child, output)
        finally:
            child.kill()
            child.wait()


def create_workstation(directory: Path) -> Workstation:
    """Write Ansible's inventory and configuration for the running lab.

    Raises:
        LabError: Ansible is not installed.
    """
    if not (_PROGRAMS_DIR / "ansible-playbook").exists():
        raise LabError("Ansible is missing from the virtual environment: `make .venv/.bench`")
    workstation = Workstation(dirs.make_private_dir(directory), health.write_health_inventory())
    state = dirs.get_state_dir()
    groups = {"rke2_servers": topology.CONTROL_PLANES, "rke2_agents": topology.WORKERS}
    hosts: dict[str, Any] = {
        # The order of the roll must come from the suite, and not from this file.
        group: {"hosts": {node.name: {"ansible_host": str(node.address)} for node in nodes[::-1]}}
        for group, nodes in groups.items()
    }
    variables = {
        "ansible_python_interpreter": "/usr/bin/python3",
        "rke2_installer_url": f"file:///{layer.INSTALLER_PATH}",
        "rke2_snapshot_directory": str(workstation.snapshot_directory),
        "rke2_accept": list(ACCEPTED_FAILURES),
        "rke2_drain": True,
    }
    files = {
        "hosts.yml": yaml.safe_dump(hosts | {"all": {"vars": variables}}, sort_keys=False),
        "ansible.cfg": (
            "[ssh_connection]\npipelining = true\n"
            f"ssh_args = -F {directory}/ssh_config -o ControlMaster=auto -o ControlPersist=60s\n"
        ),
        "ssh_config": (
            f"Host * !{topology.WAN_BASTION.ip}\n  ProxyJump {topology.WAN_BASTION.ip}\n"
            f"Host *\n  User {topology.SSH_USER}\n  IdentityFile {state}/keys/id_ed25519\n"
            f"  UserKnownHostsFile {state}/known_hosts\n  BatchMode yes\n"
        ),
    }
    for name, text in files.items():
        (directory / name).write_text(text)
    return workstation
