"""Tests that H17 fails for a Ready container in a restart loop, even without any history."""

from dataclasses import replace
from datetime import UTC, date, datetime, timedelta
from types import SimpleNamespace

import pytest

from rke2_acceptance.operations.health.boots import was_disruption_planned
from rke2_acceptance.operations.health.checks.pods import check_pods
from rke2_acceptance.records.applylog.state.drills import RunningDrill
from selftests.components.world import wetopi
from selftests.operations.health.cluster_changes import (
    WORKER,
    container,
    fault,
    owned_by,
    pod,
    waiting,
)
from selftests.operations.rolls.report.builders import build_roll

SHORT_RUN = {"exitCode": 0, "reason": "Completed", "startedAt": "now-5m", "finishedAt": "now-2m"}
OF_WEB = owned_by("ReplicaSet", "web-5d8f")


def looping(name="shop/web-1", restarts=40, started="now-1m", **last_run):
    states = {"state": {"running": {"startedAt": started}}}
    status = container(restarts=restarts, lastState={"terminated": SHORT_RUN | last_run}, **states)
    return pod(name, status, metadata=OF_WEB)


def cleared(name="shop/web-1"):
    return looping(name, restarts=3, startedAt="now-140s")


def test_a_workload_fails_once_and_says_when_its_last_container_is_cleared(lab):
    result = lab.run("H17", cleared(), looping("shop/web-2"))
    assert (result.verdict, result.levels) == ("FAIL", {"H17.crash-loop shop/web": "FAIL"})
    assert "it is cleared at" in result.findings[0].details[0]


def test_a_cleared_workload_gets_one_warning(lab):
    result = lab.run("H17", cleared(), cleared("shop/web-2"))
    assert (result.verdict, result.levels) == ("PASS", {"H17.crash-loop shop/web": "WARN"})


def test_old_restarts_and_reboots_neither_warn_nor_cost_a_command(lab):
    lab.run("H17")
    requests = set(lab.requests)
    pods = [
        looping(restarts=2),
        looping("shop/web-2", startedAt="now-9d"),
        looping("shop/web-3", finishedAt="now-70s"),
        looping("shop/web-4", exitCode=255, reason="Unknown"),
    ]
    assert lab.run("H17", *pods, parts=[check_pods]).codes == set()
    assert set(lab.requests) <= requests


@pytest.mark.parametrize("ahead", [0, 1200, -1200])
@pytest.mark.parametrize(("uptime", "codes"), [(60, {"H17.crash-loop shop/web"}), (660, set())])
def test_the_age_of_a_run_is_measured_by_the_nodes_clock(lab, ahead, uptime, codes):
    started, ended, began = (f"now{ahead - uptime - ago:+}s" for ago in (0, 300, 480))
    changes = [
        fault("clock-skew", host=WORKER, seconds=ahead),
        looping(started=started, startedAt=began, finishedAt=ended),
    ]
    assert set(lab.run("H17", *changes, parts=[check_pods]).levels) == codes


def test_one_crash_of_an_old_container_that_is_not_ready_yet_is_no_loop(lab):
    states = {"state": {"running": {"startedAt": "now-1m"}}, "ready": False}
    end = SHORT_RUN | {"exitCode": 1, "finishedAt": "now-70s"}
    crashed = pod("shop/web-1", container(restarts=40, lastState={"terminated": end}, **states))
    assert "H17.crash-loop" not in str(lab.run("H17", crashed, parts=[check_pods]).levels)


def test_a_workload_that_fails_for_its_loop_gets_no_warning_as_well(lab):
    backing_off = pod("shop/web-2", waiting("CrashLoopBackOff"), metadata=OF_WEB)
    (finding,) = lab.run("H17", looping(), backing_off).findings
    assert finding.level == "FAIL"


def test_a_waiver_of_the_restarts_covers_the_loop(lab):
    waiver = SimpleNamespace(check="H17.restarts", object="shop/web", who="lead", until=date.max)
    (finding,) = lab.run("H17", looping(), waivers=(waiver,)).findings
    assert (finding.waived, finding.level) == (True, "WARN")


def test_an_exit_that_the_log_explains_does_not_count(lab):
    parts = [lambda ctx: check_pods(replace(ctx, was_disrupted=lambda node, _: node == WORKER))]
    assert lab.run("H17", looping(), parts=parts).codes == set()


@pytest.mark.parametrize(
    ("drilled", "reserved", "expected"),
    [
        (WORKER, "rke-platform03", True),
        ("rke-cp01", "rke-platform03", True),
        ("rke-platform03", WORKER, True),
        ("rke-platform03", "rke-platform03", False),
    ],
)
def test_a_running_drill_and_the_roll_of_a_colleague_explain_an_exit(drilled, reserved, expected):
    ctx = SimpleNamespace(
        cluster=wetopi(),
        was_disrupted=None,
        running_drills=[RunningDrill("W-2", (drilled,), "lead", "run")],
        roll=build_roll(("reserved", reserved), age=timedelta(minutes=5)),
    )
    assert was_disruption_planned(ctx, WORKER, datetime.now(UTC)) is expected
