"""Tests of how the restore stages read the suite's output, and of their stand-ins for killall."""

import subprocess
from types import SimpleNamespace

import pytest

from machines import dirs
from machines.pods.restore.database_mount import convert_to_old_killall
from machines.pods.restore.operator import Operator
from machines.suite import UnexpectedResultError

ACTION = """\
RESTORE NEXT: Step 6 of about 13: Reset etcd to the snapshot on rke-cp02.
  run     on this workstation:
          bash reset.sh
  next    rke2-acceptance restore next --inventory=draft.yaml
"""
END = "RESTORE NEXT: No action is left.\n"


def create_scripted_operator(directory, *outputs):
    """Return an operator whose commands print these outputs, and the list of those commands."""
    lines = []

    def run(*argv, **_):
        lines.append(argv[-1])
        return subprocess.CompletedProcess(argv, 0, outputs[len(lines) - 1], "")

    return Operator(SimpleNamespace(home=directory, run=run), directory / "transcript"), lines


def test_the_operator_runs_the_printed_line_and_uses_the_printed_options(tmp_path):
    operator, lines = create_scripted_operator(tmp_path, ACTION, "", END)
    operator.follow()
    assert lines[1:] == ["bash reset.sh", "rke2-acceptance restore next --inventory=draft.yaml"]
    assert operator.actions == ["Reset etcd to the snapshot on rke-cp02."]


def test_an_action_with_two_lines_fails(tmp_path):
    operator, _ = create_scripted_operator(tmp_path, f"{ACTION}          bash second.sh\n")
    with pytest.raises(UnexpectedResultError, match="2 lines"):
        operator.follow()


def test_an_awaited_action_must_be_printed(tmp_path):
    operator, _ = create_scripted_operator(tmp_path, END)
    with pytest.raises(UnexpectedResultError, match="No action is left"):
        operator.follow(until="Reset etcd")


@pytest.mark.parametrize("is_old", [False, True])
def test_the_suite_recognizes_which_killall_unmounts_the_data_directory(is_old, tmp_path):
    script = (dirs.PROJECT_ROOT / "machines/pods/files/rke2-killall.sh").read_text()
    path = tmp_path / "bin/rke2-killall.sh"
    path.parent.mkdir()
    path.write_text(convert_to_old_killall(script) if is_old else script)
    functions = (dirs.PROJECT_ROOT / "rke2_acceptance/components/nodes/killall.sh").read_text()
    reader = f"PREFIX=$1\nDATA_DIR=/data\n{functions}\nlist_killall_prefixes"
    prefixes = subprocess.check_output(["sh", "-c", reader, "sh", tmp_path], text=True).split()
    assert "/run/k3s" in prefixes
    assert ("/data" in prefixes) == is_old
