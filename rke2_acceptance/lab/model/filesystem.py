"""A host's files: mode, owner and content, with the permission checks a real kernel makes."""

from __future__ import annotations

import posixpath
import stat
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import TYPE_CHECKING, TypeAlias

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    Content: TypeAlias = bytes | Callable[[], bytes]


class FileType(StrEnum):
    """What stands at a path, as `stat -c %F` names it."""

    FILE = "regular file"
    DIRECTORY = "directory"
    LINK = "symbolic link"
    DEVICE = "character special file"


@dataclass(frozen=True, slots=True)
class FileEntry:
    """One path."""

    kind: FileType
    mode: int  # permission bits
    owner: str = "root"
    group: str = "root"
    content: Content = b""  # bytes, or a function for what is costly or changes
    # Name of the tool that runs when the file is executed, if it is a binary.
    program: str | None = None
    target: str = ""  # where a link points
    size: int | None = None  # bytes, when the content is only pretended (binaries)
    modified: float | None = None  # seconds since the epoch; None is before the lab began
    created: float | None = None  # the same of its making; None where nothing asks

    def read(self) -> bytes:
        """The whole content."""
        return self.content if isinstance(self.content, bytes) else self.content()

    @property
    def length(self) -> int:
        """Bytes, as `stat` tells them."""
        return self.size if self.size is not None else len(self.read())

    def allows(self, user: str, permission_bits: int) -> bool:
        """Whether `user` has the bits `permission_bits` (4 read, 2 write, 1 execute)."""
        if user == "root":
            return (
                permission_bits != 1 or self.kind is FileType.DIRECTORY or bool(self.mode & 0o111)
            )
        shift = 6 if user == self.owner else 3 if user == self.group else 0
        return (self.mode >> shift) & permission_bits == permission_bits


class FileError(Exception):
    """An errno of a path: the text is what `strerror` says."""

    def __init__(self, path: str, reason: str) -> None:
        super().__init__(f"{path}: {reason}")
        self.path = path
        self.reason = reason


NO_SUCH_FILE = "No such file or directory"
PERMISSION_DENIED = "Permission denied"
IS_A_DIRECTORY = "Is a directory"
NOT_A_DIRECTORY = "Not a directory"


