"""No drill starts after something has gone wrong in the same run."""

from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.gates import Phase, get_gate
from rke2_acceptance.session.changes.drill_activity import DrillActivity
from rke2_acceptance.session.order.admission import require_no_earlier_failure
from rke2_acceptance.session.outcomes import GateAttempt, NotRunError, SkippedError
from rke2_acceptance.session.run import Run
from selftests.passed import pass_all_before
from selftests.scenarios.replay import SCENARIOS
from selftests.session.suite import log_lines, suite, verdicts

# In these tests, phase W stands for a phase that the user has declared.
OWN_GATE = replace(get_gate("C.1"), id="own.1", phase=Phase.W, declared_at="test_own.py:1")
OWN_DRILL = replace(get_gate("C.6"), id="own.2", phase=Phase.W, declared_at="test_own.py:5")
CHECK = replace(get_gate("C.1"), id="test_a.py::test_a", is_custom=True)
CUSTOM_DRILL = replace(get_gate("C.6"), id="test_a.py::test_b", is_custom=True)


def is_blocked(gate, earlier, verdict, *, is_authorized=True, is_failed_drill=False):
    """Return whether the gate is refused after the earlier one has had this verdict."""
    record = SimpleNamespace(gate=earlier.id, key=earlier.id, verdict=verdict)
    run = SimpleNamespace(
        selected=[(earlier, None, earlier.id), (gate, None, gate.id)],
        records=[record],
        failed_drill=record if is_failed_drill else None,
        drills=SimpleNamespace(is_in_scope=lambda _gate: is_authorized),
        graph=SimpleNamespace(procedure=SimpleNamespace(declared_steps={Phase.W})),
    )
    try:
        require_no_earlier_failure(run, gate)
    except NotRunError as error:
        return error.verdict is Verdict.BLOCKED and f"{earlier.id} is {verdict}" in error.reason
    return False


@pytest.mark.parametrize("verdict", Verdict)
@pytest.mark.parametrize(
    ("drill", "earlier"),
    [
        (get_gate("G.9"), get_gate("G.1")),
        (get_gate("G.9"), OWN_GATE),
        (OWN_DRILL, get_gate("G.1")),
        (CUSTOM_DRILL, get_gate("G.1")),
    ],
)
def test_in_the_runbook_any_gate_that_fails_blocks_the_later_drills(drill, earlier, verdict):
    assert is_blocked(drill, earlier, verdict) == (verdict in {Verdict.FAIL, Verdict.UNKNOWN})


@pytest.mark.parametrize("drill", [OWN_DRILL, CUSTOM_DRILL])
@pytest.mark.parametrize("earlier", [OWN_GATE, CHECK])
def test_outside_the_runbook_only_a_drill_blocks_the_later_drills(drill, earlier):
    assert not is_blocked(drill, earlier, Verdict.FAIL)
    assert is_blocked(drill, earlier, Verdict.FAIL, is_failed_drill=True)


@pytest.mark.parametrize("gate_id", ["C.7", "P2", "G.4"])
def test_what_is_not_a_drill_still_runs(gate_id):
    assert not is_blocked(get_gate(gate_id), get_gate("C.5"), Verdict.FAIL, is_failed_drill=True)


def test_a_drill_without_an_authorization_is_left_to_be_unauthorized():
    assert not is_blocked(get_gate("G.9"), get_gate("G.1"), Verdict.FAIL, is_authorized=False)


SKIP = SkippedError("skipped", allowed=True)


@pytest.mark.parametrize(
    ("fields", "has_started"),
    [
        ({}, True),
        ({"errors": {"call": AssertionError()}}, True),
        ({"errors": {"call": SKIP}}, False),
        ({"errors": {"setup": pytest.skip.Exception()}}, False),
        ({"errors": {"call": SKIP, "teardown": OSError()}}, True),
        ({"errors": {"call": SKIP}, "facts": {"availability": {}}}, True),
        ({"not_run": NotRunError(Verdict.BLOCKED, "the lock is held")}, False),
        ({"drill_admitted": False}, False),
        ({"gate": get_gate("P4")}, False),
    ],
)
def test_a_drill_that_is_refused_or_skips_itself_has_not_started(fields, has_started):
    attempt = GateAttempt(CUSTOM_DRILL, None, "key", datetime.now(UTC), drill_admitted=True)
    assert replace(attempt, **fields).has_started_drill is has_started


@pytest.mark.parametrize("has_confirmed_fault", [False, True])
def test_a_refused_drill_blocks_the_next_only_if_it_has_caused_a_fault(has_confirmed_fault):
    attempt = GateAttempt(CUSTOM_DRILL, None, "key", datetime.now(UTC), drill_admitted=True)
    attempt.not_run = NotRunError(Verdict.BLOCKED, "the second node is the only server")
    activity = DrillActivity(
        is_repeat=False,
        guard=MagicMock(),
        lab_log=MagicMock(),
        has_confirmed_fault=has_confirmed_fault,
    )
    run = MagicMock(failed_drill=None, drill_activity=activity)
    run.recorder.record.return_value.verdict = Verdict.BLOCKED
    Run.finish_gate(run, attempt)
    assert bool(run.failed_drill) is has_confirmed_fault


@pytest.mark.thorough
def test_no_server_is_stopped_after_the_failover_has_failed(tmp_path):
    pass_all_before(tmp_path, Phase.C)
    scenario = SCENARIOS / "drills" / "two-holders-during-the-failover.yaml"
    options = (f"--reports={tmp_path}", f"--scenario={scenario}", "--authorize=Ana")
    result = suite("--lab", "-m", "gate_c", *options)
    by_gate = verdicts(tmp_path)
    assert [by_gate[gate] for gate in ("C.5", "C.6", "C.7")] == ["FAIL", "BLOCKED", "PASS"]
    assert "C.6: no drill starts in this run, because C.5 is FAIL" in result.text
    assert "C.6" not in {line["gate"] for line in log_lines(tmp_path) if line["kind"] == "step"}


CUSTOM_DRILLS = """
import pytest
from rke2_acceptance.api import CommandDrill, run_drill

@pytest.mark.drill
@pytest.mark.parametrize("name", ["first", "second"])
def test_drill(name, cluster, drill_context, watch):
    commands = {"fault_command": "touch /tmp/fault", "undo_command": "rm -f /tmp/fault"}
    node = cluster.control_planes[1]
    run_drill(CommandDrill(drill_context, node, **commands, probe="test ! -e /tmp/fault"), watch)
    assert name == "second"
"""


@pytest.mark.thorough
def test_a_custom_drill_that_was_undone_but_failed_blocks_the_next(tmp_path):
    (tmp_path / "test_own.py").write_text(CUSTOM_DRILLS)
    options = (f"--reports={tmp_path}", "-m", "drill", "--authorize=Ana")
    result = suite("--lab", str(tmp_path / "test_own.py"), *options)
    assert [line["verdict"] for line in log_lines(tmp_path) if "verdict" in line] == [
        "FAIL",
        "BLOCKED",
    ], result.text
