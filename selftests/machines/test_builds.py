"""Tests that builds are pinned, and are repeated when their inputs change."""

import dataclasses
import os
import re
import shutil
import time

import pytest

from machines import build, gobuild, image, layer, topology, units
from machines.gobuild import MODULES

_BY_NAME = {module.name: module for module in MODULES}


def _go_mod(name):
    return (_BY_NAME[name].folder / "go.mod").read_text()


def test_the_modules_pin_what_rke2_ships():
    assert "k8s.io/kubernetes v1.36.3" in _go_mod("kubernetes")
    assert f"go.etcd.io/etcd/server/v3 v{topology.ETCD_VERSION}" in _go_mod("etcd")
    assert "sigs.k8s.io/kwok v0.7.0" in _go_mod("kwok")


def test_opentofu_is_built_as_its_release_is():
    go_mod = _go_mod("tofu")
    assert "github.com/opentofu/opentofu v1.10.6" in go_mod
    # Without OpenTofu's own fork, the build fails with "undefined: dynblock.WalkFunctions".
    assert "replace github.com/hashicorp/hcl/v2 v2.20.1 => github.com/opentofu/hcl/v2" in go_mod
    assert "version.dev=no" in _BY_NAME["tofu"].ldflags


def test_every_staging_module_is_replaced_by_its_release():
    replaced = re.findall(r"^\t(k8s\.io/\S+) => (\S+) (\S+)$", _go_mod("kubernetes"), re.MULTILINE)
    assert len(replaced) == 33
    assert all(old == new and version == "v0.36.3" for old, new, version in replaced)


@pytest.mark.parametrize("module", MODULES, ids=lambda module: module.name)
def test_every_program_is_a_tool_of_its_module_or_its_own(module):
    go_mod = _go_mod(module.name)
    assert all(
        re.search(rf"^\s*(tool |module )?{package}$", go_mod, re.MULTILINE)
        for package in module.programs.values()
    )
    assert (module.folder / "go.sum").exists()


def test_the_version_is_rke2_s():
    assert "gitVersion=v1.36.3+rke2r1" in _BY_NAME["kubernetes"].ldflags


def test_the_upgrade_s_programs_are_not_part_of_the_ordinary_build():
    for define in (gobuild.define_kubernetes_module, gobuild.define_rke2_module):
        assert define(topology.RKE2_VERSION) in MODULES
        newer = define(topology.UPGRADE_VERSION)
        assert newer.get_output_dir() not in [module.get_output_dir() for module in MODULES]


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
    before = layer.compute_cache_key()
    changed = (dataclasses.replace(MODULES[0], ldflags="-s"), *MODULES[1:])
    monkeypatch.setattr(gobuild, "MODULES", changed)
    assert layer.compute_cache_key() != before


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
    monkeypatch.setattr(layer, "build_rke2_layer", lambda: layers.rke2)
    monkeypatch.setattr(units, "build_units_layer", lambda: layers.units)
    others = [tmp_path / name for name in ("image-theirs", "layer-theirs", "go/theirs-1")]
    old = [tmp_path / name for name in ("image-old", "layer-old", "go/old-1")]
    built = [module.get_output_dir() for module in MODULES]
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
