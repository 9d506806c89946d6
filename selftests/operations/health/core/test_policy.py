"""Levels, waivers, tenants and the limits on what a row holds."""

from datetime import date

import pytest

from rke2_acceptance.cluster.inventory.cluster import Waiver
from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.records.applylog.health.results import get_findings
from rke2_acceptance.records.applylog.state.drills import RunningDrill
from selftests.operations.health.core.runs import Runs

MEMORY = Finding("4 % of the memory is available", code="H11.memory", where="rke-cp01")
UNREACHABLE = Finding("is unreachable", code="H11.unknown", where="rke-cp01", level=Level.UNKNOWN)
CRASH = Finding(
    "is crash-looping",
    code="H17.crash-loop",
    where="shop/web",
    namespace="shop",
    waivable_as=(("H17", "shop/web-1"),),
)


def waiver(check, subject, until=date(2099, 1, 1)):
    return {"waivers": (Waiver(check, subject, "the test", until),)}


@pytest.mark.parametrize(
    ("finding", "inventory", "verdict"),
    [
        (MEMORY, {}, "FAIL"),
        (MEMORY.copy_with(level=Level.WARN), {}, "PASS"),
        (MEMORY, waiver("H11", "rke-cp*"), "PASS"),
        (MEMORY, waiver("H11.memory", "rke-cp01"), "PASS"),
        (MEMORY, waiver("H11.disk", "*"), "FAIL"),
        (MEMORY, waiver("H1", "*"), "FAIL"),
        (MEMORY, waiver("H11", "rke-cp02"), "FAIL"),
        (MEMORY, waiver("H11", "*", date(2020, 1, 1)), "FAIL"),
        (UNREACHABLE, waiver("H11", "*"), "UNKNOWN"),
        (CRASH, waiver("H17", "shop/web-*"), "PASS"),
        (CRASH, waiver("H17.crash-loop", "shop/web-1"), "PASS"),
        (CRASH.copy_with(code="H30.replicas"), waiver("H17", "shop/web-*"), "PASS"),
        (CRASH, {"platform_namespaces": ("argocd",)}, "PASS"),
        (CRASH, {"platform_namespaces": ("sh*",)}, "FAIL"),
        (CRASH.copy_with(namespace="kube-system"), {"platform_namespaces": ("argocd",)}, "FAIL"),
        (CRASH.copy_with(namespace=""), {"platform_namespaces": ("argocd",)}, "FAIL"),
    ],
)
def test_verdict(finding, inventory, verdict):
    assert Runs(**inventory).find(finding).verdict == verdict


def test_a_waiver_for_one_pod_does_not_cover_another_pod_of_its_controller():
    other = CRASH.copy_with(waivable_as=(("H17", "shop/web-2"),))
    assert Runs(**waiver("H17", "shop/web-1")).find(CRASH, other).verdict == "FAIL"


def test_tenants_give_one_warning_that_does_not_notify():
    findings = [CRASH.copy_with(where=f"t{n}/web", namespace=f"t{n}") for n in range(500)]
    record = Runs(platform_namespaces=("argocd",)).find(*findings)
    (summary,) = get_findings(record)
    assert (summary.level, summary.notify) == (Level.WARN, False)
    assert "500 problems" in record.facts["remarks"][0]


def test_a_part_that_cannot_be_parsed_hides_nothing_of_the_others():
    def parse(ctx, node):
        yield MEMORY.copy_with(where=node.name, details=(str(1 / (node.name != "rke-cp01")),))

    record = Runs().check("H11", lambda ctx: ctx.for_each_node(ctx.cluster.control_planes, parse))
    levels = {finding.where: finding.level for finding in get_findings(record)}
    assert levels == {"rke-cp01": "UNKNOWN", "rke-cp02": "FAIL", "rke-cp03": "FAIL"}


def test_a_failure_on_the_node_of_a_running_drill_names_the_drill_and_advises_no_repair():
    runs = Runs()
    runs.running = [RunningDrill("C.6", ("rke-cp01",), "the test", "one")]
    stopped = Finding(
        "rke2-server is stopped", code="H13.stopped", where="rke-cp01", fix=("start it",)
    )
    drilled, other = get_findings(runs.find(stopped, stopped.copy_with(where="rke-cp02")))
    assert drilled.details[0].startswith("drill C.6 is running on rke-cp01")
    assert drilled.fix[0].startswith("Wait for drill C.6")
    assert (other.details, other.fix) == ((), ("start it",))


@pytest.mark.thorough
def test_a_row_is_bounded_and_says_what_it_omits():
    findings = [CRASH.copy_with(where=f"shop/{n}", observed="x" * 10_000) for n in range(5000)]
    recorded = get_findings(Runs().find(*findings))
    assert (len(recorded), recorded[-1].observed) == (51, "and 4950 more")
    assert max(len(finding.observed) for finding in recorded) < 700
