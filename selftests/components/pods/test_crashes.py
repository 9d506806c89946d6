"""Tests that one good poll does not pass a container that has just crashed."""

import json
from dataclasses import replace
from datetime import timedelta

import pytest

from rke2_acceptance.cluster.queries import milestones
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.records.applylog.canonical_json import format_timestamp
from rke2_acceptance.records.applylog.record import LineKind, LogLine
from selftests.components.argocd import test_argocd
from selftests.components.gate_runner import run_gate
from selftests.components.installed import build_cilium_world
from selftests.components.joined import CLOCK, at, build_joined_world, build_pod_list
from selftests.components.world import AT, Reply

POD_PREFIXES = {
    "E.3": "cilium-",
    "E.4": "operator-",
    "D2.coredns": "coredns-",
    "D2.autoscaler": "autoscaler-",
    "D2.metrics": "metrics-",
    "D2.operator": "operator-",
    "D2.relay": "relay-",
    "D2.agents": "cilium-",
    "D2.kube-proxy": "kube-proxy-",
}
world = pytest.fixture(build_joined_world, name="world")


def restart(world, prefix="operator-", *, started=-5, exit_code=1, reason="Error"):
    """Restart a pod's first container at that second of the gate, by its node's clock."""
    pod = world.pod(prefix)
    started += world.ahead[pod["spec"]["nodeName"]]
    status = pod["status"]["containerStatuses"][0]
    status["restartCount"] = status.get("restartCount", 0) + 1
    status["state"] = {"running": {"startedAt": at(started)}}
    end = {"exitCode": exit_code, "reason": reason, "finishedAt": at(started - 1)}
    status["lastState"] = {"terminated": end}
    return pod


def list_operators(world):
    return [pod for pod in world.pods if pod["metadata"]["name"].startswith("operator-")]


def get_operator_node(world):
    return world.pod("operator-")["spec"]["nodeName"]


def build_drill_lines(target, begin, end, step=milestones.BEGIN):
    """Return the log of an earlier run's drill, between those seconds of the gate."""
    steps = [
        (begin, {"gate": "C.6", "step": step, "host": target}),
        (end, {"gate": "C.6", "step": milestones.RECOVERED}),
        (0, {"gate": None, "step": "release the lock"}),
    ]
    return [
        LogLine(1, format_timestamp(AT + timedelta(seconds=s)), "run", LineKind.STEP, "", "", step)
        for s, step in steps
    ]


@pytest.mark.parametrize("gate", POD_PREFIXES)
def test_a_gate_waits_until_a_restarted_container_is_old_enough(world, gate):
    restart(world, POD_PREFIXES[gate])
    run_gate(world, gate).expect("PASS", waited=40.0)


@pytest.mark.parametrize(
    ("is_ready", "verdict", "waited"), [(True, "PASS", 40.0), (False, "FAIL", 0.0)]
)
def test_argo_cd_is_awaited_only_after_a_crash(world, is_ready, verdict, waited):
    world.pods = build_pod_list(list(map(test_argocd.pod, test_argocd.NAMES)))["items"]
    world.pod("argocd-redis")["spec"]["nodeName"] = "rke-platform01"
    crashed = restart(world, "argocd-redis")
    crashed["status"]["containerStatuses"][0]["ready"] = is_ready
    path = "/api/v1/namespaces/argocd/pods"
    world.bodies[path] = Reply(json.dumps(build_pod_list(world.pods)))
    body = json.dumps({"kind": "Pod", **crashed})
    world.bodies[f"{path}/{crashed['metadata']['name']}"] = Reply(body)
    run_gate(world, "G.1").expect(verdict, waited=waited)


@pytest.mark.parametrize("spent", [280, 300])
def test_the_waits_of_earlier_gates_do_not_fail_a_restarted_container(world, spent):
    restart(world, "relay-")
    run_gate(world, "D2.relay", spent=spent).expect("PASS", waited=40.0)


def shorten_the_limit(world):
    limits = replace(world.cluster.limits, reboot_residue=10.0, trial_poll=5.0)
    world.cluster = replace(world.cluster, limits=limits)


def test_the_limit_of_a_gate_does_not_cut_the_wait_short(world):
    shorten_the_limit(world)
    restart(world, "relay-")
    run_gate(world, "D2.relay").expect("PASS", waited=pytest.approx(40.0, abs=5))


def test_a_container_that_restarts_after_the_limit_gets_its_full_time(world):
    shorten_the_limit(world)
    first, second = (pod["metadata"]["name"] for pod in list_operators(world))
    restart(world, first, started=0)
    world.later(40, lambda: restart(world, second, started=40))
    run_gate(world, "D2.operator").expect("PASS", waited=pytest.approx(87.5, abs=3))


def test_another_exit_after_the_limit_still_fails(world):
    shorten_the_limit(world)
    restart(world, "relay-")
    world.later(30, lambda: restart(world, "relay-", started=30))
    run_gate(world, "D2.relay").expect("FAIL", "has exited again")


def test_the_longer_wait_gives_no_other_fault_more_time(world):
    shorten_the_limit(world)
    first, second = list_operators(world)
    restart(world, first["metadata"]["name"])
    world.later(28, lambda: second["status"]["containerStatuses"][0].update(ready=False))
    run_gate(world, "D2.operator").expect("FAIL", "not Ready", waited=pytest.approx(30, abs=1))


