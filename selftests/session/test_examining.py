"""A failed drill is examined last, and an open undo withholds the examination's repairs."""

import json
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.verdicts import CheckFailedError
from rke2_acceptance.procedures.gates import Phase, get_gate
from rke2_acceptance.records.applylog.health.results import (
    RESULTS,
    list_warnings_to_examine,
    serialize_finding,
)
from rke2_acceptance.session.examining import Examiner
from rke2_acceptance.session.outcomes import GateAttempt
from selftests.passed import pass_all_before, pass_also
from selftests.session import exit_at_log_request
from selftests.session.suite import log_lines, suite

AGENT = Subject(Kind.WORKLOAD, "kube-system/cilium")
FATAL = "the invented map cannot be pinned"


def test_nothing_is_read_while_a_drill_has_no_verdict():
    attempt = GateAttempt(get_gate("W-2"), None, "W-2", datetime.now(UTC))
    error = CheckFailedError(Finding("the agent is not Ready", subjects=[AGENT]))
    run_without_client = SimpleNamespace()
    Examiner(run_without_client).explain_failure(attempt, error)
    assert attempt.facts == {}


@pytest.mark.parametrize(
    ("changes", "expected"),
    [({}, [(AGENT,)]), ({"subjects": ()}, []), ({"waived": True}, []), ({"excused_by": "1"}, [])],
)
def test_only_an_open_warning_with_a_subject_is_examined(changes, expected):
    warning = Finding("it is slow", code="H99.slow", level=Level.WARN, subjects=[AGENT])
    facts = {RESULTS: [serialize_finding(warning.copy_with(**changes))]}
    assert [finding.subjects for finding in list_warnings_to_examine(facts)] == expected


def reboot_with_failing_agent(tmp_path, *options):
    """Run W-2, which must fail once, and return its result and the lines of the log."""
    reports = pass_all_before(tmp_path / "reports", Phase.W)
    pass_also(reports, "W-1")
    text = f'level=fatal msg="{FATAL}" password=planted1'
    faults = [
        {"reboot": {"how": "agent-down"}},
        {"pod-log": {"label": "k8s-app=cilium", "node": "rke-platform02", "text": text}},
        {"limit": {"name": "reboot_residue", "value": 0.2}},
    ]
    scenario = tmp_path / "scenario.yaml"
    scenario.write_text(json.dumps({"name": "test", "faults": faults}))
    target = ["--lab", f"--scenario={scenario}", f"--reports={reports}"]
    result = suite(*target, "--gate=W-2", "--authorize=lead", *options)
    lines = log_lines(reports)
    verdicts = [
        line["verdict"] for line in lines if line["kind"] == "gate" and line["gate"] == "W-2"
    ]
    assert verdicts == ["FAIL"], result.screen
    return result, lines


@pytest.mark.thorough
def test_the_agent_is_examined_after_the_verdict_of_its_reboot(tmp_path):
    result, lines = reboot_with_failing_agent(tmp_path)
    assert FATAL in result.text, result.screen
    assert [line["kind"] for line in lines if FATAL in str(line)] == ["run-end"]
    assert "planted1" not in f"{result.screen} {lines}"


@pytest.mark.thorough
def test_a_log_request_that_never_returns_costs_no_verdict(tmp_path):
    result, lines = reboot_with_failing_agent(tmp_path, "-p", exit_at_log_request.__name__)
    assert result.status == exit_at_log_request.STATUS
    assert lines[-1]["kind"] != "run-end"
