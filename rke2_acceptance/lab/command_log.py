"""The log of the commands that the lab has received."""

import json
import os
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path

from rke2_acceptance.records.applylog.redaction.environment_secrets import (
    register_environment_secrets,
)
from rke2_acceptance.records.applylog.redaction.redact import redact


class CommandLog:
    """Writes `commands.jsonl`, with `known: false` for commands that the lab does not model.

    Such a command gets the error that a real host would return. A program, package, unit or
    resource that the lab reports as missing is listed under `absent`. Either mark makes a user's
    gate UNKNOWN.

    The lab invents its own secrets, but a user's test may put a real one into a command.
    """

    def __init__(self, path: Path) -> None:
        register_environment_secrets(os.environ)
        self._handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)

    def close(self) -> None:
        """Close the file."""
        os.close(self._handle)

    def write(
        self,
        host: str,
        command: str,
        rc: int | None,
        unsupported: list[str],
        absent: Sequence[str] = (),
    ) -> None:
        """Append the entry for one command. `rc` is None if the command never finished."""
        timestamp = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%S.%fZ}"
        line: dict[str, object] = {
            "at": timestamp,
            "host": host,
            "command": _redact_command(command),
            "rc": rc,
            "known": not unsupported,
        }
        if unsupported:
            line["unknown"] = list(map(_redact_command, unsupported))
        if absent:
            line["absent"] = list(map(_redact_command, absent))
        os.write(self._handle, (json.dumps(line) + "\n").encode())


def _redact_command(command: str) -> str:
    """Return the command without its secrets."""
    # Without a prompt, `TOKEN=value program` would be hidden as a whole, like a line of settings.
    return redact(f"$ {command}").removeprefix("$ ")
