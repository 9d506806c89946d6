"""What was done to the cluster during rolls, so that the next lab process can do it again."""

import json
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

_FILE_NAME = "history.jsonl"


@dataclass(frozen=True, slots=True)
class Action:
    """A completed action. The function that is registered under its `name` replays it."""

    name: str
    node: str
    at: datetime
    details: dict[str, Any]
    # Where the action was read from. It is not stored, so that the reports can be moved.
    directory: Path | None = None


@dataclass(frozen=True, slots=True)
class History:
    """The actions in a directory. Without one, nothing is recorded, as during a replay."""

    directory: Path | None = None

    @property
    def has_begun(self) -> bool:
        """Return whether the cluster has seen a roll. Until then, nothing outlives a process."""
        return self.directory is not None and self.directory.exists()

    def record(self, name: str, node: str = "", /, **details: object) -> None:
        """Append an action, in a single write because other labs may be appending too."""
        if self.directory is None:
            return
        self.directory.mkdir(mode=0o700, exist_ok=True)
        entry = {"name": name, "node": node, "at": datetime.now(UTC).isoformat()}
        with (self.directory / _FILE_NAME).open("ab", buffering=0) as file:
            file.write(json.dumps(entry | {"details": details}).encode() + b"\n")

    def read(self) -> list[Action]:
        """Return the actions, oldest first. A line that is still being written is left out."""
        if self.directory is None or not (self.directory / _FILE_NAME).exists():
            return []
        actions = []
        for line in (self.directory / _FILE_NAME).read_bytes().splitlines():
            with suppress(KeyError, TypeError, ValueError):
                entry = json.loads(line)
                entry["at"] = datetime.fromisoformat(entry["at"])
                actions.append(Action(**entry, directory=self.directory))
        return actions
