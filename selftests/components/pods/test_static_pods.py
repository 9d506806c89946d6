"""Tests that C.4 fails for a static pod of a server that is in a restart loop."""

import json
from datetime import datetime, timedelta
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.context import WARNINGS
from rke2_acceptance.cluster.queries.kube.pods import Pods
from rke2_acceptance.components.pods import restart_loops
from selftests.components.gate_runner import run_gate
from selftests.components.joined import at
from selftests.components.pods.test_crashes import build_drill_lines
from selftests.components.texts import CPS, GET_STATIC_PODS, items, mirrors
from selftests.components.world import AT, Reply, healthy

SERVER = "rke-cp02"
BACK_OFF = {"waiting": {"reason": "CrashLoopBackOff"}}


@pytest.fixture
def world(monkeypatch):
    world = healthy()
    clock = SimpleNamespace(
        now=lambda _zone: AT + timedelta(seconds=world.clock()),
        fromtimestamp=datetime.fromtimestamp,
    )
    monkeypatch.setattr(restart_loops, "datetime", clock)
    world.say(SERVER, "grep btime /proc/stat", Reply("btime 1\n"))
    return world


def running(seconds):
    return {"running": {"startedAt": at(-seconds)}}


def list_pods(state, *, ended=360, restarts=57, ready=None):
    """Return the reply in which etcd on one server ran for 3 minutes, until some seconds ago."""
    pods = mirrors(CPS)
    end = {"exitCode": 1, "startedAt": at(-ended - 180), "finishedAt": at(-ended)}
    status = {"name": "etcd", "restartCount": restarts, "lastState": {"terminated": end}}
    status["state"] = state or {"terminated": end | {"reason": "Error"}}
    status["ready"] = "running" in status["state"] if ready is None else ready
    (etcd,) = (pod for pod in pods if pod["metadata"]["name"] == f"etcd-{SERVER}")
    etcd["status"]["containerStatuses"] = [status]
    return Reply(items(pods))


def run_c4(world, *replies, **options):
    world.say(CPS[0], GET_STATIC_PODS, *replies)
    return run_gate(world, "C.4", **options)


@pytest.mark.parametrize(
    "reply",
    [
        list_pods(running(30), ended=330),
        list_pods(running(30), ended=330, ready=False),
        list_pods(BACK_OFF, ended=60),
        list_pods(BACK_OFF, ended=3600),
        list_pods(None, ended=60),
    ],
    ids=["ready", "starting", "back-off", "long back-off", "exited"],
)
def test_a_loop_fails_at_once_in_each_of_its_states(world, reply):
    run_c4(world, reply).expect("FAIL", f"etcd-{SERVER}", "57 restarts", waited=0.0)


def test_the_back_off_after_one_crash_of_an_old_pod_is_waited_out(world):
    waiting, started = list_pods(BACK_OFF, ended=2), list_pods(running(-8), ended=2, ready=False)
    outcome = run_c4(world, waiting, waiting, started).expect("PASS")
    assert outcome.waited
    assert WARNINGS not in outcome.facts


def test_a_back_off_that_does_not_end_fails_despite_few_restarts(world):
    run_c4(world, list_pods(BACK_OFF, restarts=1)).expect("FAIL", "CrashLoopBackOff")


@pytest.mark.parametrize("state", [running(30), BACK_OFF], ids=["ready", "back-off"])
def test_an_exit_during_a_drill_does_not_count(world, state):
    drill = build_drill_lines(CPS[0], -400, -300)
    outcome = run_c4(world, list_pods(state), log_lines=drill).expect("PASS", waited=0.0)
    assert WARNINGS not in outcome.facts


def test_a_cleared_container_only_warns(world):
    outcome = run_c4(world, list_pods(running(400), ended=440, restarts=4)).expect("PASS")
    assert len(outcome.facts[WARNINGS]) == 1


def test_a_loop_of_long_ago_costs_no_request_after_the_opening_batch(world):
    outcome = run_c4(world, list_pods(running(86_400), ended=86_700)).expect("PASS")
    assert WARNINGS not in outcome.facts
    assert set(world.sent[1:]) == set(Pods.control_plane.first_requests(world.cluster))


def test_an_unreadable_clock_does_not_stop_the_gate(world):
    world.silence(SERVER)
    run_gate(world, "C.4").expect("PASS")


def test_a_server_without_listed_pods_is_reported_as_not_checked(world):
    assert len(run_c4(world, Reply("")).expect("PASS").facts[WARNINGS]) == len(CPS)


def test_a_failed_query_is_unknown(world):
    run_c4(world, Reply(stderr="The connection was refused\n", rc=1)).expect("UNKNOWN")


def test_the_rows_of_kubectl_carry_the_statuses(world):
    statuses = json.dumps([{"name": "etcd", "ready": False, "restartCount": 9, "state": BACK_OFF}])
    cells = ["kube-system", f"etcd-{SERVER}", "1", "", "x", SERVER, "Running", "", "", "", ""]
    row = "\t".join([*cells, statuses])
    run_c4(world, Reply(f"{row}\n")).expect("FAIL", "9 restarts", waited=0.0)
