"""The `hardened` stage: nodes whose sshd forbids TCP forwarding, and whose sudo wants a password.

The bastion is only a jump host here, so that API requests have to start on a server.
"""

import re
import secrets
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import yaml

from machines import dirs, planted_secrets, topology, upgrade, upgrade_playbook
from machines.container import Container
from machines.health_comparison import list_differences
from machines.suite import UnexpectedResultError, find_json_object, require_texts
from machines.upgrade_playbook import Workstation

if TYPE_CHECKING:
    from machines.steps import Step

_WITHOUT_PASSWORD: Final = (topology.CONTROL_PLANES[-1], topology.WORKERS[-1])
_SSHD_FILE: Final = "/etc/ssh/sshd_config.d/05-hardened.conf"
_SUDOERS_FILE: Final = "/etc/sudoers.d/99-hardened"
_SUDOERS: Final = f"Defaults timestamp_timeout=0, use_pty\n{topology.SSH_USER} ALL=(ALL) ALL\n"
_INPUT_FILE: Final = f"/home/{topology.SSH_USER}/ssh-input"
# Whatever the suite sends to a command on a node without a password is kept, and searched later.
_RECORD_INPUT: Final = (
    f'ForceCommand exec bash --norc -c "$SSH_ORIGINAL_COMMAND" '
    f"< <(exec tee -a {_INPUT_FILE} 2>&-)\n"
)
_READING_CHECK: Final = """\
def test_a_command_gets_no_input(host):
    with host.sudo():
        assert host.check_output("cat; id -u") == "0"
"""


@dataclass(frozen=True, slots=True)
class _Operator:
    """An operator with an SSH configuration, an inventory from `init`, and a password."""

    workstation: Workstation
    password_file: Path
    password: str = field(default_factory=lambda: f"{secrets.token_hex(8)} $'\\ü", repr=False)

    def run(self, name: str, status: int, *arguments: str) -> str:
        """Run the suite with the inventory, and return its output or raise on another status."""
        command = self.workstation.build_suite_command(*arguments)
        with self.workstation.start(name, command) as process:
            return process.require_exit(status)

    def run_health(self, name: str) -> dict[str, Any]:
        """Return the result of a passing health run that has no earlier run to compare with."""
        return find_json_object(self.run(name, 0, "health", "--format=json", f"--reports={name}"))


def verify_hardened_hosts(directory: Path, step: Step) -> None:
    """Run health, the network test and a roll on hardened nodes, and search for the password."""
    expected = None
    with step("hardened: health is green before the nodes are hardened"):
        operator = _create_operator(directory)
        expected = operator.run_health("ordinary")
    if expected is None:
        return
    with harden_nodes(operator.password), _sample_command_lines() as command_lines:
        with step("hardened: a wrong password is tried once in two runs"):
            _verify_wrong_password(operator)
        dirs.write_private_file(operator.password_file, operator.password + "\n")
        with step("hardened: health gives the same verdicts"):
            _verify_same_verdicts(operator, expected)
        with step("hardened: network passes"):
            operator.run("network", 0, "network")
        with step("hardened: a command that reads its input does not get the password"):
            (directory / "test_input.py").write_text(_READING_CHECK)
            operator.run("input", 0, "test_input.py")
        with step("hardened: maintenance restarts the VIP holder"):
            upgrade.verify_restart(operator.workstation, accepted=())
        with step("hardened: the password is in no file, process list or output"):
            _verify_password_is_hidden(operator, set(command_lines))


def _create_operator(directory: Path) -> _Operator:
    """Let `init` describe the lab, and add the waivers and limits that a busy host needs."""
    ordinary = upgrade_playbook.create_workstation(directory)
    ssh_option = f"--ssh-config={directory / 'ssh_config'}"
    command = ["rke2-acceptance", "init", f"--ssh={topology.CONTROL_PLANES[0].address}", ssh_option]
    with ordinary.start("init", command) as process:
        process.require_exit(0)
    path = directory / "cluster.yaml"
    written = yaml.safe_load(ordinary.inventory.read_text())
    tolerances = {key: written[key] for key in ("health", "limits")}
    path.write_text(yaml.safe_dump(yaml.safe_load(path.read_text()) | tolerances))
    password_file = dirs.get_state_dir() / "sudo-password"
    dirs.write_private_file(password_file, "not the password\n")
    options = (ssh_option, f"--sudo-password-file={password_file}")
    return _Operator(Workstation(directory, path, options), password_file)


