"""Runs the lab as a child process of pytest.

Inside pytest's process, the lab would delay the suite's deadlines and receive the same Ctrl-C.
The lab exits when its stdin closes, so it is not left behind if pytest is killed.
"""

import contextlib
import json
import select
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any

from rke2_acceptance.common.workstation.examples import (
    UnknownExampleError,
    find_lab_inventory,
    find_scenario,
)
from rke2_acceptance.common.workstation.installation import PACKAGE_DIR
lazy from rke2_acceptance.procedures.rolls.state import Roll

# Starting takes well under a second; a machine under full load may need longer.
_START_TIMEOUT_SECONDS = 30.0
_CONTROL_TIMEOUT_SECONDS = 30.0
_STOP_TIMEOUT_SECONDS = 5.0
_PATH_OPTIONS: dict[str, Callable[[str], Path]] = {
    "--reports": Path,
    "--scenario": find_scenario,
    "--lab-inventory": find_lab_inventory,
}


class LabProcessError(Exception):
    """The lab did not start or has stopped responding."""


@dataclass(slots=True)
class LabProcess:
    """A running lab and the path of its inventory. Failures raise `LabProcessError`."""

    process: subprocess.Popen[bytes]
    inventory: Path
    healthy_flags: Sequence[bool] = ()  # Whether each scenario, in order, has `healthy: true`.

    @classmethod
    def start(cls, arguments: Sequence[str]) -> LabProcess:
        """Start `rke2-acceptance lab serve --control` with these arguments."""
        # Use a file for stderr, because nothing would drain a pipe once the lab is running.
        with tempfile.TemporaryFile() as stderr_file:
            process = _spawn_lab(["serve", "--control", *arguments], stderr_file)
            try:
                message = _read_message(process, _START_TIMEOUT_SECONDS)
                return cls(process, _handle_first_message(message), message.get("healthy", ()))
            except LabProcessError as error:
                _stop_process(process)
                raise LabProcessError(_read_error(stderr_file) or str(error)) from None

    @staticmethod
    def write_inventory_only(arguments: Sequence[str]) -> Path:
        """Write a lab's inventory without starting the lab, and return its path."""
        with tempfile.TemporaryFile() as stderr_file:
            process = _spawn_lab(["describe", *arguments], stderr_file)
            output, _ = process.communicate()
            if process.returncode != 0:
                raise LabProcessError(_read_error(stderr_file) or "the process exited")
        return _handle_first_message(json.loads(output))

    def apply_phase(self, phase: str) -> str | None:
        """Advance the cluster to a phase, and return the phase that it has left for good."""
        return self.send({"apply": phase}, f"phase {phase}").get("left_phase")

    def apply_scenario(self, path: Path) -> None:
        """Tell the lab to inject a scenario's faults, and wait until it has."""
        self.send({"scenario": str(path.absolute())}, f"the scenario {path}")

    def start_roll_step(self, step: str, roll: Roll, node: str | None, *, authorized: bool) -> None:
        """Tell the lab's operator to prepare a step of a roll, and wait until that is done."""
        summary = {"id": roll.id, "kind": roll.kind, "target": roll.target, "drains": roll.drains}
        nodes = {name: progress.status for name, progress in roll.nodes.items()}
        members = {"nodes": nodes, "skipped": roll.skipped}
        request = {"step": step, "node": node, "authorized": authorized}
        self.send(request | {"roll": summary | members}, f"the step {step}")

    def send(self, message: dict[str, Any], description: str) -> dict[str, Any]:
        """Send a control message, and return the lab's confirmation or raise `LabProcessError`."""
        assert self.process.stdin is not None
        try:
            self.process.stdin.write(json.dumps(message).encode() + b"\n")
            self.process.stdin.flush()
        except OSError, ValueError:
            raise LabProcessError("the lab has exited; start the run again") from None
        timeout = _CONTROL_TIMEOUT_SECONDS + message.get("extra-seconds", 0)
        reply = _read_message(self.process, timeout)
        if not reply.get("ok"):
            raise LabProcessError(f"the lab could not apply {description}: {reply.get('error')}")
        return reply

    def stop(self) -> list[str]:
        """Stop the lab, wait for it to exit, and return its warnings."""
        # After an interruption, the answer to a control message may come first.
        *complete_lines, _ = _stop_process(self.process).split(b"\n")
        messages = map(json.loads, complete_lines)
        return [message["warning"] for message in messages if "warning" in message]


def _handle_first_message(message: dict[str, Any]) -> Path:
    """Print the notes of a lab that has just written its inventory, and return that file's path."""
    sys.stderr.writelines(f"{note}\n" for note in message.get("notes", ()))
    return Path(message["inventory"])


def _spawn_lab(arguments: Sequence[str], stderr_file: IO[bytes]) -> subprocess.Popen[bytes]:
    """Start the lab as a child process in a new session, so that Ctrl-C does not stop it."""
    return subprocess.Popen(
        [sys.executable, "-m", "rke2_acceptance.lab", *map(_make_path_option_absolute, arguments)],
        cwd=PACKAGE_DIR.parent,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=stderr_file,
        # Ctrl-C goes to pytest's process group, and the lab must keep running during the undo.
        start_new_session=True,
    )


def _make_path_option_absolute(argument: str) -> str:
    """Return the argument with its path made absolute if it is an option that takes one."""
    # The child has a different working directory from the one that the paths are relative to.
    name, mark, value = argument.partition("=")
    if not mark or name not in _PATH_OPTIONS:
        return argument
    try:
        path = _PATH_OPTIONS[name](value)
    except UnknownExampleError as error:
        raise LabProcessError(f"{name}: {error}") from None
    return f"{name}={path.absolute()}"


def _read_message(process: subprocess.Popen[bytes], timeout: float) -> dict[str, Any]:
    """Read and parse the next line of JSON from the child process."""
    assert process.stdout is not None
    if not select.select([process.stdout], [], [], timeout)[0]:
        raise LabProcessError(f"the process did not respond within {timeout:.0f} s")
    if not (line := process.stdout.readline()):
        raise LabProcessError("the process exited")
    return dict(json.loads(line))


def _stop_process(process: subprocess.Popen[bytes]) -> bytes:
    """Close the process's stdin and return its remaining output. Kill it after a timeout."""
    assert process.stdin is not None
    with contextlib.suppress(OSError):
        process.stdin.close()
    try:
        process.wait(_STOP_TIMEOUT_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
    if process.stdout is None or process.stdout.closed:
        return b""
    with process.stdout:
        return process.stdout.read()


def _read_error(stderr_file: IO[bytes]) -> str:
    """Return the lab's error message from its stderr, or else the last line of a traceback."""
    stderr_file.seek(0)
    text = stderr_file.read().decode(errors="replace").strip()
    _, found, message = f"\n{text}".partition("\nlab: ")
    return message if found else text.rpartition("\n")[2]
