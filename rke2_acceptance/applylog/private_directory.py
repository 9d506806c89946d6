"""A folder that only its owner can read: 0700, files 0600, whatever the umask; no symlinks.

What is a link, of another kind or somebody else's is a `LedgerError`; the rest stays an `OSError`.
"""

import os
import secrets
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from rke2_acceptance.applylog.errors import LedgerError

_SAFE_OPEN_FLAGS = os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK


@dataclass(frozen=True, slots=True)
class PrivateDirectory:
    """One folder, opened anew for each operation so that nothing is held between lines."""

    path: Path

    def prepare(self, *, scan: bool = True) -> list[str]:
        """Make the folder, or tighten the one there is; gives a sentence for each tightening.

        Without `scan`, the permissions of the files in it are not checked.
        """
        try:
            self.path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            with suppress(FileExistsError):
                self.path.mkdir(mode=0o700)
                self.path.chmod(0o700)
            with self._open_directory() as directory:
                notes = _restrict_permissions(directory, self.path, 0o700)
                for name in self.list_names() if scan else ():
                    with suppress(FileNotFoundError):
                        mode = os.lstat(name, dir_fd=directory).st_mode
                        if stat.S_ISREG(mode) and stat.S_IMODE(mode) != 0o600:
                            with self.open_file(name, os.O_RDONLY) as handle:
                                notes += _restrict_permissions(handle, self.path / name, 0o600)
        except OSError as error:
            raise LedgerError(f"{self.path}: {error.strerror}; the apply log lives there") from None
        return notes

    @contextmanager
    def open_file(self, name: str, flags: int = os.O_RDWR | os.O_CREAT) -> Iterator[int]:
        """A regular file of this folder, opened; made 0600 with `O_CREAT`."""
        path = self.path / name
        with self._open_directory() as directory:
            try:
                handle = os.open(name, flags | _SAFE_OPEN_FLAGS, 0o600, dir_fd=directory)
            except OSError:
                if path.is_symlink():
                    raise LedgerError(f"{path} is a symbolic link, must be a file") from None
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
        """A file to read; the caller closes it."""
        with self.open_file(name, os.O_RDONLY) as handle:
            return os.fdopen(os.dup(handle), "rb")

    def read(self, name: str) -> bytes | None:
        """The whole content, or None if there is no such file."""
        with suppress(FileNotFoundError), self.open_reader(name) as source:
            return source.read()
        return None

    def replace(self, name: str, content: bytes) -> None:
        """Write a file so that a reader sees the old or the new content, and a crash keeps one."""
        draft = f".{name}.{secrets.token_hex(4)}.tmp"
        try:
            with self.open_file(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL) as handle:
                write_all(handle, content)
                os.fsync(handle)
            with self._open_directory() as directory:
                os.replace(draft, name, src_dir_fd=directory, dst_dir_fd=directory)
                os.fsync(directory)
        except BaseException:
            self.remove(draft)
            raise

    def reserve_space(self, name: str, size: int) -> None:
        """Keep room on the disk, all of it or none: random bytes, which nothing compresses."""
        with self.open_file(name) as handle:
            if (have := os.lseek(handle, 0, os.SEEK_END)) < size:
                try:
                    write_all(handle, os.urandom(size - have))
                    os.fsync(handle)
                except OSError:
                    os.ftruncate(handle, 0)
                    raise

    def release_space(self, name: str) -> bool:
        """Give that room to whoever writes next; false if there was none."""
        with suppress(OSError), self.open_file(name, os.O_RDWR) as handle:
            if os.fstat(handle).st_size:
                os.ftruncate(handle, 0)
                return True
        return False

    def remove(self, name: str) -> None:
        """Remove a file if it is there and can be removed."""
        with suppress(OSError), self._open_directory() as directory:
            os.unlink(name, dir_fd=directory)

    def list_names(self) -> list[str]:
        """The names in this folder, sorted; none if there is no folder."""
        with suppress(FileNotFoundError), self._open_directory() as directory:
            return sorted(entry.name for entry in os.scandir(directory))
        return []

    @contextmanager
    def _open_directory(self) -> Iterator[int]:
        try:
            directory = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY | _SAFE_OPEN_FLAGS)
        except NotADirectoryError:
            kind = "a symbolic link" if self.path.is_symlink() else "not a folder"
            raise LedgerError(f"{self.path} is {kind}; the apply log needs a folder") from None
        try:
            _require_owner_and_get_mode(directory, self.path)
            yield directory
        finally:
            os.close(directory)


def write_all(handle: int, content: bytes) -> None:
    """Write every byte; a short write is followed by one that says why."""
    view = memoryview(content)
    while view:
        view = view[os.write(handle, view) :]


def _require_owner_and_get_mode(handle: int, path: Path) -> int:
    """The mode of what must be this user's own."""
    if (found := os.fstat(handle)).st_uid != os.geteuid():
        raise LedgerError(
            f"{path} belongs to user id {found.st_uid}, not to you ({os.geteuid()}); "
            "use a reports folder of your own (`--reports=DIR`)"
        )
    return found.st_mode


def _restrict_permissions(handle: int, path: Path, mode: int) -> list[str]:
    if not (found := stat.S_IMODE(os.fstat(handle).st_mode)) & ~mode:
        return []
    os.fchmod(handle, mode)
    return [f"{path} could be read or changed by others ({found:04o}); it is {mode:04o} now"]
