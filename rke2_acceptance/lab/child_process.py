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

from rke2_acceptance.inventory.installation import PACKAGE_DIR, find_scenario

if TYPE_CHECKING:
    from collections.abc import Sequence

# Starting takes well under a second; a machine under full load may need longer.
_START_TIMEOUT_SECONDS = 30.0
_CONTROL_TIMEOUT_SECONDS = 10.0
_STOP_TIMEOUT_SECONDS = 5.0
_PATH_OPTIONS = ("--reports", "--scenario")


class LabProcessError(Exception):
    """The lab did not start, or no longer answers; the text says why."""


@dataclass(slots=True)
class LabProcess:
    """A running lab and its inventory; whatever goes wrong with it is a `LabProcessError`."""

    process: subprocess.Popen[bytes]
    inventory: Path

    @classmethod
    def start(cls, arguments: Sequence[str]) -> LabProcess:
        """Start `python -m lab serve --control` with these arguments."""
        # A file, because nobody reads a pipe once the lab runs.
        with tempfile.TemporaryFile() as complaints:
            process = _spawn_lab(["serve", "--control", *arguments], complaints)
            try:
                return cls(
                    process, Path(_read_message(process, _START_TIMEOUT_SECONDS)["inventory"])
                )
            except LabProcessError as error:
                _stop_process(process)
                raise LabProcessError(_read_last_error_line(complaints) or str(error)) from None

    @staticmethod
    def write_inventory_only(arguments: Sequence[str]) -> Path:
        """Write the inventory of such a lab without starting one; its path."""
        with tempfile.TemporaryFile() as complaints:
            process = _spawn_lab(["describe", *arguments], complaints)
            output, _ = process.communicate()
            if process.returncode != 0:
                raise LabProcessError(_read_last_error_line(complaints) or "it ended")
        return Path(json.loads(output)["inventory"])

    def apply_phase(self, phase: str) -> None:
        """Bring the cluster to a phase."""
        assert self.process.stdin is not None
        try:
            self.process.stdin.write(json.dumps({"apply": phase}).encode() + b"\n")
            self.process.stdin.flush()
        except (OSError, ValueError):
            raise LabProcessError("the lab has ended; start the run again") from None
        answer = _read_message(self.process, _CONTROL_TIMEOUT_SECONDS)
        if not answer.get("ok"):
            raise LabProcessError(f"the lab could not apply phase {phase}: {answer.get('error')}")

    def stop(self) -> None:
        """End the lab and wait for it."""
        _stop_process(self.process)


def _spawn_lab(arguments: Sequence[str], stderr_file: IO[bytes]) -> subprocess.Popen[bytes]:
    return subprocess.Popen(
        [sys.executable, "-m", "rke2_acceptance.lab", *map(_make_path_option_absolute, arguments)],
        cwd=PACKAGE_DIR.parent,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=stderr_file,
        # A Ctrl-C in the terminal goes to the runner's group; the lab must outlive its undo.
        start_new_session=True,
    )


def _make_path_option_absolute(argument: str) -> str:
    # The child runs beside the package, paths were given in the runner's folder.
    name, mark, value = argument.partition("=")
    path = find_scenario(value) if name == "--scenario" else Path(value)
    return f"{name}={path.absolute()}" if mark and name in _PATH_OPTIONS else argument


def _read_message(process: subprocess.Popen[bytes], timeout: float) -> dict[str, Any]:
    """The next line the child says."""
    assert process.stdout is not None
    if not select.select([process.stdout], [], [], timeout)[0]:
        raise LabProcessError(f"it said nothing within {timeout:.0f} s")
    if not (line := process.stdout.readline()):
        raise LabProcessError("it ended")
    return dict(json.loads(line))


def _stop_process(process: subprocess.Popen[bytes]) -> None:
    assert process.stdin is not None
    with contextlib.suppress(OSError):
        process.stdin.close()
    try:
        process.wait(_STOP_TIMEOUT_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
    if process.stdout is not None:
        process.stdout.close()


def _read_last_error_line(stderr_file: IO[bytes]) -> str:
    stderr_file.seek(0)
    text = stderr_file.read().decode(errors="replace").strip()
    return text.splitlines()[-1].removeprefix("lab: ") if text else ""
