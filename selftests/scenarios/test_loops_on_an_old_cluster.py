"""Tests that whole runs stop for a restart loop on an old cluster, but not for its past."""

import json

import pytest

from rke2_acceptance.procedures.gates import Phase
from selftests.passed import pass_all_before
from selftests.scenarios.test_site_with_a_past import run_on_site
from selftests.session.suite import log_lines

pytestmark = pytest.mark.thorough

POD_GATES = "--gate=E.2,E.3,E.4,D2.coredns,D2.autoscaler,D2.metrics,D2.operator,D2.relay,D2.agents"
POD_GATES += ",D2.kube-proxy"


def write_restarts(path, running="now-60s", **last_run):
    """Write a scenario in which the Cilium agents have a third restart, and return its option."""
    status = {
        "name": "cilium-agent",
        "image": "example.com/cilium:1",
        "imageID": "",
        "ready": True,
        "restartCount": 3,
        "state": {"running": {"startedAt": running}},
        "lastState": {"terminated": {"exitCode": 0, "reason": "Completed", **last_run}},
    }
    pods = {
        "kind": "Pod",
        "namespace": "kube-system",
        "labels": {"k8s-app": "cilium"},
        "merge": {"status": {"containerStatuses": [status]}},
    }
    path.write_text(json.dumps({"name": "restarts", "healthy": True, "objects": [pods]}))
    return f"--scenario={path}"


def list_warned(reports, after=0):
    """Return the gates and checks that have warned since that line of the log."""
    lines = log_lines(reports)[after:]
    return [line["gate"] for line in lines if line.get("facts", {}).get("remarks")]


def test_a_gate_and_health_both_fail_for_a_loop_until_it_is_cleared(tmp_path):
    reports = pass_all_before(tmp_path / "reports", Phase.W)
    loop = write_restarts(tmp_path / "loop.yaml", startedAt="now-6m", finishedAt="now-80s")
    later = write_restarts(
        tmp_path / "later.yaml", "now-5m", startedAt="now-6m", finishedAt="now-320s"
    )

    for arguments in (["--gate=D2.agents"], ["health", "H17"]):
        result = run_on_site(reports, *arguments, extra=[loop], status=1)
        assert "run this again then" in result.text

        result = run_on_site(reports, *arguments, extra=[later])
        assert "is Ready, but seems to be crash-looping: it has 3 restarts" in result.text


def test_the_reboot_drill_fails_for_an_agent_that_keeps_restarting(tmp_path):
    reports = pass_all_before(tmp_path / "reports", Phase.W)
    path = tmp_path / "loop.yaml"
    loop = write_restarts(path, "now+0s", startedAt="now-9m", finishedAt="now+0s")
    scenario = json.loads(path.read_text())
    (agents,) = scenario.pop("objects")
    agents["merge"]["status"]["containerStatuses"][0]["restartCount"] = 9
    scenario["triggers"] = [{"when": "^GET /api/v1/pods", "objects": [agents]}]
    path.write_text(json.dumps(scenario))
    run_on_site(reports, "--gate=W-1", "--authorize=lead")

    result = run_on_site(reports, "--gate=W-2", "--authorize=lead", extra=[loop], status=1)

    assert "since the drill began" in result.text
    assert "run this again then" in result.text
    run_on_site(reports, "--gate=W-2", "--authorize=lead")


def test_neither_the_past_nor_the_drills_cause_a_warning(tmp_path):
    reports = pass_all_before(tmp_path / "reports", Phase.W)
    line_count = len(log_lines(reports))

    for drill in ("--gate=C.6", "--gate=W-1,W-2"):
        run_on_site(reports, drill, "--authorize=lead")
        run_on_site(reports, POD_GATES)
        assert "crash-looping" not in run_on_site(reports, "health", "H17").text

    assert list_warned(reports, line_count) == []

    # On a real cluster, the outage of a server can end a short run of an old container.
    steps = [
        line for line in log_lines(reports) if (line["kind"], line.get("gate")) == ("step", "C.6")
    ]
    ended = steps[-1]["at"]
    exits = write_restarts(tmp_path / "exit.yaml", "now+20s", startedAt=ended, finishedAt=ended)
    for arguments in (["--gate=D2.agents"], ["health", "H17"]):
        assert "crash-looping" not in run_on_site(reports, *arguments, extra=[exits]).text
