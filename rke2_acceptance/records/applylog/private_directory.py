"""A directory that only its owner can read: mode 0700 with files of 0600, whatever the umask.

A symbolic link, a file of the wrong type or one with another owner raises `LedgerError`. Other
failures remain an `OSError`.
"""

import os
import secrets
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from rke2_acceptance.records.applylog.errors import LedgerError

_SAFE_OPEN_FLAGS = os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK


@dataclass(frozen=True, slots=True)
class PrivateDirectory:
    """A private directory. It is reopened for each operation, so nothing stays open in between."""

    path: Path

    def prepare(self, *, scan: bool = True) -> list[str]:
        """Create the directory or restrict its permissions, and return one note if it did that.

        Without `scan`, the permissions of the files in it are not checked.
        """
        try:
            self.path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            with suppress(FileExistsError):
                self.path.mkdir(mode=0o700)
                self.path.chmod(0o700)
            with self._open_directory() as directory:
                restricted = _restrict_permissions(directory, self.path, 0o700)
                for name in self.list_names() if scan else ():
                    with suppress(FileNotFoundError):
                        mode = os.lstat(name, dir_fd=directory).st_mode
                        if stat.S_ISREG(mode) and stat.S_IMODE(mode) != 0o600:
                            with self.open_file(name, os.O_RDONLY) as handle:
                                restricted += _restrict_permissions(handle, self.path / name, 0o600)
        except OSError as error:
            raise LedgerError(
                f"{self.path}: {error.strerror}; this is the apply log's directory"
            ) from None
        if len(restricted) > 1:
            note = (
                f"{len(restricted)} paths in {self.path} could be read or changed by others, "
                "as after a copy or a Git checkout; they are private now"
            )
            return [note]
        return restricted

    @contextmanager
    def open_file(self, name: str, flags: int = os.O_RDWR | os.O_CREAT) -> Iterator[int]:
        """Open a regular file in this directory and yield its descriptor.

        `O_CREAT` sets mode 0600.
        """
        path = self.path / name
        with self._open_directory() as directory:
            try:
                handle = os.open(name, flags | _SAFE_OPEN_FLAGS, 0o600, dir_fd=directory)
            except OSError:
                if path.is_symlink():
                    raise LedgerError(
                        f"{path} is a symbolic link, expected a regular file"
                    ) from None
                raise
        try:
            if not stat.S_ISREG(mode := _require_owner_and_get_mode(handle, path)):
                raise LedgerError(f"{path} is not a regular file")
            if flags & os.O_CREAT and stat.S_IMODE(mode) != 0o600:
                os.fchmod(handle, 0o600)
            yield handle
        finally:
            os.close(handle)

    def open_reader(self, name: str) -> IO[bytes]:
        """Open a file for reading. The caller must close it."""
        with self.open_file(name, os.O_RDONLY) as handle:
            return os.fdopen(os.dup(handle), "rb")

    def read(self, name: str) -> bytes | None:
        """Return a file's content, or None if it does not exist."""
        with suppress(FileNotFoundError), self.open_reader(name) as source:
            return source.read()
        return None

    def replace(self, name: str, content: bytes) -> None:
        """Replace a file atomically, so that even a crash leaves the old or new content."""
        temporary = f".{name}.{secrets.token_hex(4)}.tmp"
        try:
            with self.open_file(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL) as handle:
                write_all(handle, content)
                os.fsync(handle)
            with self._open_directory() as directory:
                os.replace(temporary, name, src_dir_fd=directory, dst_dir_fd=directory)
                os.fsync(directory)
        except BaseException:
            self.remove(temporary)
            raise

    def reserve_space(self, name: str, size: int) -> None:
        """Reserve `size` bytes of disk space in a file, either completely or not at all.

        The file is filled with random bytes, which a file system cannot compress.
        """
        with self.open_file(name) as handle:
            if (current_size := os.lseek(handle, 0, os.SEEK_END)) < size:
                try:
                    write_all(handle, os.urandom(size - current_size))
                    os.fsync(handle)
                except OSError:
                    os.ftruncate(handle, 0)
                    raise

    def release_space(self, name: str) -> bool:
        """Free the space reserved in a file, and return whether there was any."""
        with suppress(OSError), self.open_file(name, os.O_RDWR) as handle:
            if os.fstat(handle).st_size:
                os.ftruncate(handle, 0)
                return True
        return False

    def remove(self, name: str) -> None:
        """Remove a file, ignoring any failure to do so."""
        with suppress(OSError), self._open_directory() as directory:
            os.unlink(name, dir_fd=directory)

    def list_names(self) -> list[str]:
        """Return the sorted names in this directory, or an empty list if it does not exist."""
        with suppress(FileNotFoundError), self._open_directory() as directory:
            return sorted(entry.name for entry in os.scandir(directory))
        return []

    @contextmanager
    def _open_directory(self) -> Iterator[int]:
        """Yield a file descriptor for the directory after verifying its type and owner."""
        try:
            directory = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY | _SAFE_OPEN_FLAGS)
        except NotADirectoryError:
            kind = "a symbolic link" if self.path.is_symlink() else "not a directory"
            raise LedgerError(f"{self.path} is {kind}; the apply log needs a directory") from None
        try:
            _require_owner_and_get_mode(directory, self.path)
            yield directory
        finally:
            os.close(directory)


def write_all(handle: int, content: bytes) -> None:
    """Write all the bytes. After a short write, the next attempt raises the actual error."""
    view = memoryview(content)
    while view:
        view = view[os.write(handle, view) :]


def _require_owner_and_get_mode(handle: int, path: Path) -> int:
    """Return the mode of an open file, or raise `LedgerError` if another user owns it."""
    if (status := os.fstat(handle)).st_uid != os.geteuid():
        raise LedgerError(
            f"{path} belongs to user id {status.st_uid}, not to you ({os.geteuid()}); "
            "use a reports directory that you own (`--reports=DIR`)"
        )
    return status.st_mode


def _restrict_permissions(handle: int, path: Path, mode: int) -> list[str]:
    """Set `mode` if the file's permissions are wider, and return a note if they were."""
    if not (old_mode := stat.S_IMODE(os.fstat(handle).st_mode)) & ~mode:
        return []
    os.fchmod(handle, mode)
    return [f"{path} could be read or changed by others ({old_mode:04o}); it is {mode:04o} now"]
