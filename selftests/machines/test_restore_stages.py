"""Tests of how the restore stages read the suite's output, and of their stand-ins for killall."""

import subprocess
import threading
from contextlib import nullcontext
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from machines import dirs
from machines.pods.restore import dns_replicas, new_servers, overwrite, power_cut, workload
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


def create_scripted_operator(directory, *outputs, statuses=()):
    """Return an operator whose commands print these outputs, and the list of those commands.

    The first commands exit with `statuses`, and the others with 0.
    """
    lines = []
    remaining = iter(statuses)

    def run(*argv, **_):
        lines.append(argv[-1])
        return subprocess.CompletedProcess(argv, next(remaining, 0), outputs[len(lines) - 1], "")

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


def test_one_failed_probe_fails_the_block(monkeypatch):
    monkeypatch.setattr(workload, "_PROBE_INTERVAL_SECONDS", 0)
    results = iter([[], ["timed out"]])
    recovered = threading.Event()

    def probe():
        problems = next(results, None)
        if problems is None:
            recovered.set()
        return problems or []

    with (
        pytest.raises(UnexpectedResultError, match="timed out"),
        workload.probe_continuously("requests", probe),
    ):
        recovered.wait()


def build_replica(ended, started, ready):
    """Return a pod whose container was replaced at these times, in minutes from now."""

    def format_time(minutes):
        return (datetime.now(UTC) + timedelta(minutes=minutes)).isoformat()

    container = {
        "state": {"running": {"startedAt": format_time(started)}},
        "lastState": {"terminated": {"finishedAt": format_time(ended)}} if ended else {},
    }
    condition = {"type": "Ready", "status": "True", "lastTransitionTime": format_time(ready)}
    return {"status": {"containerStatuses": [container], "conditions": [condition]}}


@pytest.mark.parametrize(
    ("first", "second", "passes"),
    [
        pytest.param((10, 11, 14), (15, 16, 19), True, id="in turn"),
        pytest.param((10, 11, 14), (12, 13, 16), False, id="before the first was Ready"),
        pytest.param((-9, -8, -5), (15, 16, 19), False, id="only one was restarted"),
        pytest.param((None, 11, 14), (None, 16, 19), False, id="the pods were replaced"),
    ],
)
def test_the_replicas_of_coredns_must_restart_in_turn(first, second, passes, monkeypatch):
    pods = [build_replica(*second), build_replica(*first)]
    monkeypatch.setattr(power_cut, "list_survivor_objects", lambda *_: pods)
    expectation = nullcontext() if passes else pytest.raises(UnexpectedResultError, match="order")
    with expectation, dns_replicas.require_restart_in_turn():
        pass


@pytest.mark.parametrize(
    ("second", "present", "absent", "expected"),
    [
        ({"1": "ConfigMap/one"}, {"1"}, {"2"}, []),
        ({}, set(), set(), ["b lacks ConfigMap/one"]),
        ({"1": "ConfigMap/one"}, {"2"}, set(), ["a lacks 2", "b lacks 2"]),
        ({"1": "ConfigMap/one", "2": "Secret/two"}, set(), {"2"}, ["b still serves Secret/two"]),
    ],
)
def test_the_api_servers_must_serve_the_same_objects(second, present, absent, expected):
    served = {"a": {"1": "ConfigMap/one"}, "b": second}
    assert power_cut.check_same_objects(served, present, absent) == expected


def test_the_operator_runs_the_printed_corrections_before_it_ends_the_restore(tmp_path):
    stop = "  next      remove its machine_id:\n            sed -i.bak '/a/d' draft.yaml\n"
    outputs = (stop, "", "see `restore next`", END, "The cluster is restored. server-token")
    operator, lines = create_scripted_operator(tmp_path, *outputs, statuses=(1, 0, 1))
    new_servers._end_restore(operator, ["a"])
    assert lines[1] == "sed -i.bak '/a/d' draft.yaml"
    assert len(lines) == len(outputs)


def test_advice_to_power_off_a_new_member_fails_the_stage(tmp_path):
    operator, _ = create_scripted_operator(tmp_path, "  fix  power it\n    off", statuses=(1,))
    with pytest.raises(UnexpectedResultError, match="would stop a new member"):
        new_servers._end_restore(operator, ["a"])


def test_an_exit_from_an_overwrite_must_be_a_whole_command():
    output = (
        "  options  1. to restore again:\n    rke2-acceptance restore before --authorize=NAME\n"
    )
    assert overwrite._find_exit(output, "before").endswith("before --authorize=Lab")
    with pytest.raises(UnexpectedResultError, match="one command for `abandon`"):
        overwrite._find_exit(output, "abandon")