class FileSystem:
    """Paths to entries; folders above a path come to be with it, 0755 root.

    What takes a `user` raises `FileError` where the kernel would refuse.
    """

    def __init__(self) -> None:
        self.clock: Callable[[], float] | None = None  # dates what is written from now on
        self._entries: dict[str, FileEntry] = {"/": FileEntry(FileType.DIRECTORY, 0o755)}

    def put(self, path: str, entry: FileEntry) -> None:
        """Place an entry, and the folders above it where they are missing."""
        parent = posixpath.dirname(path)
        if parent not in self._entries:
            self.put(parent, FileEntry(FileType.DIRECTORY, 0o755))
        if self.clock is not None and entry.modified is None:
            entry = replace(entry, modified=self.clock())
        self._entries[path] = entry

    def add_file(
        self,
        path: str,
        content: Content,
        mode: int = 0o644,
        owner: str = "root",
        group: str | None = None,
    ) -> None:
        """Place a regular file."""
        self.put(path, FileEntry(FileType.FILE, mode, owner, group or owner, content))

    def add_directory(self, path: str, mode: int = 0o755, owner: str = "root") -> None:
        """Place a folder."""
        self.put(path, FileEntry(FileType.DIRECTORY, mode, owner, owner))

    def add_binary(self, path: str, program: str, size: int = 1_234_560) -> None:
        """Place an executable that runs the lab's tool `program`."""
        self.put(path, FileEntry(FileType.FILE, 0o755, program=program, size=size))

    def update_entry(self, path: str, **fields: object) -> None:
        """Replace fields of the entry at `path`."""
        if self.clock is not None and "content" in fields:
            fields["modified"] = self.clock()
        self._entries[path] = replace(self._entries[path], **fields)  # type: ignore[arg-type]

    def remove(self, path: str) -> None:
        """Take away the path and everything below it."""
        for known in self._list_subtree(path):
            del self._entries[known]

    def copy_missing_from(self, other: FileSystem, path: str) -> None:
        """Copy what is below the path in `other` and not here."""
        for known, entry in other._entries.items():
            if known.startswith(path + "/"):
                self._entries.setdefault(known, entry)

    def move(self, source: str, target: str) -> None:
        """Give the path and everything below it another name; the target must not be there."""
        for known in self._list_subtree(source):
            self._entries[target + known.removeprefix(source)] = self._entries.pop(known)

    def _list_subtree(self, path: str) -> list[str]:
        return [known for known in self._entries if f"{known}/".startswith(f"{path}/")]

    def resolve(self, path: str, user: str, *, follow: bool = True) -> tuple[str, FileEntry]:
        """The real path and its entry, as `user` may reach it."""
        walked, rest, hops = "/", posixpath.normpath(path), 0
        while rest := rest.lstrip("/"):
            part, _, rest = rest.partition("/")
            above, here = self._entries[walked], posixpath.join(walked, part)
            if above.kind is not FileType.DIRECTORY:
                raise FileError(path, NOT_A_DIRECTORY)
            if not above.allows(user, 1):
                raise FileError(path, PERMISSION_DENIED)
            if (entry := self._entries.get(here)) is None:
                raise FileError(path, NO_SUCH_FILE)
            if entry.kind is FileType.LINK and (follow or rest):
                if (hops := hops + 1) > 9:
                    raise FileError(path, "Too many levels of symbolic links")
                here, rest = "/", posixpath.normpath(posixpath.join(walked, entry.target, rest))
            walked = here
        return walked, self._entries[walked]

    def get_entry(self, path: str, user: str = "root", *, follow: bool = True) -> FileEntry:
        """The entry at `path`."""
        return self.resolve(path, user, follow=follow)[1]

    def exists(self, path: str) -> bool:
        """Whether root finds something at `path`."""
        try:
            self.get_entry(path)
        except FileError:
            return False
        return True

    def read(self, path: str, user: str = "root") -> bytes:
        """The content of a regular file."""
        return self._open(path, user, 4)[1].read()

    def write(
        self, path: str, content: bytes, user: str, *, append: bool = False, mode: int = 0o644
    ) -> None:
        """Replace or extend a file's content; a new file is `user`'s and has that mode."""
        try:
            real, entry = self._open(path, user, 2)
        except FileError as error:
            if error.reason != NO_SUCH_FILE:
                raise
            self.require_writable_parent(path, user)
            self.add_file(posixpath.normpath(path), content, mode, user)
            return
        if entry.kind is not FileType.DEVICE:
            self.update_entry(real, content=entry.read() + content if append else content)

    def _open(self, path: str, user: str, permission_bits: int) -> tuple[str, FileEntry]:
        real, entry = self.resolve(path, user)
        if entry.kind is FileType.DIRECTORY:
            raise FileError(path, IS_A_DIRECTORY)
        if not entry.allows(user, permission_bits):
            raise FileError(path, PERMISSION_DENIED)
        return real, entry

    def require_writable_parent(self, path: str, user: str) -> None:
        """Make sure that `user` may add and remove entries beside `path`."""
        if not self.get_entry(posixpath.dirname(path) or "/", user).allows(user, 2):
            raise FileError(path, PERMISSION_DENIED)

    def list_directory(self, path: str) -> list[str]:
        """The names in a folder, sorted."""
        folder, parts = path.rstrip("/"), (known.rpartition("/") for known in self._entries)
        return sorted(name for parent, _, name in parts if name and parent == folder)

    def walk(self, path: str) -> Iterator[str]:
        """The path and everything below it, folders before their content."""
        yield path
        for name in self.list_directory(path):
            yield from self.walk(posixpath.join(path, name))


def format_ls_mode(entry: FileEntry) -> str:
    """The entry's type and permissions as `ls -l` prints them."""
    letters = {
        FileType.FILE: "-",
        FileType.DIRECTORY: "d",
        FileType.LINK: "l",
        FileType.DEVICE: "c",
    }
    return letters[entry.kind] + stat.filemode(stat.S_IFREG | entry.mode)[1:]
