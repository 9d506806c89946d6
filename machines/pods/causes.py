"""The `pod-causes` stage: under each fault, the first card names the culprit and the cause.

The stage reads the console as an operator does, and runs each `diagnose` command as it is printed.
"""

from __future__ import annotations

import re
import shlex
from typing import TYPE_CHECKING, Final

from machines import dirs, health, lab, topology, workers
from machines.commands import format_tail
from machines.container import Container
from machines.pods import faults
from machines.pods.cards import ExpectedCard, parse_first_card
from machines.suite import UnexpectedResultError
from machines.upgrade_playbook import Workstation

if TYPE_CHECKING:
    from collections.abc import Collection
    from pathlib import Path

    from machines.steps import Step

_TIMEOUT_SECONDS: Final = 400.0
_DIAGNOSE_TIMEOUT_SECONDS: Final = 60.0
_AGENT: Final = (faults.AGENT.name,)
_SERVER: Final = (faults.SERVER.name,)

EXPECTED_CARDS: Final = {
    "route-deleted": ExpectedCard(
        "network", _AGENT, cause=rf"no route .*{faults.PEER.name}", evidence=r"dev eth0"
    ),
    "tunnel-deleted": ExpectedCard(
        "network", _AGENT, cause=r"no .*flannel\.1", evidence=r'"flannel\.1" does not exist'
    ),
    "addresses-exhausted": ExpectedCard(
        "network", _AGENT, cause="no IP addresses available", evidence="no IP addresses available"
    ),
    "webhook-port-closed": ExpectedCard(
        "health", (faults.WEBHOOK,), cause="8443: connect: connection refused", evidence=":8443"
    ),
    "containerd-frozen": ExpectedCard(
        "health", _AGENT, cause="containerd hangs", evidence=r"deadline exceeded|\d T.* containerd"
    ),
    "kubelet-bad-flag": ExpectedCard(
        "health",
        _AGENT,
        cause="unknown flag: --container-runtime",
        evidence="unknown flag: --container-runtime",
    ),
    "etcd-frozen": ExpectedCard("health", _SERVER, cause="etcd hangs", evidence=r"\d T.* etcd"),
    "etcd-port-in-use": ExpectedCard(
        "health",
        _SERVER,
        cause="2379: bind: address already in use",
        evidence="2379: bind: address already in use|:2379 .*python3",
    ),
    "etcd-database-damaged": ExpectedCard(
        "health", _SERVER, cause="database.* (damaged|corrupt)", evidence="panic: "
    ),
    "apiserver-bad-flag": ExpectedCard(
        "health",
        _SERVER,
        cause="unknown flag: --insecure-port",
        evidence="unknown flag: --insecure-port",
    ),
    "two-servers-cut-off": ExpectedCard(
        "health",
        tuple(machine.name for machine in faults.CUT_OFF_SERVERS),
        cause="quorum",
        evidence=":2380: (connect: no route to host|i/o timeout)",
    ),
}
QUICK_FAULTS: Final = ("webhook-port-closed", "kubelet-bad-flag")
"""The two faults that CI has time for."""


def verify_causes(directory: Path, step: Step, names: Collection[str] = EXPECTED_CARDS) -> None:
    """Inject, verify and undo each named fault. Stop if the lab does not recover from one."""
    for fault in faults.POD_FAULTS:
        if fault.name not in names:
            continue
        with step(f"real pods: the first card explains {fault.name}"):
            fault.activate()
            _require_card(dirs.make_private_dir(directory / fault.name), EXPECTED_CARDS[fault.name])
        has_recovered = False
        with step(f"real pods: the lab recovers from {fault.name}"):
            fault.deactivate()
            lab.wait_until_healthy(_TIMEOUT_SECONDS)
            has_recovered = True
        if not has_recovered:
            return


def _require_card(directory: Path, expected: ExpectedCard) -> None:
    """Run the suite and the first card's `diagnose` commands, and save what they print."""
    workstation = Workstation(directory, health.write_health_inventory())
    with workstation.start("console", workstation.build_suite_command(expected.command)) as process:
        console = process.require_exit(1, _TIMEOUT_SECONDS)
    card = parse_first_card(console)
    problems = expected.check_card(card)
    for number, (host, command) in enumerate(card.list_diagnose_commands(), start=1):
        output = _run_as_ssh_user(host, command)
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
