"""Tests `health --ssh` and `init` as a new operator runs them, against real OpenSSH servers."""

import json
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any, Final

from machines import cluster, dirs, health, health_faults, lab, suite, tarballs, topology
from machines.commands import format_tail
from machines.console import print_line
from machines.container import Container
from machines.health_comparison import list_differences
from machines.operator_login import SERVER_ALIAS, create_operator_login
from machines.suite import UnexpectedResultError
lazy from machines.operator_login import OperatorLogin
lazy from machines.steps import Step
lazy from machines.topology import Machine

_SSH_OPTION: Final = f"--ssh={SERVER_ALIAS}"
_INIT_INVENTORY_OPTION: Final = "--inventory=cluster.yaml"
# Only a login to a worker can find this fault, and the SSH configuration names no worker.
_FAULT: Final = next(fault for fault in health_faults.FAULTS if fault.name == "mount-read-only")
_MISREPORTING_NODE: Final = topology.WORKERS[-1]
# The gateway is no node, but its host key is known, it accepts the key, and it allows sudo.
_OTHER_MACHINE: Final = topology.GATEWAY
# C.8 is left out, because only a written inventory can require a taint on the servers.
_READ_ONLY_C_GATES: Final = frozenset({"C.1", "C.2", "C.3", "C.4", "C.7"})


