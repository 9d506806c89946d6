"""The script that refreshes the table of releases takes every row from a tag, and loses none."""

import os
import runpy
import subprocess
import sys

import pytest

from rke2_acceptance.procedures.rolls.releases import RELEASES_FILE, load_releases
from selftests.project.tree import ROOT

PUBLIC = "secrets: dockerhub/credentials\nrun: make publish-binary"
PRIME = "run: make publish-binary"


def git(clone, *arguments):
    identity = ("-c", "user.name=Test", "-c", "user.email=test@example.org")
    environment = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}
    command = ["git", "-C", clone, *identity, *arguments]
    subprocess.run(command, env=environment, check=True, capture_output=True)


def add_tag(clone, tag, etcd, workflow=PUBLIC, variable="ETCD_VERSION"):
    setting = f"{variable}=${{{variable}:-v{etcd}-k3s1}}\n" if etcd else ""
    (clone / "scripts/version.sh").write_text(setting)
    (clone / ".github/workflows/release.yml").write_text(workflow)
    git(clone, "add", ".")
    git(clone, "commit", "--allow-empty", "--message", tag)
    git(clone, "tag", tag)


@pytest.fixture
def clone(tmp_path):
    path = tmp_path / "rke2"
    (path / "scripts").mkdir(parents=True)
    (path / ".github/workflows").mkdir(parents=True)
    git(path, "init")
    return path


@pytest.fixture
def table(tmp_path):
    path = tmp_path / "releases.yaml"
    path.write_text(RELEASES_FILE.read_text())
    return path


@pytest.fixture
def refresh(monkeypatch, clone, table):
    monkeypatch.setattr(sys, "argv", ["refresh_releases.py", str(clone), str(table)])
    return runpy.run_path(str(ROOT / ".ci/refresh_releases.py"))["main"]


@pytest.mark.thorough
def test_new_tags_become_rows_and_the_rest_of_the_file_stays(clone, table, refresh):
    add_tag(clone, "v1.29.0+rke2r1", "3.5.9")
    add_tag(clone, "v1.90.0+rke2r1", "3.8.0", workflow=PRIME)
    add_tag(clone, "v1.90.2+rke2r1", "3.8.0")
    add_tag(clone, "v1.90.10+rke2r1", "3.9.1")
    add_tag(clone, "v1.90.10+rke2r2", "3.9.1", workflow=PRIME)
    add_tag(clone, "v1.91.0-rc1+rke2r1", "3.9.2")

    refresh()

    lines = table.read_text().splitlines()
    assert [line for line in lines if "v1.90" not in line] == RELEASES_FILE.read_text().splitlines()
    load_releases.cache_clear()
    rows = load_releases(table).releases[-3:]
    assert [(str(row.first), str(row.last), str(row.etcd), row.prime_only) for row in rows] == [
        ("v1.90.0+rke2r1", "v1.90.2+rke2r1", "3.8.0", False),
        ("v1.90.10+rke2r1", "v1.90.10+rke2r1", "3.9.1", False),
        ("v1.90.10+rke2r2", "v1.90.10+rke2r2", "3.9.1", True),
    ]


@pytest.mark.parametrize("variable", ["ETCD_VERSION", "ETCD_IMAGE_TAG"])
def test_a_tag_corrects_its_row(clone, table, refresh, variable):
    add_tag(clone, "v1.30.10+rke2r1", "3.5.17", variable=variable)

    refresh()

    assert "{first: v1.30.10+rke2r1, last: v1.30.10+rke2r1, etcd: 3.5.17," in table.read_text()
    assert table.read_text().count("first: v1.30.10+") == 1


@pytest.mark.parametrize(
    ("tag", "error"), [("v1.90.0+rke2r1", "names no version"), ("v2.0", "git fetch --tags")]
)
def test_a_clone_that_cannot_be_understood_changes_nothing(clone, table, refresh, tag, error):
    add_tag(clone, tag, etcd=None)

    with pytest.raises(SystemExit, match=error):
        refresh()

    assert table.read_text() == RELEASES_FILE.read_text()
