"""A restore that loses its runner, or the bastion, before its reset: real systemd, real etcd."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from machines import commands, lab, network, plan, suite
from machines.container import Container
from machines.expectations import AUTHORIZED
from machines.suite import UnexpectedError

if TYPE_CHECKING:
    from pathlib import Path

_TIMER: Final = 25
_SCRIPT: Final = "/var/lib/rancher/rke2-acceptance/seal/seal.sh"
_ROUTE: Final = f"prohibit {plan.WAN_BASTION.ip}/32"


@dataclass(frozen=True, slots=True)
class Case:
    """At which line of the log, `step: state: host`, and whether the runner dies or the link."""

    line: str
    killed: bool

    def __str__(self) -> str:
        return f"F6-3, {'SIGKILL' if self.killed else 'bastion lost'} at `{self.line}`"


CASES: Final = tuple(
    Case(line, killed)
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


def run(case: Case, reports: Path) -> None:
    """Strike, let the timers work, and let the next run clear up.

    Raises:
        UnexpectedError, LabError: something was not as the protocol promises.
    """
    suite.record_unasked(reports, ("C.5", "C.6", "F6-2"))
    dead = _struck(case, reports).lines[0]["run"]
    first, peer, _ = map(Container, plan.CONTROL_PLANES)
    if case.killed and case.line.startswith("reset"):
        _refused(peer, "systemctl", "start", "rke2-server")
    lab.wait_healthy(_TIMER + 120)
    steps = ("--gate=0.7", "--release-lock=Machines Lab: dead", "--clear-latch=Machines Lab: whole")
    for number, option in enumerate(steps):
        ended = suite.run([option], reports=reports, output=reports / f"{number}.txt")
        if ended.status or (not number and "no reset began: every server" not in ended.output):
            raise UnexpectedError(ended.output)
    # What was still on its way.
    _refused(first, "sh", _SCRIPT, "commit", dead)
    _refused(peer, "sh", _SCRIPT, "do", dead, "9", "systemctl", "stop", "rke2-server")
    lab.wait_healthy()


def _struck(case: Case, reports: Path) -> suite.SuiteRun:
    inventory = lab.inventory_path().with_name("short-timers.yaml")
    text = lab.inventory_path().read_text()
    inventory.write_text(re.sub(r"undo_outage: \d+", f"undo_outage: {_TIMER}, connect: 3", text))
    selection = (f"--inventory={inventory}", "--gate=F6-1,P1,P2,P3,P4,F6-3", AUTHORIZED)
    try:
        ended = suite.run(
            ("-p", "selftests.drills.killing", *selection),
            reports=reports,
            output=reports / "struck.txt",
            KILL_GATE="F6-3",
            KILL_AT=case.line,
            KILL_NOTE=str(reports / "struck"),
            KILL_WITH="SIGKILL" if case.killed else f"ip route add {_ROUTE}",
        )
    finally:
        removal = ("ip", "route", "del", *_ROUTE.split())
        commands.run([*network.enter(network.CONTROLLER), *removal], check=False)
    if not (reports / "struck").exists():
        raise UnexpectedError(f"the drill did not come so far:\n{commands.tail(ended.output, 40)}")
    return ended


def _refused(machine: Container, *argv: str) -> None:
    if machine.call(argv).returncode == 0:
        raise UnexpectedError(f"`{' '.join(argv)}` was not refused")
