"""Replay the output of the real cilium-cli and hubble through the gates and the lab."""

import json

import pytest

from rke2_acceptance.cluster.queries.requests import CommandResult, NoResponse
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.cilium import hubble
from rke2_acceptance.components.cilium.hubble import parse_flows
from rke2_acceptance.components.cilium.status import CiliumStatus
from selftests.components.captured import ReplayClient, find_capture_by_title
from selftests.components.cilium.verdicts import expect
from selftests.components.installed import OPS, STATUS
from selftests.components.world import AT, Reply, build_result, wetopi
from selftests.lab.world import ask, world_at

CILIUM, HUBBLE = "cilium-cli-0.19.1.out", "hubble-0.13.6.out"
CANCELLED = 'Get "https://10.72.0.20:6443/api/v1/pods": context canceled'


def reply(title):
    capture = find_capture_by_title(CILIUM, title)
    return Reply(capture.stdout, capture.stderr, capture.rc)


def healthy_but(error, rc):
    """Return the healthy report with one error about an agent."""
    report = json.loads(find_capture_by_title(CILIUM, "well").stdout)
    report["errors"]["cilium"] = {"cilium-58fvd": {"Errors": [error], "Warnings": []}}
    return Reply(json.dumps(report), f"status check failed: [{error}]" * rc, rc)


@pytest.mark.parametrize(
    ("title", "verdict", "cause"),
    [
        ("well", "PASS", ""),
        ("one endpoint regenerates", "FAIL", "1 endpoints are not ready"),
        ("an agent in CrashLoopBackOff", "FAIL", "`cilium cilium-58fvd` has 2 errors"),
        ("the same state; the CLI cancelled itself", "FAIL", "cilium-agent is in CrashLoopBackOff"),
        ("no DaemonSet", "FAIL", "finds no DaemonSet cilium"),
        ("not installed", "FAIL", "finds no DaemonSet cilium"),
        ("hubble-relay scaled to 0", "FAIL", "hubble-relay is scaled to 0"),
        ("cilium-operator scaled to 0", "FAIL", "cilium-operator is scaled to 0"),
        ("cilium-operator deleted", "FAIL", "the Deployment cilium-operator does not exist"),
    ],
)
def test_real_reports_give_their_verdict_and_cause(world, title, verdict, cause):
    world.say(OPS, STATUS, reply(title))
    expect(world, "E.2", verdict, cause)


@pytest.mark.parametrize(
    "first", [Reply(rc=124), healthy_but(CANCELLED, rc=1), healthy_but(CANCELLED, rc=0)]
)
def test_a_call_that_hangs_or_cancels_itself_is_tried_three_times(first):
    def status_after(*replies):
        queue = iter(replies)
        client = ReplayClient(lambda request: build_result(request, next(queue)))
        return CiliumStatus(wetopi(), client).report()

    assert status_after(first, first, reply("well")).is_complete
    with pytest.raises(InconclusiveError):
        status_after(first, first, first, reply("well"))


def test_a_timeout_names_its_limit(world):
    world.say(OPS, STATUS, Reply(rc=124))
    expect(world, "E.2", "UNKNOWN", "timed out after 30 s (limits.cilium_status_call)")


@pytest.mark.parametrize(("seconds", "calls"), [(40.0, 3), (0.1, 1)])
def test_an_unanswered_call_is_retried_only_if_it_timed_out(seconds, calls):
    client = ReplayClient(lambda request: NoResponse(request, "no answer", AT, seconds))
    with pytest.raises(InconclusiveError):
        CiliumStatus(wetopi(), client).report()
    assert client.calls == calls


@pytest.mark.parametrize(
    "error",
    [
        'Get "https://10.72.0.20:6443/apis/apps/v1": dial tcp 10.72.0.20:6443: i/o timeout',
        "Unauthorized",
        'daemonsets.apps "cilium" is forbidden: User "x" cannot get resource "daemonsets"',
    ],
)
def test_a_failed_request_to_the_api_is_not_an_error_of_cilium(world, error):
    world.say(OPS, STATUS, healthy_but(error, rc=1))
    expect(world, "E.2", "UNKNOWN", "could not collect")


@pytest.mark.parametrize(
    ("title", "faults"),
    [
        ("well", []),
        ("an agent in CrashLoopBackOff", ["agent-down"]),
        ("not installed", ["cilium-not-installed"]),
        ("hubble-relay scaled to 0", [("cilium-scaled-to-zero", "hubble-relay")]),
        ("cilium-operator scaled to 0", ["cilium-scaled-to-zero"]),
    ],
)
def test_the_lab_prints_the_same_form_as_the_real_cli(title, faults):
    def form(text, rc):
        report = json.loads(text)
        entries = [entry for pods in report["errors"].values() for entry in pods.values()]
        counts = report.get("pod_state", {})
        return {
            "rc": rc,
            "keys": report.keys() - {"image_count", "phase_count"},
            "pods_count": list(report["pods_count"]),
            "desired": {name: counts[name]["Desired"] for name in counts.keys() - {"hubble-ui"}},
            "errors": {type(error) for row in entries for error in row["Errors"] + row["Warnings"]},
            "agents": {type(agent) for agent in report.get("cilium_status", {}).values()},
        }

    real, lab = find_capture_by_title(CILIUM, title), ask(world_at("g", *faults), OPS, STATUS)
    assert form(lab.out, lab.rc) == form(real.stdout, real.rc)


def replay_hubble(title):
    capture = find_capture_by_title(HUBBLE, title)
    streams = capture.stdout.encode(), capture.stderr.encode()
    client = ReplayClient(lambda request: CommandResult(request, capture.rc, *streams, AT, 0.1))
    return hubble.Hubble(wetopi(), client)


@pytest.mark.parametrize(
    ("title", "cause"),
    [
        ("well", ""),
        ("one node away", "connected to 5 of 6 nodes"),
        ("no peers", "connected to 0 of 6 nodes"),
        ("NOT_SERVING", "not healthy"),
    ],
)
def test_real_hubble_status(title, cause):
    findings = hubble.check_relay_reaches_all_nodes(replay_hubble(title).status(), wetopi())
    assert [cause in finding for finding in findings] == [True] * bool(cause)


@pytest.mark.parametrize(
    ("title", "cause"),
    [("nothing listens in the pod", "connection refused"), ("no pod", "no pods found")],
)
def test_an_unreachable_relay_is_inconclusive(title, cause):
    with pytest.raises(InconclusiveError, match=cause):
        replay_hubble(title).status()


def test_flows_never_claim_that_no_event_was_lost():
    flows = replay_hubble("flows").recent_flows()
    assert [flow.drop_reason for flow in flows.flows] == ["", "POLICY_DENIED", "205"]
    assert flows.missing_nodes == ("default/rke-platform03",)
    for parsed in (flows, replay_hubble("only lost events").recent_flows()):
        assert hubble.summarize_flows(parsed)["lost events"] == "not reported"
    reported = parse_flows('{"lost_events": {"num_events_lost": "412"}}')
    assert hubble.summarize_flows(reported)["lost events"] == 412
