"""Tests of the choice of stages and faults for an acceptance run."""

import re
from contextlib import nullcontext

import pytest

from machines import __main__ as cli
from machines import dirs, releases
from machines.errors import LabError
from machines.faults import FAULTS
from machines.stages import DEFAULT_FAULTS, Stage, resolve_selection
from selftests.project.make_targets import list_stage_commands

FAULT_NAMES = {fault.name for fault in FAULTS}


def test_the_default_run_has_the_drills_the_workers_the_restore_real_pods_and_a_fault():
    assert DEFAULT_FAULTS <= FAULT_NAMES
    assert resolve_selection([]) >= {Stage.DRILLS, Stage.WORKERS, Stage.RESTORE, Stage.PODS}
    assert resolve_selection([]) & FAULT_NAMES


def test_the_two_make_targets_together_run_every_stage_and_fault():
    values = re.findall(r"--fault=(\S+)", list_stage_commands("machines-full"))
    assert resolve_selection([]) | resolve_selection(values) == {*Stage, *FAULT_NAMES}


@pytest.mark.parametrize(
    ("stage", "version"), [("drills", "v1.34.3+rke2r1"), ("upgrade", "v1.36.3+rke2r1")]
)
def test_only_the_upgrade_stage_needs_the_compiled_version(stage, version, monkeypatch):
    versions = []
    monkeypatch.setenv(releases.VERSION_VARIABLE, "")
    monkeypatch.setattr(cli.lab, "lock_lab", nullcontext)
    monkeypatch.setattr(
        cli.acceptance,
        "run_acceptance",
        lambda **_: versions.append(releases.get_selected_version()),
    )
    cli.main(["acceptance", "--fault", stage])
    assert versions == [version]


def test_a_fault_or_a_stage_selects_only_itself():
    for name in {*Stage, *FAULT_NAMES} - {Stage.ALL_FAULTS}:
        assert resolve_selection([str(name)]) == {name}


def test_an_unknown_value_is_refused():
    with pytest.raises(LabError, match="no fault is called 'drill'"):
        resolve_selection(["drills", "drill"])


@pytest.mark.parametrize("command", ["undo", "mend"])
def test_undo_is_also_called_mend(command, capsys):
    with pytest.raises(SystemExit):
        cli.main([command, "--help"])
    assert "undo a fault" in capsys.readouterr().out


def test_a_run_does_not_delete_the_reports_of_a_stage(tmp_path, monkeypatch):
    monkeypatch.setenv("RKE2_LAB_CACHE", str(tmp_path / "cache"))
    monkeypatch.setenv("STAGE_REPORTS", str(tmp_path))
    (dirs.make_reports_dir() / "output.txt").write_text("evidence")
    monkeypatch.delenv("STAGE_REPORTS")
    assert list(dirs.make_reports_dir().iterdir()) == []
    assert (tmp_path / "reports" / "output.txt").read_text() == "evidence"
