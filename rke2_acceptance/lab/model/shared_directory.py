"""A directory of a simulated host that all labs with the same reports directory share."""

from __future__ import annotations

import os
import posixpath
import tempfile
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rke2_acceptance.lab.model.filesystem import FILE_EXISTS, FileError, FileType

if TYPE_CHECKING:
    from pathlib import Path

    from rke2_acceptance.lab.model.filesystem import FileSystem


@dataclass(slots=True)
class SharedDirectory:
    """Mirrors the regular files of a simulated directory in a real one.

    Attributes:
        files: The file system of the simulated host.
        path: The simulated directory.
        owner: The user who owns it.
        storage: The real directory, which is created when it is first needed.
    """

    files: FileSystem
    path: str
    owner: str
    storage: Path
    _contents: dict[str, bytes] = field(default_factory=dict)

    def synchronize(self) -> None:
        """Store this lab's changes, and then load those of the other labs."""
        local = self._read_simulated_files()
        for name in self._contents.keys() - local.keys():
            (self.storage / name).unlink(missing_ok=True)
        for name, content in local.items():
            if self._contents.get(name) != content:
                os.replace(self._write_draft(content), self.storage / name)  # noqa: PTH105
        self._contents = self.read_stored_files()
        for name in local.keys() - self._contents.keys():
            self.files.remove(f"{self.path}/{name}")
        for name, content in self._contents.items():
            if local.get(name) != content:
                self._make_directory(self.path)
                self.files.add_file(f"{self.path}/{name}", content, 0o600, self.owner)

    def create_exclusively(self, name: str, content: bytes) -> None:
        """Create a file, or raise `FileError` if any lab has created one of that name."""
        draft = self._write_draft(content)
        try:
            os.link(draft, self.storage / name)
        except FileExistsError:
            raise FileError(f"{self.path}/{name}", FILE_EXISTS) from None
        finally:
            os.unlink(draft)  # noqa: PTH108
            self.synchronize()

    def read_stored_files(self) -> dict[str, bytes]:
        """Return the content of each file in the real directory, by name."""
        contents = {}
        for path in self.storage.iterdir() if self.storage.is_dir() else ():
            # Another lab may remove a file at any time.
            with suppress(FileNotFoundError):
                contents[path.name] = path.read_bytes()
        return contents

    def _read_simulated_files(self) -> dict[str, bytes]:
        """Return the content of each regular file in the simulated directory, by name."""
        if not self.files.exists(self.path):
            return {}
        entries = {
            name: self.files.get_entry(f"{self.path}/{name}", follow=False)
            for name in self.files.list_directory(self.path)
        }
        return {name: item.read() for name, item in entries.items() if item.kind is FileType.FILE}

    def _write_draft(self, content: bytes) -> str:
        """Write a file beside the real directory, where no lab reads it, and return its path."""
        self.storage.mkdir(mode=0o700, parents=True, exist_ok=True)
        with tempfile.NamedTemporaryFile(dir=self.storage.parent, delete=False) as draft:
            draft.write(content)
        return draft.name

    def _make_directory(self, path: str) -> None:
        """Create a simulated directory and its missing parents for the owner."""
        if not self.files.exists(path):
            self._make_directory(posixpath.dirname(path))
            self.files.add_directory(path, 0o700, self.owner)
