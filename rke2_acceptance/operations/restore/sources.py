"""Finds the snapshot that an operator has named, on the workstation or on the hosts."""

import hashlib
import os
import posixpath
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Final

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.common.messages.times import format_minute
from rke2_acceptance.components.nodes.private_files import is_absolute_path
lazy from rke2_acceptance.components.etcd.snapshot_files import SnapshotFile, SnapshotFiles
lazy from rke2_acceptance.operations.restore.state import NodeState

_MAX_LISTED: Final = 10
_MAX_NAME_LENGTH: Final = 200


@dataclass(frozen=True, slots=True)
class SnapshotSource:
    """Where a snapshot is on the workstation, and the host's file if it must first be copied."""

    path: Path
    remote: SnapshotFile | None = None


@dataclass(frozen=True, slots=True)
class SnapshotFinder:
    """Searches the servers that have answered, and the admin host's copies unless it is off."""

    files: SnapshotFiles
    servers: Sequence[NodeState]
    download_directory: Path
    is_admin_host_off: bool = False

    def locate(self, name: str, digest: str = "") -> SnapshotSource | None:
        """Return the source of the snapshot with this path or name, or None if there is none.

        A file on the workstation that only has the same base name counts if it has the expected
        digest, or that of the named file on a host.
        """
        # `os.path` raises nothing for an unknown user or a name that is too long.
        for path in (Path(os.path.expanduser(name)), self.download_directory / name):  # noqa: PTH111
            if os.path.isfile(path):  # noqa: PTH113
                return SnapshotSource(path)
        base_name = posixpath.basename(name)
        remote = [
            file
            for file in self.find_on_hosts(name)
            if (file.sha256 == digest if digest else name in {base_name, file.path})
        ]
        digests = {digest, *(file.sha256 for file in remote)} - {""}
        if not digests:
            return None
        for path in list_numbered_paths(self.download_directory / base_name):
            if not os.path.lexists(path):
                break
            if compute_sha256(path) in digests:
                return SnapshotSource(path)
        return SnapshotSource(path, remote[0]) if remote else None

    def find_on_hosts(self, name: str) -> Iterator[SnapshotFile]:
        """Yield the files that have this path, or its base name in a directory of snapshots."""
        base_name = posixpath.basename(name)
        locations = []
        for state in self.servers:
            default = f"{state.paths.data_dir}/server/db/snapshots"
            directories = (state.settings.snapshot_directory or default, default)
            locations.append((state.name, name))
            locations += ((state.name, f"{directory}/{base_name}") for directory in directories)
        if not self.is_admin_host_off:
            with suppress(InconclusiveError):
                locations += (
                    (self.files.cluster.admin_host, path)
                    for path in self.files.on_admin_host()
                    if path.endswith(f"/{base_name}")
                )
        for host, path in dict.fromkeys(locations):
            with suppress(InconclusiveError):
                if is_absolute_path(path) and (file := self.files.file_details(host, path)):
                    yield file

    def describe_available(self) -> list[str]:
        """Return lines that list the servers' newest snapshots."""
        rows = []
        unlisted = []
        for state in self.servers:
            try:
                files = self.files.on_server(state.node)
            except InconclusiveError:
                unlisted.append(f"The snapshots on {state.name} cannot be listed.")
                continue
            rows += [
                f"{format_minute(file.modified)}  "
                f"{sanitize(posixpath.basename(path), _MAX_NAME_LENGTH)}  on {state.name}"
                for path, file in files.items()
                if file.size and not path.endswith(".part")
            ]
        if not rows:
            return unlisted or ["No server that has answered has a snapshot."]
        rows.sort(reverse=True)
        if len(rows) > _MAX_LISTED:
            rows[_MAX_LISTED:] = [f"and {len(rows) - _MAX_LISTED} more, back to {rows[-1]}"]
        heading = "The servers have these snapshots. The newest may already have the damage."
        return [heading, *rows, *unlisted]


def list_numbered_paths(path: Path) -> Iterator[Path]:
    """Yield the path, and then endless alternatives to it, so that no file is overwritten."""
    yield path
    for number in count(2):
        yield path.with_name(f"{path.stem}-{number}{path.suffix}")


def compute_sha256(path: Path) -> str:
    """Return the digest of a regular file, or "" if it cannot be read."""
    with suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                return hashlib.file_digest(file, "sha256").hexdigest()
    return ""
