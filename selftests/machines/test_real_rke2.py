"""Tests of the lab's own units, and of the mode in which a real RKE2 replaces the stand-in."""

import json
import os
import subprocess
from types import SimpleNamespace

import pytest
import yaml

from machines import __main__ as cli
from machines import lab, node_settings, releases, tarballs, topology, units
from machines.errors import LabError
from machines.guest.real import registry
from machines.pods import real_rke2
from machines.stages import Stage, resolve_selection

ROLES = ("server", "agent")


@pytest.fixture(autouse=True)
def _private_cache(tmp_path, monkeypatch):
    monkeypatch.setenv("RKE2_LAB_CACHE", str(tmp_path / "cache"))
    monkeypatch.setenv("RKE2_LAB_STATE", str(tmp_path / "state"))
    monkeypatch.setenv("RKE2_LAB_RELEASE", "")


@pytest.fixture
def unpack(tmp_path, monkeypatch):
    """Return a function that writes a tarball's files for each version, and selects them all."""

    def write(*versions):
        directories = [tmp_path / version for version in versions]
        for path in directories:
            (path / tarballs.UNIT_DIR).mkdir(parents=True)
            (path / "bin").mkdir()
            (path / tarballs.KILLALL).write_text("#!/bin/sh\n")
            program = path / tarballs.PROGRAM
            program.write_text(f"#!/bin/sh\necho 'rke2 version {path.name} (ae1d4022b)'\n")
            program.chmod(0o755)
            for role in ROLES:
                unit = path / tarballs.UNIT_DIR / f"rke2-{role}.service"
                unit.write_text(f"ExecStart=/usr/local/bin/rke2 {role}\n")
            (path / tarballs.UNIT_DIR / "rke2-server.env").write_text("A=1\n")
        monkeypatch.setenv("RKE2_LAB_RELEASE", os.pathsep.join(map(str, directories)))
        return directories[0]

    return write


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


def test_the_layer_has_exactly_the_units_of_the_release(unpack):
    directory = unpack("v1.34.3+rke2r1") / tarballs.UNIT_DIR
    assert read_files(units.build_units_layer() / units.UNIT_DIR) == read_files(directory)


def test_a_changed_unit_gives_another_layer(unpack):
    directory = unpack("v1.34.3+rke2r1") / tarballs.UNIT_DIR
    before = units.build_units_layer()
    assert units.build_units_layer() == before
    (directory / "rke2-server.env").write_text("A=2\n")
    assert units.build_units_layer() != before


def test_a_unit_for_another_prefix_is_refused(unpack):
    directory = unpack("v1.34.3+rke2r1") / tarballs.UNIT_DIR
    (directory / "rke2-agent.service").write_text("ExecStart=/usr/bin/rke2 agent\n")
    with pytest.raises(LabError, match=r"rke2-agent\.service does not start /usr/local/bin/rke2"):
        units.read_units()


def test_a_release_whose_kubernetes_the_lab_lacks_is_refused_with_those_that_it_has(unpack):
    unpack("v1.36.3+rke2r1")
    with pytest.raises(LabError, match=r"v1\.36\.3.* only Kubernetes v1\.34\.0 and v1\.34\.3"):
        tarballs.list_tarballs()


def test_any_revision_of_a_known_kubernetes_is_the_lab_s_version(unpack, monkeypatch):
    unpack("v1.34.3+rke2r2")
    monkeypatch.setenv("RKE2_LAB_VERSION", topology.RKE2_VERSION)
    assert releases.get_selected_version() == "v1.34.3+rke2r2"


@pytest.mark.parametrize("command", ["up", "acceptance"])
def test_a_wrong_directory_is_refused_before_the_lab_changes(
    command, tmp_path, monkeypatch, capsys
):
    monkeypatch.setenv("RKE2_LAB_RELEASE", str(tmp_path / "typo"))
    monkeypatch.setattr(lab, "lock_lab", lambda: pytest.fail("the lab was about to be changed"))
    assert cli.main([command]) == 1
    assert "typo/bin/rke2: No such file" in capsys.readouterr().err


def test_a_stage_that_needs_the_stand_in_says_so_and_is_left_out(unpack, capsys):
    unpack("v1.34.3+rke2r1")
    assert resolve_selection(["drills", "argocd"]) == {Stage.DRILLS}
    assert "left out  argocd: it relies on the stand-in" in capsys.readouterr().out
    with pytest.raises(LabError, match="none of the selected stages"):
        resolve_selection(["argocd"])


def test_a_stage_that_upgrades_needs_two_releases(unpack, capsys):
    unpack("v1.34.3+rke2r2")
    assert resolve_selection(["drills", "rollback"]) == {Stage.DRILLS}
    assert "with a colon between them" in capsys.readouterr().out
    unpack(*topology.POD_LAB_VERSIONS)
    assert resolve_selection(["rollback"]) == {Stage.ROLLBACK}


@pytest.mark.parametrize("machine", [topology.CONTROL_PLANES[0], topology.WORKERS[0]])
def test_a_node_s_settings_aim_at_nothing_outside_the_lab(machine):
    files = {}
    node = SimpleNamespace(
        machine=machine, write_file=lambda path, text, **_: files.update({path: text})
    )
    node_settings.write_node_settings(node)
    settings = yaml.safe_load(files["/etc/rancher/rke2/config.yaml.d/50-machines-lab.yaml"])
    assert settings["disable-default-registry-endpoint"] is True
    assert settings["resolv-conf"] == "/etc/resolv.conf"
    assert not [key for key in settings if key.endswith("-image")]
    mirrors = yaml.safe_load(files["/etc/rancher/rke2/registries.yaml"])["mirrors"]
    assert {url for mirror in mirrors.values() for url in mirror["endpoint"]} == {
        f"http://{topology.BASTION.address}:{registry.PORT}"
    }


def test_the_registry_serves_any_build_of_a_version_and_no_other_version(tmp_path, monkeypatch):
    tags = {"rancher/hardened-kubernetes:v1.34.3-rke2r1-*": "sha256:1", "busybox:1.36": "sha256:2"}
    (tmp_path / "tags.json").write_text(json.dumps(tags))
    monkeypatch.setattr(registry, "DIRECTORY", tmp_path)
    resolve = registry._resolve_tag
    assert resolve("rancher/hardened-kubernetes", "v1.34.3-rke2r1-build20251210") == "sha256:1"
    assert resolve("rancher/hardened-kubernetes", "v1.34.30-rke2r1-build20251210") == ""
    assert resolve("library/busybox", "1.36") == "sha256:2"


def test_a_wrapper_runs_the_program_under_rke2_s_version(tmp_path):
    (tmp_path / "kubelet").write_text('#!/bin/sh\necho "$@"\n')
    (tmp_path / "kubelet").chmod(0o755)
    script = real_rke2._render_wrapper(str(tmp_path), "kubelet", "v1.34.3+rke2r1")
    output = subprocess.check_output(["sh", "-c", script, "sh", "--v=2"], text=True)
    assert output == "--version=v1.34.3+rke2r1 --v=2\n"
