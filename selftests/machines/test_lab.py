"""Tests of directories, names, control groups and the command line that start nothing."""

import errno
import os
import stat
import subprocess
from pathlib import Path

import pytest

from machines import __main__ as cli
from machines import acceptance, build, cgroups, dirs, lab, mounts, topology
from machines.commands import run_command
from machines.container import Container
from machines.errors import LabError
from machines.pki import CertificatePair


def _mode(path):
    return stat.S_IMODE(path.stat().st_mode)


@pytest.fixture
def hierarchy(tmp_path, monkeypatch):
    """Return a fake cgroup mount with both hierarchies of a hybrid host."""
    mount = tmp_path / "cgroup"
    for name in ("systemd", "unified"):
        (mount / name).mkdir(parents=True)
    monkeypatch.setattr(cgroups, "_CGROUP_MOUNT", mount)
    return mount


@pytest.mark.parametrize("name", ["rke-cp01", "cp01", "ops01", "wetopi-ops01", "platform03"])
def test_a_machine_is_found_by_an_unambiguous_suffix(name):
    assert topology.get_machine(name).name.endswith(name)


@pytest.mark.parametrize("name", ["", "01", "cp05", "rke-cp"])
def test_an_unknown_name_lists_the_machines(name):
    with pytest.raises(LabError, match="rke-platform03"):
        topology.get_machine(name)


def test_phase_b_applies_the_first_control_plane_alone():
    assert topology.list_applied_servers(topology.Phase.ZERO) == ()
    assert topology.list_applied_servers(topology.Phase.B) == topology.CONTROL_PLANES[:1]
    assert topology.list_applied_servers(topology.Phase.C) == topology.CONTROL_PLANES


def test_private_files_are_private_from_the_start(state):
    directory = dirs.make_private_dir(state)
    path = directory / "secret"
    path.write_text("old")
    path.chmod(0o644)
    dirs.write_private_file(path, "new")
    assert (_mode(directory), _mode(path), path.read_text()) == (0o700, 0o600, "new")


def test_the_state_is_read_back_as_written(state):
    dirs.make_private_dir(state)
    lab_state = lab.LabState(topology.Phase.C, "upper:lower", CertificatePair("certificate", "key"))
    lab_state.save()
    assert lab.LabState.load() == lab_state
    assert _mode(state / "lab.json") == 0o600


def test_machines_without_rke2_have_no_authority(state):
    dirs.make_private_dir(state)
    lab.LabState(topology.Phase.ZERO, "layers").save()
    assert lab.LabState.load() == lab.LabState(topology.Phase.ZERO, "layers")
    with pytest.raises(LabError, match="not applied"):
        _ = lab.LabState.load().client_authority


@pytest.mark.parametrize("content", ["", "{}", "[]", '{"phase": "z"}'])
def test_a_corrupt_state_file_suggests_down(state, content):
    dirs.make_private_dir(state)
    (state / "lab.json").write_text(content)
    with pytest.raises(LabError, match="machines down"):
        lab.LabState.load()


def test_a_hybrid_host_has_two_trees_and_an_empty_one_none(hierarchy):
    assert cgroups.list_hierarchies() == (hierarchy / "systemd", hierarchy / "unified")
    for tree in hierarchy.iterdir():
        tree.rmdir()
    with pytest.raises(LabError, match="no control group"):
        cgroups.list_hierarchies()


def test_a_unified_host_has_one_tree(hierarchy):
    (hierarchy / "cgroup.controllers").touch()
    assert cgroups.list_hierarchies() == (hierarchy,)


def test_a_lab_that_runs_on_this_host_is_not_seen():
    assert not any(tree.is_relative_to("/sys") for tree in cgroups.list_hierarchies())
    assert cgroups.list_units() == []
    assert not any(Container(machine).is_running for machine in topology.MACHINES)


@pytest.mark.usefixtures("hierarchy")
def test_processes_of_a_machine_are_all_below_its_groups():
    first, second = cgroups.create_cgroups("rke-cp01")
    cgroups.create_cgroups("rke-cp02")
    payload = first / "payload/init.scope"
    payload.mkdir(parents=True)
    (first / "cgroup.procs").write_text("11\n")
    (payload / "cgroup.procs").write_text("12\n13\n")
    (second / "cgroup.procs").write_text("11\n")
    assert cgroups.list_pids("rke-cp01") == {11, 12, 13}
    assert cgroups.list_pids("rke-cp01/payload/init.scope") == {12, 13}
    assert cgroups.list_pids() == {11, 12, 13}
    assert cgroups.list_units() == ["rke-cp01", "rke-cp02"]


def test_a_cgroup_removed_during_the_scan_is_skipped(hierarchy, monkeypatch):
    first, _ = cgroups.create_cgroups("rke-cp01")
    (first / "cgroup.procs").write_text("11\n")
    (first / "payload/going.service").mkdir(parents=True)
    scandir = os.scandir

    def gone(directory):
        if str(directory).endswith("going.service"):
            raise FileNotFoundError(directory)
        return scandir(directory)

    monkeypatch.setattr(os, "scandir", gone)
    assert hierarchy in first.parents
    assert cgroups.list_pids() == {11}


