"""Tests that builds are pinned, and are repeated when their inputs change."""

import dataclasses
import json
import os
import re
import shutil
import tempfile
import time
from pathlib import Path

import pytest

from machines import build, conda, gobuild, image, layer, releases, topology, units
from machines.errors import LabError
from machines.gobuild import MODULES
from machines.guest import components
from selftests.components.ceph.real_plans import PLANS_DIRECTORY
from selftests.machines.control_plane import CONFIG

_ALL_MODULES = (*MODULES, *releases.list_go_modules(topology.RKE2_VERSION))
_BY_NAME = {module.name: module for module in _ALL_MODULES}


def _go_mod(name):
    return (_BY_NAME[name].folder / "go.mod").read_text()


def test_the_modules_pin_what_rke2_ships():
    assert "k8s.io/kubernetes v1.36.3" in _go_mod("kubernetes")
    assert f"go.etcd.io/etcd/server/v3 v{topology.ETCD_VERSION}" in _go_mod("etcd")
    assert "sigs.k8s.io/kwok v0.7.0" in _go_mod("kwok")


def test_the_recorded_plans_come_from_the_pinned_opentofu():
    plan = json.loads((PLANS_DIRECTORY / "leg.json").read_text())["show"]["document"]
    assert (f"opentofu={plan['terraform_version']}",) == conda.OPENTOFU_PACKAGES


def test_every_staging_module_is_replaced_by_its_release():
    replaced = re.findall(r"^\t(k8s\.io/\S+) => (\S+) (\S+)$", _go_mod("kubernetes"), re.MULTILINE)
    assert len(replaced) == 33
    assert all(old == new and version == "v0.36.3" for old, new, version in replaced)


@pytest.mark.parametrize("module", _ALL_MODULES, ids=lambda module: module.name)
def test_every_program_is_a_tool_of_its_module_or_its_own(module):
    go_mod = _go_mod(module.name)
    assert all(
        re.search(rf"^\s*(tool |module )?{package}$", go_mod, re.MULTILINE)
        for package in module.programs.values()
    )
    assert (module.folder / "go.sum").exists()


def test_the_version_is_rke2_s():
    assert "gitVersion=v1.36.3+rke2r1" in _BY_NAME["kubernetes"].ldflags


@pytest.fixture
def compiled(tmp_path, monkeypatch):
    """Replace the compiler and micromamba, and return the list of the modules that get compiled.

    Each fake program contains its origin: the linker's flags, or the conda packages.
    """
    modules = []

    def write_programs(names, origin):
        directory = Path(tempfile.mkdtemp(dir=tmp_path))
        for name in names:
            (directory / name).write_text(origin)
        return directory

    def compile_module(module):
        modules.append(module)
        return write_programs(module.programs, module.ldflags)

    def install(packages):
        names = (*gobuild.STATIC_POD_PROGRAMS, "kubelet", "kubectl", "tofu")
        return write_programs(names, " ".join(packages))

    monkeypatch.setenv("RKE2_LAB_CACHE", str(tmp_path))
    monkeypatch.delenv(releases.VERSION_VARIABLE, raising=False)
    monkeypatch.setattr(gobuild, "build_go_module", compile_module)
    monkeypatch.setattr(conda, "install_conda_packages", install)
    return modules


def test_the_default_layer_has_prebuilt_kubernetes_and_opentofu(compiled):
    root = layer.build_rke2_layer(releases.get_selected_version())
    api_server = root / layer.RELEASES_DIR / "v1.34.3+rke2r1/kube-apiserver"
    assert "kubernetes-server=1.34.3" in api_server.read_text()
    assert "version=v1.34.3+rke2r1" in (root / "usr/local/bin/rke2").read_text()
    assert (root / layer.LIBRARY_DIR / "bin/tofu").read_text().startswith("opentofu=")
    assert "kubernetes" not in [module.name for module in compiled]


def test_the_runbook_s_version_is_compiled_into_a_layer_of_its_own(compiled, monkeypatch):
    layer.build_rke2_layer(releases.get_selected_version())
    monkeypatch.setenv(releases.VERSION_VARIABLE, "v1.36.3+rke2r1")
    root = layer.build_rke2_layer(releases.get_selected_version())
    api_server = root / layer.RELEASES_DIR / "v1.36.3+rke2r1/kube-apiserver"
    assert "gitVersion=v1.36.3+rke2r1" in api_server.read_text()
    assert "gitVersion=v1.36.3+rke2r1" in (root / layer.RKE2_BIN_DIR / "kubectl").read_text()
    assert "version=v1.36.3+rke2r1" in (root / "usr/local/bin/rke2").read_text()
    target_modules = releases.list_go_modules(topology.UPGRADE_VERSION)
    assert not any(module in compiled for module in target_modules), (
        "only the stage `upgrade` builds its target"
    )


