"""Tests of the plan cases that run without OpenTofu."""

import shutil

import pytest

from machines import tofu
from machines.errors import LabError
from machines.tofu import (
    ADD_CEPH_NIC,
    CONFIGURATION_DIR,
    HYPERVISOR_DIR,
    VARIABLES_FILE,
    FileChange,
    Workspace,
)
from machines.tofu_cases import CASES


@pytest.fixture
def workspace(tmp_path):
    created = Workspace.on_host(tmp_path / "tofu", tmp_path / "layer")
    created.write_configuration()
    return created


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)
def test_every_configuration_change_applies(case, workspace):
    changes = [change for change in case.changes if not change.file.startswith(HYPERVISOR_DIR)]
    tofu.apply_changes(workspace.folder, (*case.initial_changes, *changes))


def test_cases_have_unique_names_and_changes():
    assert len({case.name for case in CASES}) == len(CASES)
    recipes = [(case.changes, case.initial_changes, case.arguments, case.damage) for case in CASES]
    assert len(set(recipes)) == len(recipes)


def test_the_reviewed_change_uncomments_the_ceph_nic(workspace):
    ADD_CEPH_NIC.apply(workspace.folder)
    assert '\n      { bridge = "vmbr2"' in (workspace.folder / VARIABLES_FILE).read_text()


def test_the_old_text_must_occur_exactly_once(workspace):
    for text in ("no such text", "nics"):
        with pytest.raises(LabError, match="exactly one occurrence"):
            FileChange(VARIABLES_FILE, text, "").apply(workspace.folder)


def test_a_change_without_new_text_removes_the_file(workspace):
    FileChange(VARIABLES_FILE, "hypervisor =", None).apply(workspace.folder)
    assert not (workspace.folder / VARIABLES_FILE).exists()


def test_the_password_is_in_no_command_and_private(workspace):
    holders = [path for path in workspace.folder.rglob("*") if path.is_file()]
    holders = [path for path in holders if tofu.HYPERVISOR_PASSWORD in path.read_text()]
    assert [path.stat().st_mode & 0o777 for path in holders] == [0o600]
    assert tofu.HYPERVISOR_PASSWORD not in repr(workspace)


def test_nothing_but_files_of_the_repository_is_copied(tmp_path):
    shutil.copytree(CONFIGURATION_DIR, tmp_path / "copy")
    names = {path.name for path in (tmp_path / "copy").rglob("*") if path.is_file()}
    assert names == {"main.tf", "terraform.tfvars.example"}
