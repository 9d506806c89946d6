"""Runs the suite in the workstation's namespace and reads its verdicts from the apply log."""

import json
import os
import subprocess
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from machines import commands, dirs, lab, network, topology
from machines.commands import format_tail
from machines.tarballs import scale_timeout

_PYTEST_TIMEOUT_SECONDS: Final = 600.0


class UnexpectedResultError(Exception):
    """An acceptance step had an unexpected result, which the message describes."""


@dataclass(frozen=True, slots=True)
class SuiteRun:
    """The exit status, gate verdicts, apply log lines and output of one pytest run."""

    exit_code: int
    verdicts: dict[str, str]
    log_lines: list[dict[str, Any]]
    output: str

    def require_verdicts(self, *allowed: str) -> None:
        """Raise `UnexpectedResultError` unless the run exited 0 with only these verdicts."""
        unexpected = {
            gate: verdict for gate, verdict in self.verdicts.items() if verdict not in allowed
        }
        if self.exit_code != 0 or unexpected or not self.verdicts:
            detail = f"not {' or '.join(allowed)}: {unexpected}"
            raise UnexpectedResultError(
                f"exit {self.exit_code}, {detail}\n{format_tail(self.output, 40)}"
            )


def require_texts(output: str, texts: Iterable[str]) -> None:
    """Raise unless the output contains each text, wherever its lines are wrapped."""
    unwrapped = " ".join(output.split())
    if missing := [text for text in texts if text not in unwrapped]:
        raise UnexpectedResultError(f"the output lacks {missing}\n{format_tail(output, 60)}")


def find_json_object(output: str) -> dict[str, Any]:
    """Return the JSON object in a command's output, which may have other text around it."""
    document: dict[str, Any] = json.JSONDecoder().raw_decode(output, output.index("{"))[0]
    return document


def run_suite(selection: Sequence[str], *, reports: Path, output: Path, **env: str) -> SuiteRun:
    """Run pytest with the arguments in `selection` and save what it prints to `output`.

    Raises:
        UnexpectedResultError: The run timed out.
    """
    before = len(read_apply_log(reports))
    timeout = scale_timeout(_PYTEST_TIMEOUT_SECONDS)
    command = [
        *network.build_workstation_prefix(),
        *(sys.executable, "-m", "pytest", "-vv", "-p", "no:cacheprovider"),
        *("-p", "selftests.machines.unasked"),
        *(f"--inventory={lab.get_inventory_path()}", f"--reports={reports}", *selection),
    ]
    try:
        result = subprocess.run(
            command,
            cwd=dirs.PROJECT_ROOT,
            env={**os.environ, **env},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="backslashreplace",
            timeout=timeout,
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        raise UnexpectedResultError(f"pytest timed out after {timeout:.0f} s ({error})") from None
    output.write_text(result.stdout)
    lines = read_apply_log(reports)[before:]
    unwrapped = result.stdout.replace("\n" + " " * 12, " ")
    return SuiteRun(result.returncode, collect_verdicts(lines), lines, unwrapped)


def collect_verdicts(lines: Iterable[Mapping[str, Any]]) -> dict[str, str]:
    """Return the last verdict of each `gate` and `gate[node]` in these lines of an apply log."""
    return {
        f"{line['gate']}[{line['node']}]" if line.get("node") else line["gate"]: line["verdict"]
        for line in lines
        if line.get("kind") in {"gate", "check"}
    }


def attest_unsupported_gates(reports: Path, gates: Sequence[str]) -> None:
    """Record the gates that this lab cannot run as attested in the apply log.

    The suite's own writer does this in a separate process, so the lab need not know the log format.

    Raises:
        LabError: The gates could not be recorded.
    """
    helper = [sys.executable, "-m", "selftests.machines.unasked"]
    commands.run_command(
        [*helper, str(reports), topology.CLUSTER_NAME, *gates], cwd=dirs.PROJECT_ROOT
    )


def read_apply_log(reports: Path) -> list[dict[str, Any]]:
    """Return the parsed lines of the lab's apply log, or an empty list if there is no log."""
    path = reports / topology.CLUSTER_NAME / "apply-log.jsonl"
    return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []
