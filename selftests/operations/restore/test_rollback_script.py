"""Runs the steps of a rollback with real shells, in a directory that stands for a node.

Downloads, packages, systemd and kubectl are stubs. Markers stand for the steps of `node.sh`.
"""

import os
import shutil
import subprocess
from dataclasses import replace

import pytest

from rke2_acceptance.cluster.inventory.access import Rke2Paths
from rke2_acceptance.lab.components.nodes.layers import build_binary_content
from rke2_acceptance.lab.components.rolls.installer import build_release_files
from rke2_acceptance.operations.restore import scripts
from rke2_acceptance.operations.restore.attempt import Attempt
from rke2_acceptance.operations.restore.state import NodeSettings, NodeState
from selftests.operations.health.harness import load_example

OLD = "v1.35.8+rke2r1"
NEW = "v1.36.3+rke2r1"
TARBALL = "rke2.linux-amd64.tar.gz"
CORE = "rke2-images-core.linux-amd64.tar.zst"
REPOSITORY = "[rke2]\nbaseurl=https://mirror.example/rke2/stable/1.36/centos/9/x86_64\n"
PROGRAMS = {
    "systemctl": """
        case "$*" in
        *ActiveState*) cat unit-state ;;
        *DropInPaths*) ls "$PWD"/UNIT_DIR/*/* ;;
        *EnvironmentFiles*) echo "$PWD/unit.env (ignore_errors=yes)" ;;
        *Environment*) echo 'RKE2_TOKEN=secret HTTPS_PROXY=overridden "NO_PROXY=a, b"' ;;
        esac""",
    "curl": """
        echo "$*" >>curl.log
        echo "$https_proxy|$no_proxy|$RKE2_TOKEN" >curl.env
        echo "curl: proxy $https_proxy" >&2
        while [ "$1" != -o ]; do shift; done
        cp "release/${3##*/}" "$2"
        """,
    "kubectl": """
        shift 2
        echo "$*" >>kubectl.log
        case "$*" in
        *$(cat refused 2>/dev/null || echo nothing)*) exit 1 ;;
        *"get nodes"*" -l "*) printf '%s Ready,SchedulingDisabled\n' a c ;;
        *"get nodes"*) printf 'a Ready\nb Ready,SchedulingDisabled\nc Ready\n' ;;
        "drain "*stuck) exec sleep 600 ;;
        esac""",
    "uname": '[ "$1" = -m ] && echo x86_64 || echo node',
    **dict.fromkeys(("ss", "sync", "restorecon"), ""),
}
# A stub package contains its version.
RPM = r"""
    for FILE; do :; done
    case "$*" in
    -qa*) printf 'rke2-common\nrke2-server\n' ;;
    -qp*) echo "rke2-common $(cat "$FILE")" ;;
    "-q --qf"*) cat package-version ;;
    -K*) [ ! -e damaged ] ;;
    *--test*) [ ! -e conflict ] ;;
    "-U --oldpackage --replacepkgs "*)
        cp "$FILE" package-version && echo "echo rke2 version v$(tr '~' + <"$FILE")" >bin/rke2 ;;
    esac"""
PACKAGE_MANAGER = """
    echo "$*" >>packages.log
    for PACKAGE; do :; done
    VERSION=${PACKAGE#rke2-server?}
    cd data/rollback/downloading && grep -q "/${VERSION%.*}/" repositories/* &&
        echo "$VERSION" >packages/rke2.rpm || exit
    [ "${0##*/}" != zypper ] || exit 106"""


