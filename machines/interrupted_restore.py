"""Interrupts the restore drill by killing pytest or cutting off the bastion."""

from dataclasses import dataclass
from pathlib import Path
from typing import Final

import yaml

from machines import commands, lab, network, suite, topology
from machines.container import Container
from machines.expectations import AUTHORIZE_OPTION
from machines.suite import UnexpectedResultError

_UNDO_TIMER_SECONDS: Final = 25
_SEAL_SCRIPT_PATH: Final = "/var/lib/rancher/rke2-acceptance/seal/seal.sh"
_RECOVERED_TEXT: Final = "so every server was restarted"
_BLOCK_BASTION_ROUTE: Final = f"prohibit {topology.WAN_BASTION.ip}/32"


@dataclass(frozen=True, slots=True)
class InterruptionCase:
    """When and how to interrupt the restore.

    Attributes:
        log_line: The apply log line to interrupt at, as `step: state: host`.
        kills_runner: Whether pytest is killed. Otherwise the bastion becomes unreachable.
    """

    log_line: str
    kills_runner: bool

    def __str__(self) -> str:
        return f"F6-3, {'SIGKILL' if self.kills_runner else 'bastion lost'} at `{self.log_line}`"


CASES: Final = tuple(
    InterruptionCase(line, killed)
    for line in (
        "reset: sending: rke-cp01",
        "seal the old database: done: rke-cp02",
        "end its containers: done: rke-cp02",
        "stop rke2-server: done: rke-cp01",
        "arm the undo: done: rke-cp02",
        "open the run: done: rke-cp01",
    )
    for killed in (True, False)
)


def verify_interrupted_restore(case: InterruptionCase, reports: Path) -> None:
    """Interrupt a restore, then verify that the undo timers and the next run clean up.

    Raises:
        UnexpectedResultError: The recovery did not follow the protocol.
        LabError: The lab did not recover.
    """
    suite.attest_unsupported_gates(reports, ("C.5", "C.6", "F6-2"))
    run_id = run_and_interrupt(case, reports, _UNDO_TIMER_SECONDS).log_lines[0]["run"]
    first, peer, _ = map(Container, topology.CONTROL_PLANES)
    if case.kills_runner and case.log_line.startswith("reset"):
        _require_command_fails(peer, "systemctl", "start", "rke2-server")
    lab.wait_until_healthy(_UNDO_TIMER_SECONDS + 120)
    steps = ("--gate=0.7", "--release-lock=Machines Lab: dead", "--clear-latch=Machines Lab: whole")
    for number, option in enumerate(steps):
        result = suite.run_suite([option], reports=reports, output=reports / f"{number}.txt")
        if result.exit_code or (not number and _RECOVERED_TEXT not in result.output):
            raise UnexpectedResultError(result.output)
    # Commands of the interrupted run that arrive late must be refused.
    _require_command_fails(first, "sh", _SEAL_SCRIPT_PATH, "commit", run_id)
    _require_command_fails(
        peer, "sh", _SEAL_SCRIPT_PATH, "do", run_id, "9", "systemctl", "stop", "rke2-server"
    )
    lab.wait_until_healthy()


def run_and_interrupt(case: InterruptionCase, reports: Path, undo_seconds: int) -> suite.SuiteRun:
    """Run the restore drill with undo timers of this length, and interrupt it as the case says."""
    inventory = lab.get_inventory_path().with_name("interrupted.yaml")
    values = yaml.safe_load(lab.get_inventory_path().read_text())
    values["limits"] |= {"undo_outage": undo_seconds, "connect": 3}
    inventory.write_text(yaml.safe_dump(values))
    selection = (f"--inventory={inventory}", "--gate=F6-1,P1,P2,P3,P4,F6-3", AUTHORIZE_OPTION)
    (reports / "struck").unlink(missing_ok=True)
    try:
        result = suite.run_suite(
            ("-p", "selftests.drills.killing", *selection),
            reports=reports,
            output=reports / "struck.txt",
            KILL_GATE="F6-3",
            KILL_AT=case.log_line,
            KILL_NOTE=str(reports / "struck"),
            KILL_WITH="SIGKILL" if case.kills_runner else f"ip route add {_BLOCK_BASTION_ROUTE}",
        )
    finally:
        removal = ("ip", "route", "del", *_BLOCK_BASTION_ROUTE.split())
        commands.run_command(
            [*network.build_nsenter_prefix(network.WORKSTATION_NAMESPACE), *removal], check=False
        )
    if not (reports / "struck").exists():
        raise UnexpectedResultError(
            f"the drill did not reach that step:\n{commands.format_tail(result.output, 40)}"
        )
    return result


def _require_command_fails(machine: Container, *argv: str) -> None:
    """Run a command on the machine, and raise `UnexpectedResultError` if it succeeds."""
    if machine.run(argv).returncode == 0:
        raise UnexpectedResultError(f"`{' '.join(argv)}` was not refused")
