"""One pytest run of the suite from the controller's place, judged by its apply log."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from machines import commands, dirs, lab, network, topology
from machines.commands import format_tail

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

_PYTEST_TIMEOUT_SECONDS: Final = 600.0


class UnexpectedResultError(Exception):
    """A step of the acceptance did not end as it must; the text says what was seen instead."""


@dataclass(frozen=True, slots=True)
class SuiteRun:
    """What one pytest run left: exit status, gate → verdict, its log lines, what it printed."""

    exit_code: int
    verdicts: dict[str, str]
    log_lines: list[dict[str, Any]]
    output: str

    def require_verdicts(self, *allowed: str) -> None:
        """Every gate has one of these verdicts, and the exit status is 0.

        Raises:
            UnexpectedResultError: not so.
        """
        bad = {gate: verdict for gate, verdict in self.verdicts.items() if verdict not in allowed}
        if self.exit_code != 0 or bad or not self.verdicts:
            seen = f"not {' or '.join(allowed)}: {bad}"
            raise UnexpectedResultError(
                f"exit {self.exit_code}, {seen}\n{format_tail(self.output, 40)}"
            )


def run_suite(selection: Sequence[str], *, reports: Path, output: Path, **env: str) -> SuiteRun:
    """Run pytest with the arguments `selection`; what it prints is kept in `output`.

    Raises:
        UnexpectedResultError: it did not end within ten minutes.
    """
    before = len(_read_apply_log(reports))
    command = [
        *network.build_nsenter_prefix(network.WORKSTATION_NAMESPACE),
        *(sys.executable, "-m", "pytest", "-vv", "-p", "no:cacheprovider"),
        *("-p", "selftests.machines.unasked"),
        *(f"--inventory={lab.get_inventory_path()}", f"--reports={reports}", *selection),
    ]
    try:
        done = subprocess.run(
            command,
            cwd=dirs.PROJECT_ROOT,
            env={**os.environ, **env},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="backslashreplace",
            timeout=_PYTEST_TIMEOUT_SECONDS,
            check=False,
        )
    except subprocess.TimeoutExpired as late:
        raise UnexpectedResultError(
            f"pytest did not end within {_PYTEST_TIMEOUT_SECONDS:.0f} s ({late})"
        ) from None
    output.write_text(done.stdout)
    lines = _read_apply_log(reports)[before:]
    verdicts = {
        f"{line['gate']}[{line['node']}]" if line.get("node") else line["gate"]: line["verdict"]
        for line in lines
        if line.get("kind") in {"gate", "check"}
    }
    return SuiteRun(done.returncode, verdicts, lines, done.stdout.replace("\n" + " " * 12, " "))


def attest_unsupported_gates(reports: Path, gates: Sequence[str]) -> None:
    """Record gates that this lab cannot be asked as attested, and not as measured.

    The suite's own writer does it, in a process of its own: the lab knows nothing of the log.

    Raises:
        LabError: it could not.
    """
    helper = [sys.executable, "-m", "selftests.machines.unasked"]
    commands.run_command(
        [*helper, str(reports), topology.CLUSTER_NAME, *gates], cwd=dirs.PROJECT_ROOT
    )


def _read_apply_log(reports: Path) -> list[dict[str, Any]]:
    path = reports / topology.CLUSTER_NAME / "apply-log.jsonl"
    return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []
