"""The directory that keeps an open restore."""

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.operations.restore.attempt import Workspace


def test_a_missing_directory_has_no_attempt(tmp_path):
    assert Workspace(tmp_path / "restore").load() is None


def test_an_unreachable_directory_is_not_taken_for_a_missing_one(tmp_path):
    # Permissions would not stop root, so a loop of links makes the directory unreachable.
    path = tmp_path / "restore"
    path.symlink_to(path)
    with pytest.raises(InconclusiveError, match="cannot be read"):
        Workspace(path).load()
