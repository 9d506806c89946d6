"""The embedded lab's log of commands, which shows what a user's test has used in a rehearsal."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

lazy from rke2_acceptance.cluster.inventory.cluster import Cluster


class LabLog:
    """Reads that log without the suite's own measurements. On a real cluster it is empty."""

    def __init__(self, cluster: Cluster) -> None:
        # A cluster that could not be discovered has no inventory file.
        has_log = cluster.rehearsal and cluster.source.name
        self._path = cluster.source.with_name("commands.jsonl") if has_log else None
        self._excluded: list[range] = []

    @property
    def size(self) -> int:
        """Return the position of the next entry."""
        return self._path.stat().st_size if self._path and self._path.exists() else 0

    @contextmanager
    def exclude(self) -> Iterator[None]:
        """Leave out the commands of the block, for which absent software is a valid answer."""
        start = self.size
        try:
            yield
        finally:
            self._excluded.append(range(start, self.size))

    def read_entries(self, position: int) -> Iterator[dict[str, Any]]:
        """Yield the complete entries from this position on."""
        if self._path is None or position >= self.size:
            return
        with self._path.open("rb") as log:
            log.seek(position)
            for line in log:
                if line.endswith(b"\n") and not any(position in span for span in self._excluded):
                    yield json.loads(line)
                position += len(line)
