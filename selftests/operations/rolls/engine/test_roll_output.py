"""The output of a roll's commands says nothing that is untrue or contradicts itself."""

import json
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.records.applylog.state import history
from rke2_acceptance.records.applylog.state.log_state import LogReader
from rke2_acceptance.records.report import console, rolls
from rke2_acceptance.session.output.screen import RowBuffer
from selftests.operations.rolls.engine.test_roll_commands import BEFORE, Operator
from selftests.operations.rolls.report.builders import build_roll
from selftests.session.suite import log_lines


def test_a_line_that_starts_with_pass_counts_no_failure():
    printed = []
    rows = RowBuffer(
        SimpleNamespace(is_tty=False, print_results=printed.extend), 20, has_restore=False
    )
    for name in "abcd":
        verdict = Verdict.FAIL if name == "d" else Verdict.PASS
        rows.add_gate_row(SimpleNamespace(gate=name, key=name, verdict=verdict, facts={}), [name])
    rows.flush_rows(2, "1 FAIL, 3 PASS")
    assert printed == ["  PASS  a, b and c", "d"]


@pytest.mark.thorough
def test_a_before_that_fails_names_no_roll(tmp_path):
    operator = Operator(tmp_path)
    text = operator.run(BEFORE, first="fail(roll)", status=1)
    drafted_id = log_lines(operator.reports, "wetopi")[0]["instance"]
    assert drafted_id not in text
    assert "No roll was opened." in text
    (run,) = history.group_by_run(LogReader(operator.reports / "wetopi", "test").read().lines)
    assert "roll: not opened (upgrade)" in "\n".join(console.format_run_lines(run, None))
    assert operator.run(BEFORE).count(operator.roll.id)


@pytest.mark.thorough
def test_a_node_out_of_turn_is_not_told_to_start_no_node(tmp_path):
    operator = Operator(tmp_path)
    operator.run(BEFORE)
    text = operator.run("upgrade next rke-platform01", status=1)
    assert "upgrade next rke-cp01" in text
    assert "re-run" not in text
    assert text.strip().endswith("This command has released no node. Do not start rke-platform01.")


def test_status_shows_the_versions_that_run_now():
    roll = build_roll()
    versions = {"a": "v1.36.4+rke2r1", "b": "v1.36.3+rke2r1", "c": "v1.36.3+rke2r1"}
    for latest in (roll, None):
        lines = list(rolls.format_roll_lines(latest, datetime.now(UTC), (), versions))
        assert lines[1:3] == [
            "  running   v1.36.4+rke2r1 on a",
            "  running   v1.36.3+rke2r1 on b, c",
        ]
    assert json.loads(rolls.format_roll_json(roll, versions))["versions"] == versions
    assert "running   unknown" in list(rolls.format_roll_lines(roll, datetime.now(UTC), (), {}))[1]
