"""Tests of the loop that runs the dependent steps of a stage."""

from machines.acceptance import StepCounter
from machines.errors import LabError
from machines.steps import run_until_failure


def test_no_step_runs_after_one_has_failed(capsys):
    def fail(_):
        raise LabError("it broke")

    counter = StepCounter()
    calls = []
    actions = {"first": calls.append, "second": fail, "third": calls.append}
    run_until_failure(counter.step, actions, "subject", "stage: ")
    assert calls == ["subject"]
    assert (counter.passed, counter.failed) == (1, 1)
    assert "FAILED  stage: second" in capsys.readouterr().out
