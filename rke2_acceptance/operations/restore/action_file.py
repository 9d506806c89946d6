"""The format of the file that runs one action, and of the failures that it records.

The embedded lab reads these files too, so this module imports nothing else from the package.
"""

import re
import shlex
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

FAILURE_PREFIX: Final = "failure-"
_COMMANDS_HEADING: Final = "\n# The commands of this action.\n"
_MAX_RECORD_BYTES: Final = 8192


@dataclass(frozen=True, slots=True)
class RemoteCommand:
    """The arguments of `run_command` in `action.sh`.

    Attributes:
        step: The step and its arguments, as the progress line shows them.
        remote: The command line for the node's shell, without sudo.
        sudo: Either `yes` or `password` if the command needs sudo.
        input: The workstation's file that the command reads.
        reader: The program that prints that file, which is `cat`, `unzip` or `tr`.
        output: The workstation's file that receives the output if the command succeeds.
        record: The name of the file in the workspace that records a failure.
    """

    node: str
    step: str
    remote: str
    sudo: str = ""
    input: str = ""
    reader: str = ""
    output: str = ""
    record: str = ""


@dataclass(frozen=True, slots=True)
class ActionFile:
    """The commands of one action, and the settings with which they run."""

    commands: tuple[RemoteCommand, ...]
    stops_at_failure: bool = False
    password_file: str = ""

    def format(self, title: str) -> str:
        """Return the complete script."""
        lines = [
            f"STOPS_AT_FAILURE={'yes' if self.stops_at_failure else ''}",
            f"PASSWORD_FILE={shlex.quote(self.password_file)}",
            f"TOTAL={len(self.commands)}",
        ]
        for command in self.commands:
            fields = asdict(command).items()
            words = (f"{name}={shlex.quote(value)}" for name, value in fields if value)
            lines.append(f"run_command {' '.join(words)}")
        header = f"#!/bin/bash\n# {' '.join(title.split())}.\n#\n"
        runner = Path(__file__).with_name("action.sh").read_text("utf-8")
        return header + runner + _COMMANDS_HEADING + "\n".join([*lines, "finish\n"])

    @classmethod
    def parse(cls, script: str) -> ActionFile:
        """Return the action that `format` has written into a script."""
        groups: list[dict[str, str]] = [{}]
        for word in shlex.split(script.partition(_COMMANDS_HEADING)[2])[:-1]:
            if word == "run_command":
                groups.append({})
            else:
                name, _, value = word.partition("=")
                groups[-1][name] = value
        settings = groups.pop(0)
        return cls(
            tuple(RemoteCommand(**fields) for fields in groups),
            bool(settings.get("STOPS_AT_FAILURE")),
            settings.get("PASSWORD_FILE", ""),
        )


@dataclass(frozen=True, slots=True)
class FailureRecord:
    """The latest exit status and errors of a command, and how often it has failed in a row."""

    status: int
    count: int
    errors: str

    def format(self) -> str:
        """Return the record as `action.sh` writes it."""
        return f"{self.status} {self.count}\n{self.errors}\n"

    @classmethod
    def load(cls, path: Path) -> FailureRecord | None:
        """Return the record in a file, or None if it is missing or damaged."""
        try:
            with path.open("rb") as file:
                text = file.read(_MAX_RECORD_BYTES).decode(errors="replace")
        except OSError:
            return None
        match = re.fullmatch(r"(\d{1,3}) (\d{1,7})\n(.*)", text, re.DOTALL)
        return cls(int(match[1]), int(match[2]), match[3]) if match else None