def test_a_pod_that_is_not_ready_gets_only_the_rest_of_the_shared_timeout(world):
    restart(world, "relay-")["status"]["containerStatuses"][0]["ready"] = False
    run_gate(world, "D2.relay", spent=280).expect("FAIL", waited=20.0)


@pytest.mark.parametrize(("started", "waited"), [(-3600, 0.0), (-5, 40.0)])
def test_the_permission_to_list_pods_is_enough(world, started, waited):
    name = restart(world, started=started)["metadata"]["name"]
    world.bodies[f"/api/v1/namespaces/kube-system/pods/{name}"] = Reply("{}", rc=403)
    run_gate(world, "D2.operator").expect("PASS", waited=waited)


def test_a_healthy_gate_neither_waits_nor_sends_another_request(world):
    run_gate(world, "D2.operator").expect("PASS", waited=0.0)
    assert len(world.sent) == 1


@pytest.mark.parametrize(
    "change",
    [
        {"started": -45},
        {"exit_code": 0, "reason": "Completed"},
        {"exit_code": 255, "reason": "Unknown"},
    ],
)
def test_an_old_crash_a_clean_exit_and_a_reboot_cost_no_wait(world, change):
    restart(world, **change)
    run_gate(world, "D2.operator").expect("PASS", waited=0.0)


def test_init_containers_and_jobs_are_exempt(world):
    pod = restart(world)
    pod["metadata"]["ownerReferences"] = [{"kind": "Job", "name": "job", "uid": "1"}]
    run_gate(world, "D2.operator").expect("PASS", waited=0.0)
    status = restart(world, "coredns-")["status"]
    status["initContainerStatuses"] = status["containerStatuses"]
    status["containerStatuses"] = [{"name": "other", "ready": True}]
    run_gate(world, "D2.coredns").expect("PASS", waited=0.0)


def test_another_exit_fails_at_once_although_the_pod_is_ready_again(world):
    restart(world)
    world.later(20, lambda: restart(world, started=19, exit_code=2))
    outcome = run_gate(world, "D2.operator")
    outcome.expect(
        "FAIL", "has exited again", "2 restarts", "status 2", "--previous -c ", waited=20.0
    )


def test_another_exit_fails_at_once_during_the_back_off(world):
    status = restart(world)["status"]["containerStatuses"][0]
    back_off = {"ready": False, "state": {"waiting": {"reason": "CrashLoopBackOff"}}}
    world.later(10, lambda: status.update(back_off))
    outcome = run_gate(world, "D2.operator").expect("FAIL", "has exited again", waited=10.0)
    assert "--previous" not in outcome.text


def test_the_list_of_an_earlier_poll_does_not_prove_the_uptime(world):
    def crash_after_the_list(*_):
        if len(world.sent) == 2:
            restart(world, started=0)

    restart(world, started=-60)
    world.happens = crash_after_the_list
    run_gate(world, "D2.operator").expect("PASS", waited=50.0)


@pytest.mark.parametrize("ahead", [-600, 600])
@pytest.mark.parametrize(("started", "waited"), [(-5, 40.0), (-50, 0.0)])
def test_the_age_is_measured_by_the_clock_of_the_node(world, ahead, started, waited):
    world.ahead[get_operator_node(world)] = ahead
    restart(world, started=started)
    run_gate(world, "D2.operator").expect("PASS", waited=waited)


def test_an_unreadable_clock_is_read_once_and_the_wait_still_ends(world):
    world.say(get_operator_node(world), CLOCK, Reply(silent="no route to host"))
    restart(world, started=3600)
    run_gate(world, "D2.operator").expect("PASS", waited=50.0)
    assert sum(isinstance(request, HostCommand) for request in world.sent) == 1


@pytest.mark.parametrize("ahead", [0, 600])
@pytest.mark.parametrize(
    ("drill", "waited"),
    [
        pytest.param(("rke-cp03", -30, -2), 0.0, id="a-server-was-stopped"),
        pytest.param(("", -30, -2, milestones.RUNNING_TEST), 0.0, id="a-drill-of-the-user"),
        pytest.param(("rke-platform03", -30, -2), 40.0, id="another-worker-was-rebooted"),
        pytest.param(("rke-cp03", -60, -20), 40.0, id="the-drill-had-ended"),
        pytest.param(("rke-cp03", -2, -1), 40.0, id="the-drill-had-not-begun"),
    ],
)
def test_only_an_exit_that_a_drill_can_have_caused_is_exempt(world, ahead, drill, waited):
    world.ahead[get_operator_node(world)] = ahead
    restart(world)
    outcome = run_gate(world, "D2.operator", log_lines=build_drill_lines(*drill))
    outcome.expect("PASS", waited=waited)


@pytest.mark.parametrize(("pause", "waited"), [("1m20s", 0.0), ("5m0s", 0.0), ("40s", 300.0)])
@pytest.mark.parametrize(
    ("gate", "prefix"), [("E.2", "relay-"), ("E.2", "cilium-"), ("E.4", "operator-")]
)
def test_phase_e_does_not_wait_beside_a_crash_loop(gate, prefix, pause, waited):
    world = build_cilium_world()
    world.status(errors={"hubble-relay": {"hubble-relay": {"Errors": ["1 pods are not ready"]}}})
    status = restart(world, prefix)["status"]["containerStatuses"][0]
    waiting = {"reason": "CrashLoopBackOff", "message": f"back-off {pause} restarting failed"}
    status |= {"ready": False, "state": {"waiting": waiting}}
    run_gate(world, gate).expect("FAIL", waited=waited)
