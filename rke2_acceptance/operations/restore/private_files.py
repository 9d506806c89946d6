"""The files with secrets that a restore leaves on the workstation, outside its workspace."""

import glob
import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

lazy from rke2_acceptance.operations.restore.context import RestoreContext

_PATTERNS: Final = ("kept-data-*", "server-token*", "before-restore-*")
# `--keep-data` and the printed commands put their process ID into the name of a partial copy.
_WRITER: Final = re.compile(r"\.([0-9]{1,7})\.part\Z")


def show_private_files(ctx: RestoreContext) -> None:
    """Name the copies that open the cluster's Secrets, once the restore no longer needs them."""
    files = [str(path) for path in _list_files(ctx) if path.suffix != ".part"]
    if files:
        advice = (
            "These files give access to every Secret. Delete them once you have a verified "
            "backup elsewhere, or move them to it:"
        )
        ctx.show("secrets", [advice, *files])


def remove_stale_parts(ctx: RestoreContext) -> None:
    """Remove the partial copies that killed processes have left."""
    for path in _list_files(ctx):
        if path.suffix == ".part" and not _is_being_written(path):
            with suppress(OSError):
                path.unlink()


def _list_files(ctx: RestoreContext) -> list[Path]:
    """Return the whole and partial copies in each directory that the restore downloads to."""
    return sorted({path.absolute() for path in _find_matches(ctx) if os.path.isfile(path)})  # noqa: PTH113


def _find_matches(ctx: RestoreContext) -> Iterator[Path]:
    """Yield the paths that have the name of a copy. A directory may be searched twice."""
    attempt = ctx.attempt
    directories: list[Path | str | None] = [
        ctx.run.download_directory,
        ctx.request.save_directory,
        attempt.save_directory,
    ]
    if attempt.snapshot_file:
        snapshot = Path(attempt.snapshot_file)
        directories.append(snapshot.parent)
        # The snapshot itself may be the operator's backup, but its partial downloads are not.
        yield from filter(_has_writer, snapshot.parent.glob(f"{glob.escape(snapshot.name)}.*.part"))
    for directory in (directory for directory in directories if directory):
        for pattern in _PATTERNS:
            with suppress(OSError):
                yield from Path(directory).glob(pattern)


def _has_writer(path: Path) -> bool:
    """Return whether the name contains the ID of the process that began the copy."""
    return bool(_WRITER.search(path.name))


def _is_being_written(path: Path) -> bool:
    """Return whether the process that began a partial copy is still running."""
    match = _WRITER.search(path.name)
    if not match:
        return False
    try:
        os.kill(int(match[1]), 0)
    except ProcessLookupError:
        return False
    except PermissionError:
        pass  # The process belongs to another user.
    return True
