"""The `pod-causes` stage: under each fault, the first card names the culprit and the cause.

The stage reads the console as an operator does, and runs each `diagnose` command as it is printed.
"""

import re
import shlex
import time
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Final

from machines import dirs, health, lab, topology, workers
from machines.commands import format_tail
from machines.container import Container
from machines.pods import faults
from machines.pods.cards import ExpectedCard, parse_first_card
from machines.pods.expected_cards import EXPECTED_CARDS, WORKLOAD_CARDS
from machines.suite import UnexpectedResultError
from machines.upgrade_playbook import Workstation
lazy from machines.steps import Step

_TIMEOUT_SECONDS: Final = 400.0
_DIAGNOSE_TIMEOUT_SECONDS: Final = 60.0
GRACE_PERIOD_SECONDS: Final = 2
"""Replaces the 15 minutes for which health lets a pod start or a chart's job run."""

QUICK_FAULTS: Final = (
    "registry-speaks-http",
    "secret-missing",
    "webhook-port-closed",
    "kubelet-bad-flag",
)
"""The faults that CI has time for."""
QUICK_CHECKS: Final = ("H16", "H17", "H19", "H30", "H31")
"""The checks of nodes and workloads, which take a fraction of the time of a whole health run."""


def verify_causes(
    directory: Path,
    step: Step,
    names: Collection[str] = EXPECTED_CARDS,
    checks: Collection[str] = (),
) -> None:
    """Inject, verify and undo each named fault. Stop if the lab does not recover from one.

    If `checks` are given, health runs only those under the faults of workloads.
    """
    for fault in faults.POD_FAULTS:
        if fault.name not in names:
            continue
        with step(f"real pods: the first card explains {fault.name}"):
            fault.activate()
            output_dir = dirs.make_private_dir(directory / fault.name)
            console = _run_suite(fault.name, output_dir, checks)
            require_first_card(console, EXPECTED_CARDS[fault.name], output_dir)
        has_recovered = False
        with step(f"real pods: the lab recovers from {fault.name}"):
            fault.deactivate()
            lab.wait_until_healthy(_TIMEOUT_SECONDS)
            has_recovered = True
        if not has_recovered:
            return


def _run_suite(fault_name: str, directory: Path, checks: Collection[str]) -> str:
    """Run the command that must find the fault, and return its output if it exits 1."""
    arguments = [EXPECTED_CARDS[fault_name].command]
    limits = {}
    if fault_name in WORKLOAD_CARDS:
        arguments += checks
        limits["transition"] = GRACE_PERIOD_SECONDS
        time.sleep(GRACE_PERIOD_SECONDS)
    workstation = Workstation(directory, health.write_health_inventory(limits))
    argv = workstation.build_suite_command(*arguments)
    with workstation.start("console", argv) as process:
        return process.require_exit(1, _TIMEOUT_SECONDS)


def require_first_card(
    console: str,
    expected: ExpectedCard,
    directory: Path,
    run: Callable[[str, str], str] | None = None,
) -> None:
    """Check the first card and run its `diagnose` commands, whose output is saved.

    `run` is given a host and a command. By default, the SSH user runs the command there.
    """
    card = parse_first_card(console)
    problems = expected.check_card(card)
    for number, (host, command) in enumerate(card.list_diagnose_commands(), start=1):
        for _ in range(expected.attempts):
            output = (run or _run_as_ssh_user)(host, command)
            if re.search(expected.evidence, output):
                break
        path = directory / f"diagnose-{number}.txt"
        path.write_text(f"{host}$ {command}\n{output}")
        if not re.search(expected.evidence, output):
            problems.append(f"`{command}` does not show /{expected.evidence}/; see {path}")
    if problems:
        raise UnexpectedResultError("\n".join([*problems, format_tail(console, 60)]))


def _run_as_ssh_user(host: str, command: str) -> str:
    """Run a command in the SSH user's login shell, and return its output and its errors."""
    machine = topology.get_machine(host)
    if machine == topology.BASTION:
        command = f"export KUBECONFIG={shlex.quote(workers.ADMIN_KUBECONFIG_PATH)}; {command}"
    login = ["runuser", "--login", topology.SSH_USER, "--command", command]
    result = Container(machine).run(login, timeout=_DIAGNOSE_TIMEOUT_SECONDS)
    return result.stdout + result.stderr
