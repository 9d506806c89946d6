"""Describes a file copy and builds its commands, both for running it and for `--plan`."""

import re
import shlex
from dataclasses import dataclass
from typing import Final, NamedTuple

from rke2_acceptance.cluster.queries.requests import HostCommand

_BLOCK_BYTES: Final = 65536
_FILE_NAME_PATTERN = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]*")
_DIRECTORY_PATTERN = re.compile(r"(?:~/|/)[A-Za-z0-9._/-]+")


class PlannedCommand(NamedTuple):
    """One command of a copy, whether it changes or moves data, and its condition, if any."""

    request: HostCommand
    change: bool = False
    only_if: str = ""


@dataclass(frozen=True, slots=True)
class FileCopy:
    """A copy of `path` on the host `source`, read as root, to `folder`/`name` on `target`.

    The directory is absolute or starts with `~/`. Neither it nor the name may need shell quoting.
    `timeout` covers the whole copy, and `command_timeout` covers each short command.
    """

    source: str
    path: str
    size: int
    target: str
    folder: str
    name: str
    timeout: float
    command_timeout: float

    def __post_init__(self) -> None:
        if not _FILE_NAME_PATTERN.fullmatch(self.name) or not _DIRECTORY_PATTERN.fullmatch(
            self.folder
        ):
            raise ValueError(f"unsafe directory or file name: {self.folder!r}, {self.name!r}")

    @property
    def partial_name(self) -> str:
        """Return the name that the copy has while it is incomplete."""
        return f"{self.name}.part"

    def build_mkdir_request(self) -> HostCommand:
        """Return the command that creates the target directory."""
        return self._build_target_request(f"mkdir -p -m 700 {self.folder}")

    def build_stat_request(self, name: str) -> HostCommand:
        """Return the command that prints the type, size and mtime of a file on the target."""
        return self._build_target_request(f"stat -c '%F %s %Y' {self.folder}/{name}")

    def build_checksum_requests(
        self, name: str, prefix_bytes: int | str = ""
    ) -> tuple[HostCommand, HostCommand]:
        """Return the commands that compute the file's SHA-256 on the source and on the target.

        With `prefix_bytes`, only that many bytes at the start of each file are hashed.
        """
        original, copied = shlex.quote(self.path), f"{self.folder}/{name}"
        digest = f"head -c {prefix_bytes} {{}} | sha256sum" if prefix_bytes else "sha256sum {}"
        return (
            HostCommand(self.source, f"sudo -n {digest.format(original)}", self.timeout),
            HostCommand(self.target, digest.format(copied), self.timeout),
        )

    def build_remove_partial_request(self) -> HostCommand:
        """Return the command that removes a partial copy of a different file.

        Such a file is not a usable snapshot, and it contains Secrets.
        """
        return self._build_target_request(f"rm -f {self.folder}/{self.partial_name}")

    def build_read_request(self, offset: int) -> HostCommand:
        """Return the command that prints the source file from `offset` on."""
        command = (
            f"sudo -n dd if={shlex.quote(self.path)} bs={_BLOCK_BYTES} skip={offset} "
            f"iflag=skip_bytes "
            "status=none"
        )
        return HostCommand(self.source, command, self.timeout)

    def build_append_request(self) -> HostCommand:
        """Return the command that appends stdin to the partial file, readable only by its owner."""
        command = (
            f"cd {self.folder} && umask 077 && "
            f"dd of={self.partial_name} bs={_BLOCK_BYTES} conv=notrunc oflag=append status=none"
        )
        return HostCommand(self.target, command, self.timeout)

    def build_sync_request(self) -> HostCommand:
        """Return the command that flushes the target's writes to disk."""
        return HostCommand(self.target, "sync", self.timeout)

    def build_rename_request(self) -> HostCommand:
        """Return the command that gives the complete copy its final name.

        An existing file of that name may be the only copy of another snapshot, so it is kept as
        `<name>.~1~`, `<name>.~2~` and so on.
        """
        names = f"{self.folder}/{self.partial_name} {self.folder}/{self.name}"
        return self._build_target_request(f"mv -T --backup=numbered {names}")

    def list_planned_commands(self) -> list[PlannedCommand]:
        """Return every command of an uninterrupted copy, in order."""
        file_exists = "a file of that name and size already exists"
        partial_exists = "a partial copy already exists"
        partial_differs = "the partial copy is not the beginning of the original"
        return [
            PlannedCommand(self.build_stat_request(self.name)),
            *(
                PlannedCommand(request, only_if=file_exists)
                for request in self.build_checksum_requests(self.name)
            ),
            PlannedCommand(self.build_mkdir_request(), change=True),
            PlannedCommand(self.build_stat_request(self.partial_name)),
            *(
                PlannedCommand(request, only_if=partial_exists)
                for request in self.build_checksum_requests(self.partial_name, "<bytes>")
            ),
            PlannedCommand(
                self.build_remove_partial_request(), change=True, only_if=partial_differs
            ),
            PlannedCommand(self.build_read_request(0), change=True),
            PlannedCommand(self.build_append_request(), change=True),
            PlannedCommand(self.build_stat_request(self.partial_name)),
            PlannedCommand(self.build_sync_request(), change=True),
            PlannedCommand(self.build_rename_request(), change=True),
        ]

    def _build_target_request(self, command: str) -> HostCommand:
        """Build a request that runs the command on the host that receives the file."""
        return HostCommand(self.target, command, self.command_timeout)
