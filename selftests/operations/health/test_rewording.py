"""Rewording every finding changes neither what health finds nor what a roll excuses."""

from dataclasses import replace
from datetime import timedelta

import pytest

from rke2_acceptance.cluster.inventory.health_checks import CHECKS
from rke2_acceptance.operations.health.registry import run_health_check
from rke2_acceptance.operations.health.rolls import list_suspects
from selftests.operations.health.harness import fault
from selftests.operations.health.test_lab_faults import BREAKING
from selftests.operations.rolls.report.builders import build_roll
from selftests.rewording import MISLEADING, list_groups, list_withheld, reworded_findings

pytestmark = pytest.mark.thorough


SERVER = "rke-cp02"


def list_decisions(ctx):
    """Return the verdicts and cards: without a roll, and with a reserved or a skipped server."""
    reserved = replace(ctx, roll=build_roll(("reserved", SERVER)))
    decisions = []
    for context in (ctx, reserved, replace(ctx, skipped=[SERVER])):
        findings = run_health_check(replace(context, facts={}))
        suspects = {
            (finding.id, finding.rank, finding.occurrences): list_suspects(finding, ctx.cluster)
            for finding in findings
        }
        withheld = {finding.id: list_withheld(finding) for finding in findings}
        decisions.append((suspects, withheld, list_groups(findings)))
    return decisions


def compare_wordings(lab, checks, *changes, **options):
    """Assert that the checks decide the same in both wordings, and return the codes they find."""
    findings = []

    def compare(ctx):
        expected = list_decisions(ctx)
        with reworded_findings():
            assert list_decisions(ctx) == expected
            findings.extend(run_health_check(ctx))

    lab._run(dict.fromkeys(checks, compare), changes, **options)
    assert all(finding.observed.startswith(MISLEADING) for finding in findings)
    return {finding.code for finding in findings}


@pytest.mark.parametrize("name", BREAKING)
def test_every_breaking_fault_of_the_lab(lab, name):
    case = BREAKING[name]
    check = case["finds"].partition(".")[0]
    if case.get("after_a_healthy_run"):
        lab.run(check, ago=timedelta(hours=1))
    changes = [{"faults": [{name: case.get("parameters")}]}, case.get("with", {})]
    ago = timedelta(minutes=-20 if case.get("later") else 0)
    assert case["finds"] in compare_wordings(lab, [check], *changes, ago=ago)


@pytest.mark.parametrize(
    ("change", "code"),
    [(fault("host-down", host=SERVER), "H8.member"), (fault("etcd-alarm"), "H10.alarm")],
)
def test_every_check_under_a_fault_that_many_of_them_see(lab, change, code):
    assert code in compare_wordings(lab, [check.id for check in CHECKS], change, batch=True)
