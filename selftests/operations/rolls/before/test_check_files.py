"""Which files stand behind `--checks`, and which differences between them count."""

import errno
import os

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.operations.roll_checks.check_files import MAX_FILES, read_check_files


def write(root, files):
    for name, content in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(content)
    return root


def test_a_file_brings_its_conftests_and_the_neighbours_that_it_imports(tmp_path):
    files = {
        "conftest.py": b"",
        "project/pyproject.toml": b"",
        "project/conftest.py": b"",
        "project/tests/roll/test_db.py": b"import json\nfrom lib.db import connect",
        "project/tests/roll/test_other.py": b"",
        "project/tests/roll/lib/db.py": b"from . import db",
    }
    path = write(tmp_path, files) / "project/tests/roll/test_db.py"
    names = [name for name, _ in read_check_files([path]).hashes]
    assert names == ["../../conftest.py", "lib/db.py", "test_db.py"]


def test_a_copy_from_windows_with_leftovers_has_the_same_hashes(tmp_path):
    here = write(tmp_path / "checks", {"test_a.py": b"a = 1\n"})
    leftovers = {".venv/x.py": b"", "env/pyvenv.cfg": b"", "env/y.py": b"", "._test_a.py": b""}
    there = write(tmp_path / "copy", {"test_a.py": b"\xef\xbb\xbfa = 1\r\n", **leftovers})
    assert not read_check_files([there]).describe_differences(read_check_files([here]).hashes)


def test_every_difference_is_named(tmp_path):
    here = write(tmp_path / "checks", {"test_a.py": b"", "test_b.py": b""})
    there = write(tmp_path / "copy", {"test_a.py": b"#", "conftest.py": b""})
    differences = read_check_files([there]).describe_differences(read_check_files([here]).hashes)
    assert differences == ["test_a.py has changed", "test_b.py is missing", "conftest.py is new"]


@pytest.mark.parametrize(
    ("create", "expected"),
    [
        (lambda path: path.symlink_to("nowhere"), "cannot be read"),
        (os.mkfifo, "is not a regular file"),
        (lambda path: path.write_bytes(b"#" * 2**21), "larger than"),
        (lambda path: write(path, {f"{n}.py": b"" for n in range(MAX_FILES + 1)}), "more than"),
    ],
)
def test_what_cannot_be_hashed_is_inconclusive(tmp_path, create, expected):
    create(tmp_path / "test_a.py")
    with pytest.raises(InconclusiveError, match=expected):
        read_check_files([tmp_path])


@pytest.mark.parametrize(
    ("name", "expected"),
    [("missing.py", "does not exist"), ("notes.txt", "neither a Python file nor a directory")],
)
def test_a_path_without_checks_is_inconclusive(tmp_path, name, expected):
    write(tmp_path, {"notes.txt": b""})
    with pytest.raises(InconclusiveError, match=expected):
        read_check_files([tmp_path / name])


def test_a_directory_that_cannot_be_listed_is_not_taken_for_an_empty_one(tmp_path, monkeypatch):
    def refuse(path):
        raise PermissionError(errno.EACCES, "Permission denied", path)

    # Permissions would not stop root, who runs the selftests in CI.
    with monkeypatch.context() as patch:
        patch.setattr(os, "scandir", refuse)
        with pytest.raises(InconclusiveError, match="Permission denied"):
            read_check_files([tmp_path])


def test_a_neighbour_that_is_imported_as_a_whole_is_hashed_too(tmp_path):
    path = write(tmp_path, {"test_db.py": b"import helper", "helper.py": b""}) / "test_db.py"
    assert [name for name, _ in read_check_files([path]).hashes] == ["helper.py", "test_db.py"]
