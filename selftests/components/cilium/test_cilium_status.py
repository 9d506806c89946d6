"""Tests of E.2, which compares `cilium status` with the inventory and the API."""

import json
from dataclasses import replace

import pytest

from rke2_acceptance.cluster.inventory.parts import Part
from selftests.components.cilium.verdicts import expect
from selftests.components.gate_runner import run_gate
from selftests.components.installed import OPS, STATUS, build_cilium_world, status
from selftests.components.world import Reply

NO_PROBLEMS = {"Errors": None, "Warnings": None, "Disabled": False}
RELAY = {"hubble-relay": {"hubble-relay": NO_PROBLEMS}}


def run_gate_with_status(**changes):
    world = build_cilium_world()
    world.status(**changes)
    return run_gate(world, "E.2")


def agents(desired, ready, available):
    counts = {"Type": "DaemonSet", "Desired": desired, "Ready": ready, "Available": available}
    return {"cilium": counts}


def problems_for(component, pod, **problems):
    return {component: {pod: {**NO_PROBLEMS, **problems}}}


@pytest.mark.parametrize(
    ("changes", "verdict", "message"),
    [
        ({"pod_state": agents(3, 3, 3)}, "FAIL", "Desired 3, Ready 3, Available 3 agents, but 6"),
        ({"pod_state": agents(6, 5, 6)}, "FAIL", "Ready 5 agents"),
        ({"pod_state": agents(6, 6, 5)}, "FAIL", "Available 5 agents"),
        ({"pod_state": agents(7, 7, 7)}, "FAIL", "Desired 7"),
        ({"pod_state": agents(0, 0, 0)}, "FAIL", "Desired 0"),
        ({"pod_state": {}}, "FAIL", "finds no DaemonSet cilium"),
        ({"pod_state": None}, "FAIL", "finds no DaemonSet cilium"),
        ({"errors": {**RELAY, **problems_for("cilium", "cilium-1", Errors=[{}])}}, "FAIL",
         "`cilium cilium-1` has 1 error"),
        ({"errors": {**RELAY, **problems_for("cilium", "cilium-1", Warnings=[{}, {}])}}, "FAIL",
         "has 2 warnings"),
        ({"errors": {**RELAY, **problems_for(
            "cilium-operator", "cilium-operator", Errors=["down"])}},
         "FAIL", "`cilium-operator` has 1 error (`down`)"),
        ({"errors": problems_for("hubble-relay", "hubble-relay", Errors=[{}])}, "FAIL",
         "`hubble-relay` has 1 error"),
        ({"errors": problems_for("hubble-relay", "hubble-relay", Disabled=True)}, "FAIL",
         "hubble-relay is disabled"),
        ({"errors": {**RELAY, **problems_for("cilium-envoy", "cilium-envoy", Disabled=True)}},
         "PASS", ""),
        ({"errors": {}}, "UNKNOWN", "does not mention hubble-relay"),
        ({"errors": None}, "UNKNOWN", "does not mention hubble-relay"),
        ({"collection_errors": [{}]}, "UNKNOWN", "could not collect 1 part"),
        ({"collection_errors": None}, "PASS", ""),
        ({"errors": problems_for("hubble-relay", "hubble-relay", Errors={})}, "UNKNOWN", ""),
        ({"pod_state": {"cilium": {"Desired": "6", "Ready": 6, "Available": 6}}}, "UNKNOWN", ""),
        ({"pod_state": {"cilium": {"Desired": 6}}}, "UNKNOWN", ""),
    ],
)  # fmt: skip
def test_status(changes, verdict, message):
    run_gate_with_status(**changes).expect(verdict, message)


@pytest.mark.parametrize(
    ("reply", "verdict"),
    [
        (Reply("    /¯¯\\\n /¯¯\\__/¯¯\\    Cilium:   OK\n"), "UNKNOWN"),
        (Reply(""), "UNKNOWN"),
        (Reply("", "Error: unable to create Kubernetes client: no such file\n", 1), "UNKNOWN"),
        (Reply(json.dumps(status()), "Error: status check failed: [EOF]\n", 1), "UNKNOWN"),
        (Reply(json.dumps(status()), "W1130 noise\n"), "PASS"),
        (Reply(stderr="bash: /home/ubuntu/bin/cilium: No such file or directory\n", rc=127),
         "UNKNOWN"),
        (Reply(silent="ops01: no answer within 300 s"), "UNKNOWN"),
        (Reply("{}"), "UNKNOWN"),
        (Reply("[]"), "UNKNOWN"),
        (Reply(json.dumps(status()), cut=1), "UNKNOWN"),
    ],
)  # fmt: skip
def test_unusable_output_is_inconclusive(world, reply, verdict):
    world.say(OPS, STATUS, reply)
    expect(world, "E.2", verdict)


