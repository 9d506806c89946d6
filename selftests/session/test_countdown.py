"""Tests of the plan and the countdown that precede the first change to a real cluster."""

import json
from contextlib import contextmanager

import pytest
import yaml

from rke2_acceptance.lab.child_process import LabProcess
from rke2_acceptance.procedures.gates import Phase
from selftests.gate_ids import PHASE_B
from selftests.passed import pass_all_before, pass_also
from selftests.scenarios.replay import SCENARIOS
from selftests.session.suite import log_lines, suite, verdicts
from selftests.session.terminal import TerminalRun

READ_ONLY_GATES = ",".join([*PHASE_B, "C.1", "C.2", "C.3", "C.4"])
CTRL_C = b"\x03"


@contextmanager
def lab_as_real_cluster(reports, countdown, phase="c", *more):
    """Start a lab whose inventory describes it as a real cluster, and yield its options."""
    child = LabProcess.start([f"--reports={reports}", *more])
    try:
        child.apply_phase(phase)
        document = yaml.safe_load(child.inventory.read_text("utf-8"))
        document["rehearsal"] = False
        document["limits"]["authorization_countdown"] = countdown
        child.inventory.write_text(yaml.safe_dump(document), "utf-8")
        yield [f"--inventory={child.inventory}", f"--reports={reports}"]
    finally:
        child.stop()


def changes(reports):
    """Return the commands sent to the lab that take the lock or start a unit."""
    (log,) = (reports / ".lab" / "runs").glob("*/commands.jsonl")
    sent = (json.loads(line)["command"] for line in log.read_text("utf-8").splitlines())
    return [
        command
        for command in sent
        if "systemd-run" in command or "mkdir ~/.rke2-acceptance" in command
    ]


@pytest.mark.thorough
def test_ctrl_c_in_the_countdown_changes_nothing(tmp_path):
    pass_all_before(tmp_path, Phase.B)
    with lab_as_real_cluster(tmp_path, 60.0) as target:
        run = TerminalRun.start(f"--gate={READ_ONLY_GATES},C.5,C.6,C.7", *target, "--authorize=Ada")
        run.wait_for("first change in ")
        run.type(CTRL_C)
        result = run.end()
    assert result.status == 2, result.text
    assert changes(tmp_path) == []
    assert verdicts(tmp_path)["C.5"] == "UNKNOWN"
    assert not verdicts(tmp_path).keys() & {"C.6", "C.7"}
    assert "interrupted before the first change (SIGINT): nothing was changed" in result.text
    announcement = result.text.partition("first change in ")[0]
    for text in (
        "lab is a real cluster. Ada authorizes C.5, C.6 until ",
        "on <vip-owner>: arm the undo, stop keepalived, start keepalived",
        "on <target>: arm the undo, stop rke2-server, end its containers",
        "expected  at most one API outage of up to 10 s",
        "undo      by this run; if it dies, by a timer on <target> within 200 s",
        "Point of no return: none.",
    ):
        assert text in announcement


@pytest.mark.thorough
def test_the_drill_follows_the_countdown(tmp_path):
    pass_all_before(tmp_path, Phase.B)
    with lab_as_real_cluster(tmp_path, 0.5) as target:
        result = TerminalRun.start(
            f"--gate={READ_ONLY_GATES},C.5", *target, "--authorize=Ada"
        ).end()
    assert result.status == 0, result.text
    assert result.text.count("is a real cluster") == 1
    assert [line["name"] for line in log_lines(tmp_path) if line["kind"] == "authorization"] == [
        "Ada"
    ]


@pytest.mark.thorough
def test_there_is_no_countdown_without_a_terminal(tmp_path):
    pass_all_before(tmp_path, Phase.B)
    with lab_as_real_cluster(tmp_path, 60.0) as target:
        result = suite(f"--gate={READ_ONLY_GATES},C.5", *target, "--authorize=Ada")
    assert result.status == 0, result.text
    assert "is a real cluster" not in result.text


@pytest.mark.thorough
def test_a_rehearsal_is_not_announced(tmp_path):
    pass_all_before(tmp_path, Phase.B)
    run = TerminalRun.start(
        "--lab", f"--reports={tmp_path}", f"--gate={READ_ONLY_GATES},C.5", "--authorize=Ada"
    )
    result = run.end()
    assert result.status == 0, result.text
    assert "first change in" not in result.text


@pytest.mark.thorough
def test_conditional_changes_are_announced_after_the_cleanup_stop_is_set(
    tmp_path,
):
    pass_all_before(tmp_path, Phase.G)
    pass_also(tmp_path, "G.4", "G.6", "G.7")
    plaintext = f"--scenario={SCENARIOS / 'gitops' / 'plaintext.yaml'}"
    options = ("--authorize=Ada", "--scope=G.4,G.9")
    with lab_as_real_cluster(tmp_path, 60.0, "g", plaintext) as target:
        run = TerminalRun.start("--gate=G.4,G.9", *target, *options)
        run.wait_for("first change in ")
        run.type(CTRL_C)
        result = run.end()
    assert result.status == 2, result.text
    announcement = result.text.partition("first change in ")[0]
    for text in (
        "no undo a deleted Secret cannot be restored",
        "NO RETURN only if its value is plaintext, and --authorize=NAME --scope=G.4 is given: on",
        "is given: on the Kubernetes API: delete an exposed Secret",
        "refresh the Application; on the Kubernetes API: edit what Git manages",
        "undo if it is not healed: on the Kubernetes API: restore what Git manages",
        "Point of no return: the change marked NO RETURN in G.4.",
    ):
        assert text in " ".join(announcement.split()), announcement
    assert verdicts(tmp_path)["G.4"] == "FAIL"
    states = [line["state"] for line in log_lines(tmp_path) if line.get("step") == "CLEANUP STOP"]
    assert states == ["set"]
    assert "NOT deleted: interrupted before the first change" in " ".join(result.text.split())
