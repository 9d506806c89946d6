"""Runs the precondition for killall with real shells, a mount table in a file and a fake script."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from rke2_acceptance.components.control_plane import outage
from rke2_acceptance.components.nodes.killall import build_killall_script

DEFAULT = "/var/lib/rancher/rke2"
NEW = "do_unmount_and_remove() {\n:\n}\ndo_unmount_and_remove '/run/k3s'\n"
OLD = NEW + 'do_unmount_and_remove "${RKE2_DATA_DIR}"\n'
OLDER = f"do_unmount '{DEFAULT}'\n"


class Host:
    def __init__(self, root):
        self.root = root
        self.data = root / "data"
        self.wal = self.data / "server/db/etcd/member/wal/0.wal"
        self.wal.parent.mkdir(parents=True)
        self.wal.touch()
        (root / "bin").mkdir()
        self.add_program("systemctl", "")
        self.mount()

    def add_program(self, name, text):
        (self.root / "bin" / name).write_text(f"#!/bin/sh\n{text}\n")
        (self.root / "bin" / name).chmod(0o755)

    def mount(self, *targets):
        lines = [f"/dev/sda {target} ext4 rw 0 0\n" for target in ("/", *targets)]
        (self.root / "table").write_text("".join(lines))

    def run(self, commands, killall, *, shell="/bin/sh", **variables):
        if killall is not None:
            self.add_program("rke2-killall.sh", killall)
        defaults = {"PREFIX": str(self.root), "DATA_DIR": str(self.data), "MOUNTS_FILE": "table"}
        (self.root / "step").write_bytes(build_killall_script(commands, **defaults | variables))
        result = subprocess.run(
            [shell, "step", self.data, self.root / "bin/rke2-killall.sh"],
            cwd=self.root,
            env={"PATH": f"{self.root}/bin:{os.defpath}"},
            capture_output=True,
            text=True,
            check=False,
        )
        return result.returncode, result.stdout


@pytest.fixture
def host(tmp_path):
    return Host(tmp_path)


@pytest.mark.parametrize(
    ("script", "data_dir", "endangered", "spared"),
    [
        (NEW, DEFAULT, [], [DEFAULT, f"{DEFAULT}/server/db"]),
        (OLD, DEFAULT, [DEFAULT, f"{DEFAULT}-copies", f"{DEFAULT}/server/db"], ["/var", "/nas"]),
        (OLD, DEFAULT, [], ["/run/k3s/x", f"{DEFAULT}/agent/containerd/tmpmounts/1"]),
        (OLD, "/srv/rke2", ["/srv/rke2/server"], ["/srv", DEFAULT]),
        (OLDER, "/srv/rke2", [DEFAULT], ["/srv/rke2/server"]),
        (None, DEFAULT, ["/nas", r"/nas/etcd\040copies", "/var"], ["/boot", "/na", "/var/log"]),
        ("exec /opt/other", DEFAULT, [DEFAULT], []),
        (f"{NEW}umount -a", DEFAULT, [DEFAULT], []),
        (f"{NEW}rm -fr $OTHER", DEFAULT, [DEFAULT], []),
        (f"{NEW}do_unmount_and_remove $OTHER", DEFAULT, [DEFAULT], []),
        (f"RKE2_DATA_DIR=/nas\n{OLD}", DEFAULT, ["/nas"], []),
        (f"{NEW}  # {OLDER}", DEFAULT, [], [DEFAULT]),
    ],
)
def test_the_text_of_the_script_decides(host, script, data_dir, endangered, spared):
    host.mount(*endangered, *spared)
    status, output = host.run(
        "list_endangered_mounts", script, DATA_DIR=data_dir, SNAPSHOT_DIR="/nas/etcd copies/"
    )
    assert (status, output.splitlines()) == (0, endangered)


def test_a_link_leads_to_the_mount_of_the_database(host):
    disk = (host.data / "server/db").rename(host.root / "disk")
    (host.data / "server/db").symlink_to(disk)
    host.mount(disk)
    assert host.run("list_endangered_mounts", OLD) == (0, "")
    assert host.run("list_endangered_mounts", f"do_unmount '{host.root}'") == (0, f"{disk}\n")


def test_a_link_is_followed_by_a_readlink_that_stops_at_a_missing_directory(host):
    # This is how the Rust coreutils behave.
    readlink = shutil.which("readlink")
    host.add_program("readlink", f'shift; for path; do {readlink} -f "$path" || exit 1; done')
    shutil.rmtree(host.data / "server/db/etcd")
    disk = host.root / "disk"
    disk.mkdir()
    (host.data / "server/db/snapshots").symlink_to(disk)
    host.mount(disk)
    assert host.run("list_endangered_mounts", f"do_unmount '{host.root}'") == (0, f"{disk}\n")


@pytest.mark.parametrize("shell", ["/bin/sh", "/bin/bash"])
def test_the_script_runs_with_the_data_directory_and_only_if_it_is_safe(host, shell):
    host.mount(host.data)
    status, reason = host.run("run_killall log", OLD, shell=shell)
    assert reason == f"rke2-killall.sh could unmount and delete RKE2's data in {host.data}\n"
    assert status == 1
    assert not (host.root / "log").exists()
    assert host.run("run_killall log", f"{NEW}echo $RKE2_DATA_DIR", shell=shell) == (0, "")
    assert (host.root / "log").read_text() == f"{host.data}\n"


@pytest.mark.parametrize(("program", "status"), [("cut", 1), ("readlink", 124)])
def test_the_script_does_not_run_if_the_mounts_are_unknown(host, program, status):
    host.add_program(program, f"exit {status}")
    assert host.run("list_endangered_mounts", NEW) == (1, "")
    assert "cannot be read" in host.run("run_killall log", NEW)[1]
    assert not (host.root / "log").exists()


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        (None, "is not an executable file"),
        (f"{NEW}exit 3", "exited with status 3"),
        (f"{NEW}exit 124", "timed out after 120 s (see log)"),
        (f"{NEW}: >table", "/data, which must be mounted"),
        (f"{NEW}mv data/server/db gone", "removed the database"),
    ],
)
def test_a_run_that_went_wrong_is_explained(host, script, expected):
    host.mount(host.data)
    status, reason = host.run("run_killall log", script)
    assert status == 1
    assert expected in reason


@pytest.mark.thorough
def test_a_hung_mount_is_named(host):
    host.mount("/pods/b", "/pods/a")
    script = "echo + umount -- /pods/c /pods/b /pods/a >&2; sleep 600"
    status, reason = host.run("run_killall log", script, KILLALL_SECONDS="2")
    assert status == 1
    assert "timed out after 2 s while unmounting /pods/b " in reason


@pytest.mark.parametrize(("script", "is_blocked"), [("mv data gone", True), ("exit 1", False)])
def test_the_undo_of_a_drill_cannot_start_a_server_that_lost_its_database(host, script, is_blocked):
    step = Path(outage.__file__).with_name("killall_step.sh").read_text()
    assert host.run(step, script, DROP_IN_DIR="unit.d")[0] == 1
    drop_ins = [path.read_text() for path in host.root.glob("unit.d/*.conf")]
    assert drop_ins == [f"[Unit]\nAssertPathExistsGlob={host.wal.parent}/*\n"] * is_blocked
    assert ("blocks a start" in (host.root / "step.error").read_text()) is is_blocked