@dataclass(frozen=True, slots=True)
class _Shell:
    """The operator's shell in one working directory, where each command's output is saved."""

    login: OperatorLogin
    directory: Path

    def run(self, name: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run the installed command, and require that the bastion sees exactly one connection."""
        before = _list_bastion_connections()
        result = self.login.run("rke2-acceptance", *arguments, cwd=self.directory)
        output = result.stdout + result.stderr
        self.directory.with_name(f"{self.directory.name}-{name}.txt").write_text(output)
        if (count := len(_list_bastion_connections() - before)) != 1:
            raise UnexpectedResultError(
                f"{name}: the bastion saw {count} connections, expected 1\n{format_tail(output)}"
            )
        return result

    def require_exit(self, status: int, name: str, *arguments: str) -> None:
        """Run the installed command, and raise an error unless it exits with this status."""
        result = self.run(name, *arguments)
        if result.returncode != status:
            raise UnexpectedResultError(
                f"{name}: exit {result.returncode}, expected {status}\n"
                + format_tail(result.stdout + result.stderr, 40)
            )

    def run_health(self, name: str, target_option: str) -> dict[str, Any]:
        """Run the health checks, and return their JSON result."""
        result = self.run(name, "health", target_option, "--format=json")
        document: dict[str, Any] = json.loads(result.stdout) if result.stdout[:1] == "{" else {}
        if not document.get("checks"):
            raise UnexpectedResultError(
                f"{name}: exit {result.returncode}, and no check ran\n"
                + format_tail(result.stdout + result.stderr)
            )
        return document


def verify_discovery(directory: Path, step: Step) -> None:
    """Compare discovery with the written inventory. `step` counts the results."""
    with step("ssh: the lab is up with its workers"):
        health.start_lab_for_health_runs()
    with create_operator_login() as login:
        shell = _Shell(login, dirs.make_private_dir(directory / "operator"))
        with step("ssh: init writes an inventory in an empty directory"):
            shell.require_exit(0, "init", "init", _SSH_OPTION)
        with step("ssh: --ssh and init's inventory agree with the written inventory"):
            _compare_health_runs(shell, "healthy", expects_fault=False)
        with step(f"ssh: they also agree under {_FAULT.name}"), _FAULT.inject():
            _compare_health_runs(shell, "faulty", expects_fault=True)
        with step("ssh: the read-only gates of phase C pass with init's inventory"):
            _verify_phase_c(shell)
        if tarballs.is_real_rke2():
            print_line("left out  a node with a wrong address, which a real kubelet would correct")
            return
        with step("ssh: a node with another machine's address is UNKNOWN, and gets no sudo"):
            _verify_wrong_address(_Shell(login, dirs.make_private_dir(directory / "wrong-address")))


def _compare_health_runs(shell: _Shell, name: str, *, expects_fault: bool) -> None:
    """Run the checks in all three ways, and raise an error unless their verdicts agree.

    `--ssh` has no inventory to hold waivers, so no run has any. They need not exit with 0, because
    the lab has no real Cilium and no synchronized clock.
    """
    written = shell.run_health(f"{name}-written", f"--inventory={lab.get_inventory_path()}")
    problems = []
    if any(finding["code"] == _FAULT.code for finding in written["findings"]) != expects_fault:
        problems.append(f"{_FAULT.code} is {'not ' if expects_fault else ''}reported")
    for label, option in (("ssh", _SSH_OPTION), ("init", _INIT_INVENTORY_OPTION)):
        discovered = shell.run_health(f"{name}-{label}", option)
        problems += (f"{option}: {problem}" for problem in list_differences(written, discovered))
    if problems:
        raise UnexpectedResultError("\n".join(problems))


def _verify_phase_c(shell: _Shell) -> None:
    """Run the read-only gates of phase C, and raise an error unless each one passes."""
    options = (_INIT_INVENTORY_OPTION, "--reports=gates", "-m", "gate_c and not drill")
    shell.require_exit(0, "phase-c", *options)
    (log,) = shell.directory.glob("gates/*/apply-log.jsonl")
    verdicts = suite.collect_verdicts(map(json.loads, log.read_text().splitlines()))
    gates = {name.partition("[")[0] for name in verdicts}
    if gates != _READ_ONLY_C_GATES or set(verdicts.values()) != {"PASS"}:
        raise UnexpectedResultError(
            f"the verdicts are {verdicts}, expected PASS for {sorted(_READ_ONLY_C_GATES)}"
        )


def _verify_wrong_address(shell: _Shell) -> None:
    """Let a Node report another machine's address, and require that sudo is never used there."""
    node, witness = _MISREPORTING_NODE.name, topology.WORKERS[0]
    before = {
        machine: Container(machine).read_journal("sudo") for machine in (_OTHER_MACHINE, witness)
    }
    with _report_address(_MISREPORTING_NODE, _OTHER_MACHINE.address):
        discovered = shell.run_health("ssh", _SSH_OPTION)["findings"]
        shell.require_exit(1, "init", "init", _SSH_OPTION)
        from_file = shell.run_health("inventory", _INIT_INVENTORY_OPTION)["findings"]
    problems = []
    if not any(
        (finding["level"], finding["subject"]) == ("UNKNOWN", node)
        and "machine ID" in finding["message"]
        for finding in discovered
    ):
        problems.append(f"{node} is not UNKNOWN because of its machine ID")
    # init leaves the node out of the file, and later runs must say that it is missing there.
    if not any(finding["id"] == f"H37.node-added {node}" for finding in from_file):
        problems.append(f"{node} is not reported as missing from the inventory that init wrote")
    if added := Container(_OTHER_MACHINE).read_journal("sudo").removeprefix(before[_OTHER_MACHINE]):
        problems.append(f"sudo was used on {_OTHER_MACHINE.name}:\n{format_tail(added)}")
    if Container(witness).read_journal("sudo") == before[witness]:
        problems.append(f"sudo logged nothing on {witness.name}, so its journal proves nothing")
    if problems:
        raise UnexpectedResultError("\n".join(problems))


@contextmanager
def _report_address(node: Machine, address: IPv4Address) -> Iterator[None]:
    """Make the Node report this InternalIP for the duration of the `with` block."""

    def patch(internal_ip: IPv4Address) -> None:
        addresses = [
            {"type": "InternalIP", "address": str(internal_ip)},
            {"type": "Hostname", "address": node.name},
        ]
        body = json.dumps({"status": {"addresses": addresses}})
        cluster.kubectl(
            "patch", "node", node.name, "--subresource=status", "--type=merge", f"--patch={body}"
        )

    patch(address)
    try:
        yield
    finally:
        patch(node.address)


def _list_bastion_connections() -> set[str]:
    """Return the source port of each connection from the workstation in the bastion's sshd log.

    This includes the connections that did not log in.
    """
    pattern = rf"{re.escape(str(topology.WAN_WORKSTATION.ip))} port (\d+)"
    return set(re.findall(pattern, Container(topology.BASTION).read_journal("sshd")))
