"""Runs `rke2-acceptance` in a new process, and measures how long it takes."""

import resource
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

_MAIN: Final = "import rke2_acceptance.cli as cli; exit(cli.main())"


class Seconds(NamedTuple):
    """The elapsed time and the CPU time of a process."""

    elapsed: float
    cpu: float


def run_suite(arguments: Sequence[str], *, setup: str = "") -> Seconds:
    """Run the command and return its times, or exit with its output if it fails.

    Args:
        arguments: The arguments of `rke2-acceptance`.
        setup: Python code that the process runs first.
    """
    return run_python(["-c", f"{setup}\n{_MAIN}", *arguments])


def run_python(arguments: Sequence[str], directory: Path | None = None) -> Seconds:
    """Run Python in the directory and return its times, or exit with its output if it fails."""
    command = [sys.executable, *arguments]
    cpu_before = _read_cpu_seconds_of_children()
    started = time.perf_counter()
    result = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
    if result.returncode:
        summary = f"{' '.join(arguments)} exited with status {result.returncode}"
        raise SystemExit(f"{summary}:\n{result.stdout}{result.stderr}")
    return Seconds(time.perf_counter() - started, _read_cpu_seconds_of_children() - cpu_before)


def read_suite_output(arguments: Sequence[str]) -> str:
    """Run the command, and return what it writes to stdout, whatever its exit status is."""
    command = [sys.executable, "-c", _MAIN, *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


def _read_cpu_seconds_of_children() -> float:
    """Return the CPU time of all child processes that have exited."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
