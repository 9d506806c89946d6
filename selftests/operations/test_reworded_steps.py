"""A preflight, a restore and the log's reasons lead to the same decisions in any wording."""

import json
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from rke2_acceptance.cluster.inventory.access import Reason, ReasonCode, not_checked_because
from rke2_acceptance.lab.components.rolls.installer import install_rke2
from rke2_acceptance.procedures.gates import get_gate
from rke2_acceptance.records.applylog.health.results import LEFT_OUT, list_unchecked_portions
from rke2_acceptance.records.report.preflight import describe_passed_preflight
from rke2_acceptance.session.outcomes import GateAttempt
from rke2_acceptance.session.records import _build_gate_record
from selftests.operations.health.harness import load_example
from selftests.operations.preflight.described import JOIN, TOKEN, describe, judge
from selftests.operations.restore.harness import SECOND, RestoreLab
from selftests.rewording import MISLEADING, list_groups, reworded_findings


def test_the_log_keeps_what_a_reworded_reason_means(tmp_path):
    attempt = GateAttempt(get_gate("B.1"), None, "B.1", datetime.now(UTC))
    with reworded_findings():
        attempt.facts[LEFT_OUT] = {
            "readiness": not_checked_because("a proxy has answered"),
            "two routes": Reason("bash is missing", ReasonCode.UNTESTED_PATHS),
            "the paths of the files": "not checked, because this cluster has none",
        }
    record = _build_gate_record(attempt, load_example("single-server"), None, tmp_path)
    logged = replace(record, facts=json.loads(json.dumps(record.facts)))
    assert logged.facts[LEFT_OUT]["readiness"].startswith(MISLEADING)
    assert list_unchecked_portions(logged) == {"readiness"}
    assert "Not tested: two routes." in describe_passed_preflight([logged])[0]


def run_preflight():
    outcome = judge(
        describe("server-1", TOKEN),
        describe("server-2", f"{JOIN}cni: calico\n"),
        describe("agent-1", TOKEN),
        describe("agent-2", TOKEN),
    )
    return outcome.summary, list_groups(outcome.findings), list(outcome.unchecked)


def test_a_preflight_finds_and_groups_the_same():
    expected = run_preflight()
    assert all(expected)
    with reworded_findings():
        assert run_preflight() == expected


def run_restore(directory, *, is_rollback):
    """Return the gates that refuse a careless start, and the commands of the whole restore."""
    directory.mkdir()
    with closing(RestoreLab(directory)) as lab:
        if is_rollback:
            install_rke2(lab.world, lab.world.hosts[SECOND], "v1.37.1+rke2r1")
        decisions = [list(lab.before(authorized_by="").failures)]
        lab.begin(is_rollback=is_rollback)
        while (result := lab.step("next")).commands:
            decisions.append([words[:2] for words in result.steps])
            assert len(decisions) < 40
            lab.obey(result)
        lab.finish()
    return decisions


@pytest.mark.thorough
@pytest.mark.parametrize("is_rollback", [pytest.param(False, marks=pytest.mark.extended), True])
def test_a_restore_takes_the_same_steps(tmp_path, is_rollback):
    expected = run_restore(tmp_path / "original", is_rollback=is_rollback)
    with reworded_findings():
        assert run_restore(tmp_path / "reworded", is_rollback=is_rollback) == expected
