"""A rehearsed restore outlasts the lab's process, for every command and only while it is open."""

import pytest

from rke2_acceptance.operations.restore.action_file import FailureRecord
from rke2_acceptance.operations.restore.actions import Action, NodeCommand
from rke2_acceptance.operations.restore.attempt import Attempt, Workspace
from rke2_acceptance.operations.restore.commands import CommandFormatter
from selftests.operations.restore.harness import FIRST, SECOND
from selftests.session.suite import begin

BEFORE = "restore before --snapshot=rehearsal --server=rke-cp01 --authorize=Lead"


@pytest.fixture
def run(tmp_path):
    """Provide a function that runs a command on a new lab, checks its status, and returns text."""

    def run_command(line, status=0):
        options = ("--lab", "--lab-nodes=4", f"--reports={tmp_path}")
        result = begin(*line.split(), *options, cwd=tmp_path, is_command=True)()
        assert result.status == status, result.text
        return result.text

    return run_command


@pytest.mark.thorough
def test_an_open_rehearsal_fails_health_and_can_be_taken_over_and_abandoned(run, tmp_path):
    workspace = Workspace(tmp_path / "lab/restore")
    run(BEFORE)
    run("restore next")
    attempt_id = workspace.load().id
    assert "H13.restore-guard" in run("health H13", status=1)
    (workspace.path / "attempt.json").unlink()
    run(BEFORE)
    assert workspace.load().id == attempt_id
    assert "shared.json" in (tmp_path / ".lab/restore-state.json").read_text()
    assert any("bash " not in run("restore abandon") for _ in range(5))
    run("health H13")


@pytest.mark.thorough
def test_a_replay_does_not_count_a_failure_again(run, tmp_path):
    run(BEFORE)
    run("restore next")
    next(tmp_path.glob(f"lab/restore/input-{SECOND}-*")).unlink()
    for _ in range(2):
        run("ping")
        [path] = tmp_path.glob("lab/restore/failure-*")
        assert FailureRecord.load(path).count == 1


@pytest.mark.parametrize(("stops", "failed"), [(False, [FIRST, SECOND]), (True, [FIRST])])
def test_the_operator_leaves_out_the_same_commands_as_the_script(lab, stops, failed):
    commands = [NodeCommand(node, step) for step in ("stop", "start") for node in (FIRST, SECOND)]
    action = Action("", tuple(commands), stops_at_failure=stops)
    attempt = Attempt(id="unknown")
    formatter = CommandFormatter(lab.cluster, lab.workspace, str)
    lab.disconnect(FIRST)
    for _ in range(2):
        assert lab.try_command(formatter.format_action(action, attempt, None))[0] == 255
    failures = formatter.list_failures(action, attempt)
    assert [failure.node for failure in failures] == failed
    assert {(failure.step, failure.count) for failure in failures} == {("stop", 2)}
