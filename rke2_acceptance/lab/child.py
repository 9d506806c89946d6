"""The lab as a child process of a runner.

It ends with its stdin, so a runner that is killed leaves none behind.
"""

from __future__ import annotations

import contextlib
import json
import select
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any

from rke2_acceptance.inventory.installation import PACKAGE, find_scenario

if TYPE_CHECKING:
    from collections.abc import Sequence

# Starting takes well under a second; a machine under full load may need longer.
_START_LIMIT = 30.0
_ORDER_LIMIT = 10.0
_STOP_LIMIT = 5.0
_PATHS = ("--reports", "--scenario")


class LabFailed(Exception):  # noqa: N818
    """The lab did not start, or no longer answers; the text says why."""


@dataclass(slots=True)
class Child:
    """A running lab and its inventory; whatever goes wrong with it is a `LabFailed`."""

    process: subprocess.Popen[bytes]
    inventory: Path

    @classmethod
    def start(cls, arguments: Sequence[str]) -> Child:
        """Start `python -m lab serve --control` with these arguments."""
        # A file, because nobody reads a pipe once the lab runs.
        with tempfile.TemporaryFile() as complaints:
            process = _spawn(["serve", "--control", *arguments], complaints)
            try:
                return cls(process, Path(_hear(process, _START_LIMIT)["inventory"]))
            except LabFailed as error:
                _end(process)
                raise LabFailed(_last_line(complaints) or str(error)) from None

    @staticmethod
    def describe(arguments: Sequence[str]) -> Path:
        """Write the inventory of such a lab without starting one; its path."""
        with tempfile.TemporaryFile() as complaints:
            process = _spawn(["describe", *arguments], complaints)
            output, _ = process.communicate()
            if process.returncode != 0:
                raise LabFailed(_last_line(complaints) or "it ended")
        return Path(json.loads(output)["inventory"])

    def apply(self, phase: str) -> None:
        """Bring the cluster to a phase."""
        assert self.process.stdin is not None
        try:
            self.process.stdin.write(json.dumps({"apply": phase}).encode() + b"\n")
            self.process.stdin.flush()
        except (OSError, ValueError):
            raise LabFailed("the lab has ended; start the run again") from None
        answer = _hear(self.process, _ORDER_LIMIT)
        if not answer.get("ok"):
            raise LabFailed(f"the lab could not apply phase {phase}: {answer.get('error')}")

    def stop(self) -> None:
        """End the lab and wait for it."""
        _end(self.process)


def _spawn(arguments: Sequence[str], complaints: IO[bytes]) -> subprocess.Popen[bytes]:
    return subprocess.Popen(
        [sys.executable, "-m", "rke2_acceptance.lab", *map(_absolute, arguments)],
        cwd=PACKAGE.parent,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=complaints,
        # A Ctrl-C in the terminal goes to the runner's group; the lab must outlive its undo.
        start_new_session=True,
    )


def _absolute(argument: str) -> str:
    # The child runs beside the package, paths were given in the runner's folder.
    name, mark, value = argument.partition("=")
    path = find_scenario(value) if name == "--scenario" else Path(value)
    return f"{name}={path.absolute()}" if mark and name in _PATHS else argument


def _hear(process: subprocess.Popen[bytes], limit: float) -> dict[str, Any]:
    """The next line the child says."""
    assert process.stdout is not None
    if not select.select([process.stdout], [], [], limit)[0]:
        raise LabFailed(f"it said nothing within {limit:.0f} s")
    if not (line := process.stdout.readline()):
        raise LabFailed("it ended")
    return dict(json.loads(line))


def _end(process: subprocess.Popen[bytes]) -> None:
    assert process.stdin is not None
    with contextlib.suppress(OSError):
        process.stdin.close()
    try:
        process.wait(_STOP_LIMIT)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
    if process.stdout is not None:
        process.stdout.close()


def _last_line(complaints: IO[bytes]) -> str:
    complaints.seek(0)
    text = complaints.read().decode(errors="replace").strip()
    return text.splitlines()[-1].removeprefix("lab: ") if text else ""
