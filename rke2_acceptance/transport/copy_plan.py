"""What a copy is, and every command it may take: for who copies, and for who plans."""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass
from typing import Final, NamedTuple

from rke2_acceptance.queries.requests import HostCommand

_BLOCK_BYTES: Final = 65536
_FILE_NAME_PATTERN = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]*")
_DIRECTORY_PATTERN = re.compile(r"(?:~/|/)[A-Za-z0-9._/-]+")


class PlannedCommand(NamedTuple):
    """One command of a copy: whether it changes or moves data, and when it is sent at all."""

    request: HostCommand
    change: bool = False
    only_if: str = ""


@dataclass(frozen=True, slots=True)
class FileCopy:
    """The file `path` on `source`, read as root, becomes `folder`/`name` on `target`.

    The folder is absolute or below `~/`; neither it nor the name may need quoting. `timeout` is for
    everything together, `command_timeout` for each small command.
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
            raise ValueError(f"not a plain folder and name: {self.folder!r}, {self.name!r}")

    @property
    def partial_name(self) -> str:
        """The name of the copy while it is not whole."""
        return f"{self.name}.part"

    def build_mkdir_request(self) -> HostCommand:
        """Makes the folder."""
        return self._build_target_request(f"mkdir -p -m 700 {self.folder}")

    def build_stat_request(self, name: str) -> HostCommand:
        """Asks how much of a file is there."""
        return self._build_target_request(f"stat -c '%F %s %Y' {self.folder}/{name}")

    def build_checksum_requests(
        self, name: str, prefix_bytes: int | str = ""
    ) -> tuple[HostCommand, HostCommand]:
        """Has each host compute the SHA-256 of its own file, or of its `prefix_bytes` bytes."""
        original, copied = shlex.quote(self.path), f"{self.folder}/{name}"
        digest = f"head -c {prefix_bytes} {{}} | sha256sum" if prefix_bytes else "sha256sum {}"
        return (
            HostCommand(self.source, f"sudo -n {digest.format(original)}", self.timeout),
            HostCommand(self.target, digest.format(copied), self.timeout),
        )

    def build_remove_partial_request(self) -> HostCommand:
        """Removes a piece that is not of this file; it is no snapshot, and holds Secrets."""
        return self._build_target_request(f"rm -f {self.folder}/{self.partial_name}")

    def build_read_request(self, offset: int) -> HostCommand:
        """Reads the file from there on."""
        command = (
            f"sudo -n dd if={shlex.quote(self.path)} bs={_BLOCK_BYTES} skip={offset} "
            f"iflag=skip_bytes "
            "status=none"
        )
        return HostCommand(self.source, command, self.timeout)

    def build_append_request(self) -> HostCommand:
        """Adds its stdin to what is there; nobody else may read it."""
        command = (
            f"cd {self.folder} && umask 077 && "
            f"dd of={self.partial_name} bs={_BLOCK_BYTES} conv=notrunc oflag=append status=none"
        )
        return HostCommand(self.target, command, self.timeout)

    def build_sync_request(self) -> HostCommand:
        """Has the target write everything to its disk."""
        return HostCommand(self.target, "sync", self.timeout)

    def build_rename_request(self) -> HostCommand:
        """Gives the whole copy its name; what had it may be all that is left of another snapshot.

        That one is kept as `<name>.~1~`, the next as `<name>.~2~`.
        """
        names = f"{self.folder}/{self.partial_name} {self.folder}/{self.name}"
        return self._build_target_request(f"mv -T --backup=numbered {names}")

    def list_planned_commands(self) -> list[PlannedCommand]:
        """Every command of an uninterrupted copy, in order."""
        other = "a file of that name and size is there already"
        begun = "a piece of a copy is there already"
        foreign = "that piece is not the beginning of the original"
        return [
            PlannedCommand(self.build_stat_request(self.name)),
            *(
                PlannedCommand(each, only_if=other)
                for each in self.build_checksum_requests(self.name)
            ),
            PlannedCommand(self.build_mkdir_request(), change=True),
            PlannedCommand(self.build_stat_request(self.partial_name)),
            *(
                PlannedCommand(each, only_if=begun)
                for each in self.build_checksum_requests(self.partial_name, "<bytes>")
            ),
            PlannedCommand(self.build_remove_partial_request(), change=True, only_if=foreign),
            PlannedCommand(self.build_read_request(0), change=True),
            PlannedCommand(self.build_append_request(), change=True),
            PlannedCommand(self.build_stat_request(self.partial_name)),
            PlannedCommand(self.build_sync_request(), change=True),
            PlannedCommand(self.build_rename_request(), change=True),
        ]

    def _build_target_request(self, command: str) -> HostCommand:
        return HostCommand(self.target, command, self.command_timeout)
