"""Tests of the layer with RKE2's units, and of the option that replaces them."""

import pytest

from machines import __main__ as cli
from machines import lab, units
from machines.errors import LabError

ROLES = ("server", "agent")


@pytest.fixture(autouse=True)
def _private_cache(tmp_path, monkeypatch):
    monkeypatch.setenv("RKE2_LAB_CACHE", str(tmp_path / "cache"))
    monkeypatch.setenv("RKE2_LAB_UNITS", "")


@pytest.fixture
def directory(tmp_path, monkeypatch):
    path = tmp_path / "units"
    path.mkdir()
    for role in ROLES:
        (path / f"rke2-{role}.service").write_text(f"ExecStart=/usr/local/bin/rke2 {role}\n")
    (path / "rke2-server.env").write_text("A=1\n")
    monkeypatch.setenv("RKE2_LAB_UNITS", str(path))
    return path


def read_files(directory):
    return {path.name: path.read_bytes() for path in directory.iterdir()}


@pytest.mark.parametrize("role", ROLES)
def test_the_own_units_start_and_stop_like_those_of_rke2(role):
    unit = units.read_units()[f"rke2-{role}.service"].decode()
    for line in ("Type=notify", "KillMode=process", "Restart=always", "RestartSec=5s"):
        assert f"\n{line}\n" in unit
    for start in ("ExecCondition=/bin/sh -c", "ExecStartPre=/bin/sh -xc", "ExecStopPost=-/bin/sh"):
        assert f"\n{start} " in unit
    assert f"\nExecStart=/usr/local/bin/rke2 {role}\n" in unit
    assert "NotifyAccess" not in unit


def test_the_layer_has_exactly_the_files_of_the_directory(directory):
    assert read_files(units.build_units_layer() / units.UNIT_DIR) == read_files(directory)


def test_a_changed_file_gives_another_layer(directory):
    before = units.build_units_layer()
    assert units.build_units_layer() == before
    (directory / "rke2-server.env").write_text("A=2\n")
    assert units.build_units_layer() != before


def test_a_unit_for_another_prefix_is_refused(directory):
    (directory / "rke2-agent.service").write_text("ExecStart=/usr/bin/rke2 agent\n")
    with pytest.raises(LabError, match=r"rke2-agent\.service does not start /usr/local/bin/rke2"):
        units.read_units()


@pytest.mark.parametrize("command", ["up", "acceptance"])
def test_the_option_wins_and_is_checked_before_the_lab_changes(
    command, directory, monkeypatch, capsys
):
    monkeypatch.setattr(lab, "lock_lab", lambda: pytest.fail("the lab was about to be changed"))
    assert cli.main([command, f"--units={directory}/typo"]) == 1
    assert "typo/rke2-server.service: No such file" in capsys.readouterr().err
