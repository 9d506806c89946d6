"""Gives each run's report a name that no other run uses."""

from __future__ import annotations

import fcntl
import zlib
from contextlib import ExitStack, contextmanager, suppress
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Final

from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.applylog.private_directory import PrivateDirectory

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

_LOCK_FILE: Final = "reports.lock"


@contextmanager
def reserve_report(folder: Path, name: str, moment: datetime | None = None) -> Iterator[Path]:
    """Reserve a report's path. If another run has taken this second, use the next free one.

    A reservation is a lock on one byte of a shared file, which the kernel releases even if the run
    is killed.
    """
    moment = moment or datetime.now(UTC)
    path = _build_path(folder, name, moment)
    with ExitStack() as stack:
        # Opening the log in the same directory reports the cause of an error.
        with suppress(OSError, LedgerError):
            handle = stack.enter_context(PrivateDirectory(folder).open_file(_LOCK_FILE))
            while not _try_lock(handle, path.name) or path.exists():
                moment += timedelta(seconds=1)
                path = _build_path(folder, name, moment)
        yield path


def _build_path(folder: Path, name: str, moment: datetime) -> Path:
    """Return the path of the report of a run that starts at that moment."""
    return folder / f"{moment:%Y%m%dT%H%M%SZ}-{name}.html"


def _try_lock(handle: int, filename: str) -> bool:
    """Try to lock the byte that stands for a file name, and return whether it was free."""
    try:
        fcntl.lockf(handle, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, zlib.crc32(filename.encode()))
    except BlockingIOError:
        return False
    return True