@pytest.mark.parametrize("number", [errno.ENOENT, errno.ENODEV, errno.EACCES])
@pytest.mark.usefixtures("hierarchy")
def test_a_cgroup_removed_during_the_read_is_empty(number, monkeypatch):
    cgroups.create_cgroups("rke-cp01")

    def gone(_):
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(Path, "read_text", gone)
    if number == errno.EACCES:
        with pytest.raises(PermissionError):
            cgroups.list_pids()
    else:
        assert cgroups.list_pids() == set()


def test_ending_an_empty_lab_removes_its_groups(hierarchy):
    for group in cgroups.create_cgroups("rke-cp01"):
        (group / "payload/init.scope").mkdir(parents=True)
    assert cgroups.kill_processes() == 0
    assert [list(tree.iterdir()) for tree in hierarchy.iterdir()] == [[], []]
    assert cgroups.kill_processes() == 0


def test_a_program_with_priority_outweighs_the_servers_and_ends_with_the_lab(
    hierarchy, tmp_path, monkeypatch
):
    (hierarchy / "cpu,cpuacct").mkdir()
    own_groups = tmp_path / "own"
    own_groups.write_text("2:memory:/\n1:cpu,cpuacct:/\n0::/\n")
    monkeypatch.setattr(cgroups, "_OWN_CGROUPS_FILE", own_groups)

    command = [*cgroups.build_priority_prefix("controller"), "sh", "-c", "echo $$"]
    pid = int(subprocess.check_output(command))

    group = hierarchy / "cpu,cpuacct/rke2-acceptance/controller"
    assert int((group / "cgroup.procs").read_text()) == pid
    assert int((group / "cpu.shares").read_text()) > 1024 * len(topology.CONTROL_PLANES)
    assert cgroups.list_pids() == {pid}


def test_mount_points_with_spaces_are_found(tmp_path, monkeypatch):
    unmounted = []

    def note(argv):
        unmounted.append(argv[1])

    monkeypatch.setattr(mounts, "run_command", note)
    monkeypatch.setattr(mounts, "MOUNTINFO", tmp_path / "mountinfo")
    (tmp_path / "mountinfo").write_text(
        "1 0 0:1 / / rw - ext4 /dev/vda rw\n"
        "2 1 0:2 / /lab\\040state rw - tmpfs x rw\n"
        "3 2 0:3 / /lab\\040state/tiny rw - tmpfs x rw\n"
        "4 1 0:4 / /lab\\040statement rw - tmpfs x rw\n"
    )
    mounts.unmount_below(Path("/lab state"))
    assert unmounted == ["/lab state/tiny", "/lab state"]


def test_a_failed_command_reports_the_end_of_its_output():
    with pytest.raises(LabError, match=r"status 3:\n\s+the reason"):
        run_command(["sh", "-c", "echo the reason >&2; exit 3"])
    with pytest.raises(LabError, match="not installed"):
        run_command(["no-such-program-anywhere"])
    with pytest.raises(LabError, match="timed out"):
        run_command(["sleep", "5"], timeout=0.05)


def test_the_lab_wants_linux_and_root(monkeypatch):
    monkeypatch.setattr(build.os, "geteuid", lambda: 1000)
    with pytest.raises(LabError, match="root"):
        build.require_root()
    monkeypatch.setattr(build.platform, "system", lambda: "Darwin")
    with pytest.raises(LabError, match="Linux"):
        build.require_root()


@pytest.mark.parametrize(
    ("arguments", "pattern"),
    [
        (["exec", "nobody", "true"], "no machine is called"),
        (["status"], "not up|root"),
        (["run", "true"], "not up|root"),
        (["break", "nonsense"], "no fault is called|root"),
    ],
)
@pytest.mark.usefixtures("hierarchy")
def test_a_usage_error_prints_a_message_and_exits_with_1(arguments, pattern, capsys):
    assert cli.main(arguments) == 1
    with pytest.raises(AssertionError, match=pattern):
        raise AssertionError(capsys.readouterr().err)


def test_the_faults_are_listed_without_a_lab(capsys):
    assert cli.main(["faults"]) == 0
    assert "keepalived-killed" in capsys.readouterr().out


def test_a_step_is_counted_and_printed(capsys):
    counter = acceptance.StepCounter()
    with counter.step("good"):
        pass
    with counter.step("bad"):
        raise acceptance.UnexpectedResultError("C.1 is PASS")
    assert (counter.passed, counter.failed) == (1, 1)
    printed = capsys.readouterr().out
    assert "passed  good" in printed
    assert "FAILED  bad" in printed
    assert "C.1 is PASS" in printed