class Node:
    def __init__(self, root, shell):
        self.root = root
        self.here = root / "STATE_DIR/one"
        for name in ("bin", "data", "release", "REPOSITORY_DIRS"):
            (root / name).mkdir()
        (root / "bin/sh").symlink_to(shell)
        (root / "data/bin").symlink_to(root / "bin")
        for name, text in PROGRAMS.items():
            self.add_program(name, text)
        self.add_program("rke2", build_binary_content(NEW).decode())
        self.write("unit-state", "active")
        self.write("MOUNTS_FILE", "")
        self.publish(OLD)
        self.guard()

    def guard(self, attempt_id="one", version=OLD):
        cluster = load_example("single-server")
        node = cluster.first_control_plane
        machine = self.shell("-c", 'printf %s "$(cat /etc/machine-id) node"').stdout
        paths = Rke2Paths(prefix=str(self.root), data_dir=f"{self.root}/data")
        settings = NodeSettings(config_file=f"{self.root}/config.yaml")
        state = NodeState(node, machine, paths, settings)
        if attempt_id != "one":
            state = replace(state, record=replace(state.record, id="one"))
        attempt = Attempt(id=attempt_id, server=node.name, version=version)
        result = self.shell(stdin=scripts.build_guard_script(cluster, attempt, state, "guard"))
        assert result.returncode == 0, result.stderr
        self.script = scripts.get_script_path(attempt_id, node.name)

    def write(self, name, text):
        (self.root / name).write_text(text)

    def read(self, name):
        return (self.root / name).read_text().strip()

    def add_program(self, name, text):
        self.write(f"bin/{name}", f"#!/bin/sh\n{text}\n")
        (self.root / "bin" / name).chmod(0o755)

    def publish(self, version):
        for name, content in build_release_files(version).items():
            (self.root / "release" / name).write_bytes(content)

    def use_packages(self, manager="dnf", version="1.36.3~rke2r1"):
        self.add_program("rpm", RPM)
        # The host's own package managers must never run.
        for name in {manager, *filter(shutil.which, ("dnf", "zypper"))}:
            self.add_program(name, PACKAGE_MANAGER)
        self.write("package-version", version)
        self.write("REPOSITORY_DIRS/rancher-rke2-site.repo", REPOSITORY)

    def stop(self):
        """Stop the node, and take its network away."""
        self.write("unit-state", "inactive")
        (self.here / "stopped").touch()
        for name in ("curl", "dnf", "yum", "zypper"):
            self.add_program(name, "exit 6")

    def shell(self, *arguments, stdin=""):
        return subprocess.run(
            [self.root / "bin/sh", *arguments],
            input=stdin,
            env={"PATH": f"{self.root}/bin:{os.defpath}"},
            cwd=self.root,
            capture_output=True,
            text=True,
            check=False,
        )

    def run(self, step, stdin="", status=0):
        result = self.shell(self.script, *step.split(), stdin=stdin)
        assert result.returncode == status, result.stderr
        return result.stderr

    def get_refusal(self, step, stdin=""):
        return self.run(step, stdin, status=75)

    @property
    def version(self):
        return self.shell("bin/rke2").stdout.split()[2]


@pytest.fixture(params=["/bin/sh", pytest.param("/bin/bash", marks=pytest.mark.thorough)])
def node(tmp_path, monkeypatch, request):
    for name in scripts.SYSTEM_PATHS:
        monkeypatch.setitem(scripts.SYSTEM_PATHS, name, str(tmp_path / name))
    return Node(tmp_path, request.param)


@pytest.mark.thorough
def test_a_tarball_is_installed_and_taken_back_without_a_network(node):
    node.run("keep-present")
    node.run("stage-release download")
    node.run("stage-images download rke2-images-core rke2-images-traefik")
    assert "done already" in node.get_refusal("stage-release download")
    assert "done already" in node.get_refusal("stage-images download rke2-images-core")
    assert "not stopped" in node.get_refusal("place-images")
    assert not list(node.root.glob("data/agent/images/*"))
    assert node.version == NEW
    node.stop()
    node.run("place-images")
    assert node.read(f"data/agent/images/rollback-{OLD}-{CORE}") == f"core of {OLD}"
    assert "no images are waiting" in node.get_refusal("place-images")
    node.run("install")
    assert node.version == OLD
    assert "installed already" in node.get_refusal("install")
    node.run("reinstall")
    assert node.version == NEW
    node.run("undo joins")
    assert not list(node.root.rglob("*rollback*"))


def test_images_that_have_vanished_since_the_staging_are_staged_again(node):
    node.run("stage-images download rke2-images-core")
    shutil.rmtree(node.root / "data/rollback")
    node.stop()
    assert "is gone" in node.get_refusal("place-images")
    assert not (node.here / "staged-images").exists()


def test_downloads_get_the_units_proxy_without_showing_its_password(node):
    node.write("unit.env", "#HTTPS_PROXY=old\n HTTPS_PROXY = 'http://me:pa$s@proxy:3128' \r\n")
    (node.root / "release" / TARBALL).unlink()
    errors = node.get_refusal("stage-release download")
    assert f"v1.35.8%2Brke2r1/{TARBALL} cannot be downloaded" in errors
    assert node.read("curl.env") == "http://me:pa$s@proxy:3128|a, b|"
    assert "pa$s" not in errors + node.read("curl.log")


@pytest.mark.parametrize(
    ("damaged", "step", "reason"),
    [
        (f"release/{TARBALL}", "stage-release download", "does not match"),
        (f"release/{CORE}", "stage-images download rke2-images-core", "does not match"),
        ("release/sha256sum-amd64.txt", "stage-images download rke2-images-core", "no archive"),
        (None, "stage-release received", "has not been received"),
        (None, "receive ../rke2.tar", "no release has the file"),
        (None, "install", "not stopped"),
        (None, "reinstall", "installed already"),
        (None, "uncordon", "has not been abandoned"),
        ("STATE_DIR/one/reset", "keep-present", "the reset has begun"),
        ("STATE_DIR/one/reset", "reinstall", "the reset has begun"),
        ("STATE_DIR/one/cancelled", "drain 1 1 a", "was abandoned"),
        ("STATE_DIR/one/stopping", "drain 1 1 a", "being stopped"),
        ("STATE_DIR/current", "uncordon", "not the current one"),
    ],
)
def test_a_step_refuses_damaged_files_and_the_wrong_moment(node, damaged, step, reason):
    if damaged:
        node.write(damaged, "1")
    assert reason in node.get_refusal(step)
    assert not [*node.here.glob("staged-*"), *node.root.glob("data/agent/images/*")]


