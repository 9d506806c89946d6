"""Determines which runs are alive. Each run locks a file named after it until it ends.

The kernel releases the lock however the process dies, so a dead run is detected reliably.
"""

import fcntl
import fnmatch
import os
from contextlib import ExitStack, suppress
from pathlib import Path

from rke2_acceptance.records.applylog.errors import LedgerError, translate_os_errors
from rke2_acceptance.records.applylog.private_directory import PrivateDirectory

_format_lock_name = "run-{}.alive".format


class RunLock:
    """Marks this run as alive from `acquire` until `release`."""

    def __init__(self, folder: Path, run: str) -> None:
        self._folder, self._name, self._open_files = (
            PrivateDirectory(folder),
            _format_lock_name(run),
            ExitStack(),
        )

    def acquire(self) -> None:
        """Take this run's lock, and remove the files of dead runs."""
        for name in fnmatch.filter(self._folder.list_names(), _format_lock_name("*")):
            # The file's run may be alive, or another run may remove the file first.
            with suppress(OSError), self._folder.open_file(name, os.O_RDWR) as handle:
                if self._lock_file(name, handle, fcntl.LOCK_NB):
                    self._folder.remove(name)
        with translate_os_errors("written", self._folder.path / self._name):
            while not self._lock_file(
                self._name, self._open_files.enter_context(self._folder.open_file(self._name))
            ):
                # Another run removed the file as stale just before it was locked.
                self._open_files.close()

    def _lock_file(self, name: str, handle: int, flags: int = 0) -> bool:
        """Lock the open file, and return whether `name` still refers to it."""
        fcntl.flock(handle, fcntl.LOCK_EX | flags)
        with suppress(FileNotFoundError):
            return os.path.samestat((self._folder.path / name).stat(), os.fstat(handle))
        return False

    def release(self) -> None:
        """Mark this run as ended. Calling this again has no effect."""
        self._folder.remove(self._name)
        self._open_files.close()


def is_run_alive(folder: Path, run: str) -> bool:
    """Return whether a run is alive, or raise `LedgerError` if its lock file cannot be read."""
    with translate_os_errors("read", folder / _format_lock_name(run)), suppress(FileNotFoundError):
        try:
            with PrivateDirectory(folder).open_file(_format_lock_name(run), os.O_RDWR) as handle:
                fcntl.flock(handle, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


def may_run_be_alive(folder: Path, run: str) -> bool:
    """Return whether a run is alive. One whose lock file cannot be read is assumed to be."""
    try:
        return is_run_alive(folder, run)
    except LedgerError:
        return True


def list_live_runs(folder: Path) -> list[str]:
    """Return the ids of the runs of this log that may be alive."""
    prefix, suffix = _format_lock_name("*").split("*")
    names = fnmatch.filter(PrivateDirectory(folder).list_names(), _format_lock_name("*"))
    runs = (name.removeprefix(prefix).removesuffix(suffix) for name in names)
    return [run for run in runs if may_run_be_alive(folder, run)]