@contextmanager
def harden_nodes(password: str) -> Iterator[None]:
    """Forbid forwarding on all nodes and require the password on four, during the block."""
    try:
        for node in map(Container, topology.NODES):
            settings = "AllowTcpForwarding no\n"
            if node.machine in _WITHOUT_PASSWORD:
                settings += _RECORD_INPUT
            else:
                node.check_output("chpasswd", stdin=f"{topology.SSH_USER}:{password}\n")
                node.write_file(_SUDOERS_FILE, _SUDOERS, 0o440)
            node.write_file(_SSHD_FILE, settings)
            node.check_output("systemctl", "restart", "ssh")
        yield
    finally:
        for node in map(Container, topology.NODES):
            node.check_output("rm", "-f", _SSHD_FILE, _SUDOERS_FILE, _INPUT_FILE)
            node.check_output("systemctl", "restart", "ssh")


@contextmanager
def _sample_command_lines() -> Iterator[set[bytes]]:
    """Collect the command lines of the processes on this host, which include the nodes'."""
    command_lines: set[bytes] = set()
    stopped = threading.Event()

    def sample() -> None:
        while not stopped.wait(0.2):
            for process in Path("/proc").glob("[0-9]*"):
                with suppress(OSError):
                    command_lines.add((process / "cmdline").read_bytes())

    thread = threading.Thread(target=sample)
    thread.start()
    try:
        yield command_lines
    finally:
        stopped.set()
        thread.join()


def _count_wrong_passwords() -> int:
    """Return how many wrong passwords sudo has logged on all nodes together."""
    journals = "".join(Container(node).read_journal("sudo") for node in topology.NODES)
    return sum(map(int, re.findall(r"(\d+) incorrect password attempt", journals)))


def _verify_wrong_password(operator: _Operator) -> None:
    """Require one refused attempt in the first run, and none in the second."""
    before = _count_wrong_passwords()
    require_texts(operator.run("wrong", 1, "health"), ["refused the password"])
    require_texts(operator.run("still-wrong", 1, "health"), ["in an earlier run"])
    if (attempts := _count_wrong_passwords() - before) != 1:
        raise UnexpectedResultError(f"sudo logged {attempts} wrong passwords, expected 1")


def _verify_same_verdicts(operator: _Operator, expected: dict[str, Any]) -> None:
    """Compare a health run with the one before the hardening, and require a refused tunnel."""
    problems = list_differences(expected, operator.run_health("hardened"), known={})
    journals = "".join(Container(node).read_journal("sshd") for node in topology.CONTROL_PLANES)
    if "refused local port forward" not in journals:
        problems.append("no server refused a tunnel, so the run proves nothing")
    if problems:
        raise UnexpectedResultError("\n".join(problems))


def _verify_password_is_hidden(operator: _Operator, command_lines: set[bytes]) -> None:
    """Search the workstation's files, the sampled processes, and the nodes' files and journals."""
    # Quoting would change the rest of the password, but not its random beginning.
    text = operator.password.split()[0]
    directory = operator.workstation.directory
    problems = planted_secrets.check_no_secrets_leaked(directory, {"the password": text})
    if any(text.encode() in line for line in command_lines):
        problems.append("the password was on a command line")
    if not any(line.startswith(b"sudo\0-k\0-S\0") for line in command_lines):
        problems.append("sudo was never seen running, so the process list proves nothing")
    script = "grep -rlsF -D skip -f - /etc /home /root /tmp /var/log /var/tmp"
    for node in map(Container, topology.NODES):
        name = node.machine.name
        paths = node.run(script.split(), stdin=text).stdout.splitlines()
        problems += (f"the password is in {name}:{path}" for path in paths)
        if text in node.read_journal("sudo"):
            problems.append(f"the password is in the journal of {name}")
    if problems:
        raise UnexpectedResultError("\n".join(problems))