def test_a_plain_restore_stages_nothing(node):
    node.guard("two", version="")
    assert "not a rollback" in node.get_refusal("stage-release download")


def test_the_tarball_of_another_release_is_refused(node):
    node.publish("v1.35.7+rke2r1")
    assert f"no binary of RKE2 {OLD}" in node.get_refusal("stage-release download")
    assert not list(node.root.glob("bin/.rke2*"))


def test_only_an_installer_can_do_without_a_copy_of_the_present_binary(node):
    node.add_program("chmod", "exit 1")
    assert "no copy of the present binary" in node.get_refusal("keep-present")
    node.run("keep-present with-installer")


def test_staged_binaries_that_have_vanished_leave_a_way_out(node):
    (node.here / "staged-release").touch()
    node.stop()
    assert "is not staged" in node.get_refusal("install")
    assert not (node.here / "staged-release").exists()
    node.add_program("rke2", build_binary_content(OLD).decode())
    assert f"no copy of RKE2 {NEW}" in node.get_refusal("reinstall")
    assert (node.here / "needs-installer").exists()
    assert f"{NEW} is not installed" in node.get_refusal("reinstall with-installer", "true")
    node.write("unit-state", "active")
    assert "not stopped" in node.get_refusal("reinstall with-installer", "true")


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("manager", "packaged", "verb"),
    [
        ("dnf", "1.36.3~rke2r1", "downgrade"),
        ("yum", "1.35.8~rke2r1", "reinstall"),
        ("dnf", "1.34.9~rke2r1", "install"),
        ("zypper", "1.36.3~rke2r1", "download"),
    ],
)
def test_packages_are_installed_and_taken_back_without_a_network(node, manager, packaged, verb):
    node.use_packages(manager, packaged)
    node.run("keep-present")
    node.run("stage-release download")
    assert {verb, "download"} & set(node.read("packages.log").splitlines()[-1].split())
    node.stop()
    node.run("install")
    assert (node.version, node.read("package-version")) == (OLD, "1.35.8~rke2r1")
    node.run("reinstall")
    assert (node.version, node.read("package-version")) == (NEW, packaged)
    assert node.read("REPOSITORY_DIRS/rancher-rke2-site.repo") == REPOSITORY.strip()


@pytest.mark.parametrize("problem", ["damaged", "conflict", "version"])
def test_packages_that_cannot_be_installed_are_refused(node, problem):
    node.use_packages()
    node.write(problem, "")
    node.run("receive rke2-common.rpm", "1.0" if problem == "version" else "1.35.8~rke2r1")
    assert "cannot be installed" in node.get_refusal("stage-release received")


@pytest.mark.thorough
def test_without_a_repository_abandon_puts_back_the_binary_and_says_so(node):
    node.use_packages()
    node.stop()
    assert "only their binary" in node.run("keep-present")
    node.run("receive rke2-common.rpm", "1.35.8~rke2r1")
    node.run("stage-release received")
    node.run("install")
    assert "database still has 1.35.8" in node.run("reinstall")
    assert node.version == NEW


def test_an_installer_gets_no_prefix_with_packages_and_keeps_the_repositories(node):
    node.use_packages()
    node.stop()
    assert "images were not staged" in node.run("try-images download rke2-images-core")
    installer = """
        echo "$INSTALL_RKE2_VERSION|$INSTALL_RKE2_METHOD|$INSTALL_RKE2_TAR_PREFIX|$NO_PROXY" >given
        rm REPOSITORY_DIRS/*
        touch REPOSITORY_DIRS/rancher-rke2.repo
        exit 3"""
    assert "the installer exited 3" in node.get_refusal("install with-installer", installer)
    assert node.read("given") == f"{OLD}|rpm||a, b"
    assert [path.read_text() for path in node.root.glob("REPOSITORY_DIRS/*")] == [REPOSITORY]
    assert f"{OLD} is not installed" in node.get_refusal("install with-installer", "true")


def test_a_drain_that_hangs_ends_and_spares_an_earlier_cordon(node):
    assert "some pods were not evicted" in node.run("drain 0.1 2 a stuck")
    assert (node.here / "drained").exists()
    assert "label node a " in node.read("kubectl.log")
    assert "label node b " not in node.read("kubectl.log")


@pytest.mark.parametrize(
    ("refused", "drain", "uncordon"),
    [
        ("get nodes", "lists no nodes", "lists no nodes"),
        ("cordon a", "a cannot be cordoned", "cannot be uncordoned: a."),
    ],
)
def test_a_refusal_of_the_api_leaves_the_step_undone(node, refused, drain, uncordon):
    node.write("refused", refused)
    assert drain in node.get_refusal("drain 1 1 a")
    (node.here / "cancelled").touch()
    assert uncordon in node.get_refusal("uncordon")
    assert not [*node.here.glob("drained"), *node.here.glob("uncordoned")]
