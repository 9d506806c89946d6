"""Finds the files of a roll's custom checks, and compares them with those that `before` saw."""

import ast
import hashlib
import os
import warnings
from codecs import BOM_UTF8
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Hint
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.common.workstation.installation import SUITE_DIR
from rke2_acceptance.common.workstation.paths import may_exist

MAX_FILES: Final = 200
"""The roll stores a name and a hash for each file."""
_MAX_FILE_BYTES: Final = 2**20
_MAX_PATH_LENGTH: Final = 300
_PROJECT_FILES: Final = ("pytest.ini", "pytest.toml", "pyproject.toml", "tox.ini", ".git")
_IGNORED_DIRECTORIES: Final = frozenset({"__pycache__", "node_modules", "venv", "build", "dist"})


@dataclass(frozen=True, slots=True)
class CheckFiles:
    """The Python files behind the paths of `--checks`.

    Attributes:
        paths: The absolute paths that were given.
        names: The name of each file, which is relative to its path and so fits any workstation.
        hashes: The name and the SHA-256 of each file, sorted, as the roll stores them.
    """

    paths: tuple[Path, ...]
    names: dict[Path, str]
    hashes: list[list[str]]

    def describe_differences(self, expected: Sequence[Sequence[str]]) -> list[str]:
        """Return a sentence for each file that is missing, new or changed since `before`."""
        here = Counter(tuple(entry) for entry in self.hashes)
        stored = Counter(tuple(map(str, entry)) for entry in expected)
        missing = {entry[0] for entry in stored - here}
        added = {entry[0] for entry in here - stored}
        differences = (
            (missing & added, "has changed"),
            (missing - added, "is missing"),
            (added - missing, "is new"),
        )
        return [
            f"{sanitize(name, _MAX_PATH_LENGTH)} {state}"
            for names, state in differences
            for name in sorted(names)
        ]


def read_check_files(paths: Sequence[Path]) -> CheckFiles:
    """Return the files of these paths with their hashes, without importing any.

    They are a directory's Python files or the one file that is named, the conftest.py files that
    apply to them, and the modules next to them that they import.

    Raises:
        InconclusiveError: A path is missing, unreadable or too large.
    """
    names: dict[Path, str] = {}
    hashes: list[list[str]] = []
    for path in paths:
        try:
            for file, source in _read_sources(path):
                if file in names:
                    continue
                names[file] = os.path.relpath(file, _get_directory(path))
                hashes.append([names[file], hashlib.sha256(source).hexdigest()])
                if len(names) > MAX_FILES:
                    raise _build_error(path, f"has more than {MAX_FILES} Python files")
        except OSError as error:
            raise _build_error(
                error.filename or path, f"cannot be read: {error.strerror}"
            ) from None
    return CheckFiles(tuple(paths), names, sorted(hashes))


def list_conftest_directories(path: Path) -> list[Path]:
    """Return the directories whose conftest.py applies to the path, innermost first.

    They end at the root of the path's project. Outside a project, they end below the first parent
    that has no conftest.py, so that a stray one in a shared directory is not run.
    """
    directories = [_get_directory(path), *_get_directory(path).parents]
    for index, directory in enumerate(directories):
        if any((directory / name).exists() for name in _PROJECT_FILES):
            return directories[: index + 1]
    count = 1
    while count < len(directories) and (directories[count] / "conftest.py").exists():
        count += 1
    return directories[:count]


def _get_directory(path: Path) -> Path:
    """Return the path if it is a directory, or else the directory that contains it."""
    return path if path.is_dir() else path.parent


def _read_sources(path: Path) -> Iterator[tuple[Path, bytes]]:
    """Yield each Python file that the path stands for, with its content."""
    if not may_exist(path):
        raise _build_error(path, "does not exist on this workstation")
    if not path.is_dir() and path.suffix != ".py":
        raise _build_error(path, "is neither a Python file nor a directory")
    directories = list_conftest_directories(path)
    conftests = [directory / "conftest.py" for directory in directories if directory != SUITE_DIR]
    pending = [*_list_python_files(path), *filter(Path.is_file, conftests)]
    seen: set[Path] = set()
    while pending:
        if (file := pending.pop()) not in seen:
            seen.add(file)
            source = _read_source(file)
            yield file, source
            pending += _list_imported_neighbours(file, source)


def _list_python_files(path: Path) -> list[Path]:
    """Return a Python file itself, or those below a directory, up to one more than the limit."""
    if not path.is_dir():
        return [path]
    files: list[Path] = []

    def raise_error(error: OSError) -> None:
        raise error

    for parent, directories, names in os.walk(path, onerror=raise_error, followlinks=True):
        directories[:] = [name for name in directories if not _is_ignored(Path(parent, name))]
        files += [Path(parent, name) for name in names if name.endswith(".py") and name[0] != "."]
        if len(files) > MAX_FILES:
            break
    return files


def _is_ignored(directory: Path) -> bool:
    """Return whether pytest would not look for tests in the directory either."""
    is_environment = (directory / "pyvenv.cfg").exists()
    return directory.name[0] == "." or directory.name in _IGNORED_DIRECTORIES or is_environment


def _read_source(file: Path) -> bytes:
    """Return the file's content without what differs between checkouts: a BOM and CRLF."""
    if file.exists() and not file.is_file():
        raise _build_error(file, "is not a regular file")
    if file.stat().st_size > _MAX_FILE_BYTES:
        raise _build_error(file, "is larger than 1 MiB")
    return file.read_bytes().removeprefix(BOM_UTF8).replace(b"\r\n", b"\n")


def _list_imported_neighbours(file: Path, source: bytes) -> list[Path]:
    """Return the files of the modules and packages beside the file that it imports."""
    try:
        with warnings.catch_warnings(action="ignore"):
            statements = list(ast.walk(ast.parse(source)))
    except SyntaxError, ValueError, RecursionError, MemoryError:
        return []  # Importing the file will report this.
    modules: set[str] = set()
    for statement in statements:
        if isinstance(statement, ast.ImportFrom) and statement.module:
            modules.add(statement.module.partition(".")[0])
        elif isinstance(statement, ast.Import | ast.ImportFrom):
            modules.update(alias.name.partition(".")[0] for alias in statement.names)
    paths = [file.parent / f"{name}{suffix}" for name in modules for suffix in (".py", "")]
    neighbours = [path for path in paths if (path.is_file() if path.suffix else path.is_dir())]
    if file.parent == SUITE_DIR:
        neighbours = [path for path in neighbours if path.suffix]
    return [found for path in neighbours for found in _list_python_files(path)]


def _build_error(path: Path | str, problem: str) -> InconclusiveError:
    """Return the error about a path that cannot be used."""
    return InconclusiveError(
        Finding(
            f"{sanitize(str(path), _MAX_PATH_LENGTH)} {problem}",
            hint=Hint("name the file or the directory of the checks with --checks=PATH"),
        )
    )