def test_a_version_that_the_lab_cannot_run_is_refused(monkeypatch):
    monkeypatch.setenv(releases.VERSION_VARIABLE, "1.36")
    with pytest.raises(LabError, match=r"is '1\.36'; unset it, or set it to v1\.34\.3"):
        releases.get_selected_version()


@pytest.mark.parametrize(
    "version", [*releases.SELECTABLE_VERSIONS, topology.UPGRADE_VERSION, topology.POD_LAB_VERSION]
)
def test_only_prebuilt_programs_are_told_which_version_to_report(version, monkeypatch):
    monkeypatch.setattr(components, "VERSION", version)
    is_compiled = "kubernetes" in [module.name for module in releases.list_go_modules(version)]
    told = {
        pod.component
        for pod in components.build_server_pods(CONFIG)
        if f"--version={version}" in pod.argv
    }
    assert told == (set() if is_compiled else set(gobuild.STATIC_POD_PROGRAMS))


def test_changed_flags_change_the_cache_key():
    module = MODULES[0]
    other = dataclasses.replace(module, ldflags="-s")
    assert module.compute_cache_key() == dataclasses.replace(module).compute_cache_key()
    assert module.compute_cache_key() != other.compute_cache_key()
    assert module.get_output_dir() != other.get_output_dir()


def test_changed_source_changes_the_cache_key(tmp_path, monkeypatch):
    module = _BY_NAME[gobuild.PROXMOX_PROVIDER]
    copy = tmp_path / "machines" / "go" / module.name
    shutil.copytree(module.folder, copy)
    before = module.compute_cache_key()
    monkeypatch.setattr(gobuild.dirs, "PROJECT_ROOT", tmp_path)
    assert module.compute_cache_key() == before
    (copy / "main.go").write_text("package main\n")
    assert module.compute_cache_key() != before


def test_changed_packages_change_the_image_key(monkeypatch):
    before = image.compute_cache_key()
    monkeypatch.setattr(image, "PACKAGES", (*image.PACKAGES, "tcpdump"))
    assert image.compute_cache_key() != before


def test_a_changed_program_changes_the_layer_key(monkeypatch):
    before = layer.compute_cache_key(topology.PREBUILT_VERSION)
    changed = (dataclasses.replace(MODULES[0], ldflags="-s"), *MODULES[1:])
    monkeypatch.setattr(gobuild, "MODULES", changed)
    assert layer.compute_cache_key(topology.PREBUILT_VERSION) != before


def test_every_file_of_the_layer_exists():
    for name in layer.GUEST_FILES:
        assert (layer.GUEST_SOURCE_DIR / "files" / name).is_file()


@pytest.mark.parametrize("raced", [False, True], ids=["alone", "another one drops them, too"])
def test_recently_used_entries_of_other_checkouts_stay_cached(tmp_path, monkeypatch, raced):
    drop = shutil.rmtree

    def dropped(directory):
        drop(directory)
        if raced:
            raise FileNotFoundError(directory)

    monkeypatch.setattr(build.shutil, "rmtree", dropped)
    monkeypatch.setenv("RKE2_LAB_CACHE", str(tmp_path))
    monkeypatch.setenv("RKE2_LAB_STATE", str(tmp_path / "none"))
    monkeypatch.setattr(build, "require_root", lambda: None)
    monkeypatch.setattr(build, "_require_tools", lambda: None)
    layers = build.Layers(
        tmp_path / "image-mine", tmp_path / "layer-mine", tmp_path / "layer-units"
    )
    monkeypatch.setattr(image, "build_image", lambda: layers.image)
    monkeypatch.setattr(layer, "build_rke2_layer", lambda _: layers.rke2)
    monkeypatch.setattr(units, "build_units_layer", lambda: layers.units)
    others = [tmp_path / name for name in ("image-theirs", "layer-theirs", "go/theirs-1")]
    old = [tmp_path / name for name in ("image-old", "layer-old", "go/old-1")]
    built = [module.get_output_dir() for module in _ALL_MODULES]
    for directory in (layers.image, layers.rke2, *built, *others, *old):
        directory.mkdir(parents=True)
    week = 7 * 24 * 3600
    for directory in (layers.image, layers.rke2, *built, *old):
        os.utime(directory, (0, time.time() - week - 60))
    for directory in others:
        os.utime(directory, (0, time.time() - week + 60))
    assert build.build_layers() == layers
    assert [directory for directory in old if directory.exists()] == []
    assert all(directory.exists() for directory in (layers.image, layers.rke2, *built, *others))
    assert layers.image.stat().st_mtime > time.time() - 60, "used now"
