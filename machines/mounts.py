"""The only file system that the lab mounts on the host: a small disk that fills up quickly."""

from pathlib import Path
from typing import Final

from machines import dirs
from machines.commands import run_command

MOUNTINFO: Final = Path("/proc/self/mountinfo")


def mount_tmpfs(folder: Path, size_bytes: int) -> None:
    """Mount a tmpfs of `size_bytes` bytes with mode 0700 at `folder`.

    Raises:
        LabError: The mount failed.
    """
    dirs.make_private_dir(folder)
    run_command(
        ["mount", "-t", "tmpfs", "-o", f"size={size_bytes},mode=0700", "machines-lab", str(folder)]
    )


def unmount_below(folder: Path) -> None:
    """Unmount everything at or below `folder`, deepest first.

    Raises:
        LabError: umount failed, for example because a process still has a file open there.
    """
    for path in sorted(_list_mounts_below(folder), reverse=True):
        run_command(["umount", str(path)])


def _list_mounts_below(folder: Path) -> list[Path]:
    """Return the mount points at or below the directory."""
    listing = MOUNTINFO.read_text()
    points = [Path(_unescape(line.split()[4])) for line in listing.splitlines()]
    return [point for point in points if point.is_relative_to(folder)]


def _unescape(field: str) -> str:
    """Decode the octal escapes in a field of /proc/self/mountinfo."""
    return field.encode().decode("unicode_escape")
