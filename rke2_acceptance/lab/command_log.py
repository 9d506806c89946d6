"""The log of the commands that the lab has received."""

import json
import os
from datetime import UTC, datetime
from pathlib import Path


class CommandLog:
    """`commands.jsonl`: one line a command, `known: false` where the lab did not know."""

    def __init__(self, path: Path) -> None:
        self._handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)

    def close(self) -> None:
        """Close the file."""
        os.close(self._handle)

    def write(self, host: str, command: str, rc: int | None, unsupported: list[str]) -> None:
        """Append one line. `rc` is None when the command never ended."""
        at = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%S.%fZ}"
        line: dict[str, object] = {"at": at, "host": host, "command": command, "rc": rc}
        line |= {"known": False, "unknown": unsupported} if unsupported else {"known": True}
        os.write(self._handle, (json.dumps(line) + "\n").encode())
