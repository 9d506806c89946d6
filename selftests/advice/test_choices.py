"""The advice where the suite cannot choose for the operator, or a drill has come too late."""

import pytest

from selftests.advice.simulation import disconnect_hosts
from selftests.advice.state_machine import replay

pytestmark = pytest.mark.thorough


@pytest.fixture
def machine(monkeypatch):
    disconnect_hosts(monkeypatch)
    return replay("running", [])


def test_status_prefers_neither_adoption(machine):
    steps = [line for line in machine.read_status().splitlines() if line.startswith("next: ")]
    assert ["not done" in step for step in steps] == [False, True]


def test_a_restore_test_that_is_too_late_names_the_drills_that_are_due(machine):
    machine.adopt("'--adopt=b,c,f6,e,d,d2=Ada: the operations log'")
    machine.drill("C.6")
    run = machine.run("-m destructive --authorize=Grace")
    advice = next(record.summary for record in run.records if record.gate == "F6-3")
    assert "still due: W-1, W-2" in advice
    assert "C.6" not in advice
    assert advice.endswith(machine.read_next_step())