@pytest.mark.parametrize("part", ["pod_state", "errors", "cilium_status"])
def test_terminal_escapes_in_names_are_sanitized(part):
    hostile = {"\x1b[2J\x07" + "x" * 9000: "neither object nor null"}
    outcome = run_gate_with_status(**{part: hostile if part != "cilium_status" else {"x": hostile}})
    assert outcome.is_printable()
    assert len(outcome.text) < 2000


def test_the_finding_includes_the_agents_own_errors():
    failing = {"consecutive-failure-count": 7, "last-failure-msg": "no route"}
    agent_status = {
        "cilium": {"state": "Ok", "msg": "1.20.1"},
        "hubble": {"state": "Failure", "msg": "\x1b[31mdown"},
        "cluster": {"ciliumHealth": {"state": "Warning", "msg": "slow"}},
        "controllers": [{"name": "sync", "status": failing}, {"name": "x", "status": None}],
    }
    outcome = run_gate_with_status(
        errors={**RELAY, **problems_for("cilium", "cilium-1", Errors=[{}, {}])},
        cilium_status={"cilium-1": agent_status, "cilium-2": None},
    )
    assert outcome.verdict == "FAIL"
    assert "hubble: \\x1b[31mdown" in outcome.text
    assert "health: slow" in outcome.text


def test_the_agent_count_must_equal_the_joined_nodes(world):
    for name in ("rke-platform01", "rke-platform02", "rke-platform03"):
        del world.nodes[name]
    world.status(pod_state=agents(3, 3, 3))
    expect(world, "E.2", "PASS")
    world.status(pod_state=agents(6, 6, 6))
    expect(world, "E.2", "FAIL")


def test_a_node_outside_the_inventory_is_named(world):
    world.nodes["stranger"] = {**world.nodes["rke-platform01"], "metadata": {"name": "stranger"}}
    world.status(pod_state=agents(7, 7, 7))
    expect(world, "E.2", "FAIL", "`stranger` is not in the inventory")


def test_the_api_must_agree(world):
    world.remove("cilium-5")
    expect(world, "E.2", "FAIL", "no pod on rke-platform03")
    world.say(OPS, STATUS, Reply(silent="ops01: no answer within 300 s"))
    expect(world, "E.2", "FAIL")


def test_starting_agents_are_waited_for(world):
    starting, good = (Reply(json.dumps(status(pod_state=agents(6, n, n)))) for n in (4, 6))
    world.say(OPS, STATUS, starting)
    world.later(100, lambda: world.say(OPS, STATUS, good))
    outcome = expect(world, "E.2", "PASS")
    assert 100 <= outcome.waited < 120


def test_agents_that_never_start_fail_at_the_timeout(world):
    world.status(pod_state=agents(6, 4, 4))
    outcome = expect(world, "E.2", "FAIL")
    assert outcome.waited == world.cluster.limits.cilium_status


@pytest.mark.parametrize(
    ("ready", "failed", "verdict"), [(1, 1, "PASS"), (0, 1, "FAIL"), (1, 0, "FAIL")]
)
def test_the_error_about_a_failed_pod_is_ignored_once_it_is_replaced(ready, failed, verdict):
    relay = {"Desired": 1, "Ready": ready, "Available": ready}

    outcome = run_gate_with_status(
        pod_state=agents(6, 6, 6) | {"hubble-relay": relay},
        phase_count={"hubble-relay": {"Running": 1, "Failed": failed}},
        errors=problems_for("hubble-relay", "hubble-relay-old", Errors=[{}]),
    )

    outcome.expect(verdict)


@pytest.mark.parametrize(
    "errors", [{}, problems_for("hubble-relay", "hubble-relay", Disabled=True)]
)
def test_the_relay_is_not_demanded_without_hubble(errors):
    world = build_cilium_world()
    world.cluster = replace(world.cluster, parts=world.cluster.parts - {Part.HUBBLE})
    world.status(errors=errors)
    run_gate(world, "E.2").expect("PASS")
