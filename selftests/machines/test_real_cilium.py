"""Tests of the mode in which the lab runs a real Cilium."""

import re
import subprocess

import pytest

from machines import __main__ as cli
from machines import lab, tarballs
from machines.cilium import directory, images, installation, stage
from machines.errors import LabError
from machines.stages import resolve_selection
from machines.suite import SuiteRun, UnexpectedResultError

FILES = (*directory._SINGLE_FILES, f"{directory.BPF_SOURCES}/bpf_lxc.c", "chart/Chart.yaml")
FILTER = "a filter left out tests: `dns-only`"


@pytest.fixture
def unpacked(tmp_path, monkeypatch):
    for name in FILES:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    monkeypatch.setenv("RKE2_LAB_CILIUM", str(tmp_path))
    monkeypatch.setattr(tarballs, "is_real_rke2", lambda: True)
    return tmp_path.resolve()


def test_without_the_variable_the_lab_needs_no_cilium(monkeypatch):
    monkeypatch.delenv("RKE2_LAB_CILIUM", raising=False)
    assert directory.get_cilium_dir() is None
    assert directory.list_file_versions() == []


def test_a_complete_directory_is_used(unpacked):
    assert directory.get_cilium_dir() == unpacked


def test_only_a_real_cilium_makes_the_workers_wait_for_the_drills(unpacked, monkeypatch):
    assert resolve_selection(["workers"]) == {"drills", "workers"}
    monkeypatch.delenv("RKE2_LAB_CILIUM")
    assert resolve_selection(["workers"]) == {"workers"}


@pytest.mark.parametrize("name", FILES)
def test_a_missing_file_is_named(unpacked, name):
    (unpacked / name).unlink()
    with pytest.raises(LabError, match=f"lacks {name};"):
        directory.get_cilium_dir()


def test_cilium_without_a_real_rke2_is_refused_before_the_lab_is_touched(
    unpacked, monkeypatch, capsys
):
    monkeypatch.setattr(tarballs, "is_real_rke2", lambda: False)
    monkeypatch.setattr(lab, "lock_lab", lambda: pytest.fail("the lab was touched"))
    assert cli.main(["up"]) == 1
    assert "set $RKE2_LAB_RELEASE too" in capsys.readouterr().err


@pytest.mark.parametrize("name", ["cilium", "chart/Chart.yaml", "usr/bin/cilium-agent"])
def test_a_changed_file_changes_the_key_of_the_layer(unpacked, name):
    before = directory.list_file_versions()
    (unpacked / name).write_text("new")
    assert directory.list_file_versions() != before


@pytest.mark.parametrize(
    ("command", "is_extended"), [("connectivity test --verbose", True), ("status -o json", False)]
)
def test_only_the_connectivity_test_gets_the_labs_arguments(command, is_extended):
    script = installation._CLI_SCRIPT.replace(f"/{images.FILES_DIR}/cilium", "printf '%s\\n'")
    argv = ["sh", "-c", script, "cilium", *command.split()]
    lines = subprocess.run(argv, capture_output=True, text=True, check=True).stdout.splitlines()
    assert lines == [*command.split(), *(installation._TEST_ARGUMENTS if is_extended else ())]


def test_every_external_target_is_on_the_labs_wan():
    external = [item for item in installation._TEST_ARGUMENTS if item.startswith("--external-")]
    assert len(external) == 5
    assert all(re.fullmatch(r"[a-z-]+=192\.0\.2\.\d+(/24)?", item) for item in external)


def build_run(verdicts, *messages):
    found = {"findings": [{"seen": message} for message in messages]}
    return SuiteRun(1, verdicts, [{"kind": "gate", "gate": "D2.connectivity", "found": found}], "")


def test_the_filter_alone_is_accepted():
    stage.require_only_filter_found(
        build_run({"D2.status": "PASS", "D2.connectivity": "FAIL"}, FILTER)
    )


@pytest.mark.parametrize(
    "run",
    [
        build_run({"D2.connectivity": "FAIL"}, FILTER, "1 of 55 connectivity tests failed"),
        build_run({"D2.connectivity": "FAIL"}, "1 of 55 connectivity tests failed"),
        build_run({"D2.connectivity": "FAIL", "D2.hubble": "ATTESTED"}, FILTER),
        build_run({"D2.connectivity": "PASS"}),
    ],
)
def test_any_other_result_of_phase_d2_fails_the_stage(run):
    with pytest.raises(UnexpectedResultError):
        stage.require_only_filter_found(run)
