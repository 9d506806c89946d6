"""Tests that D.5 and D2.nodes require a Ready condition, a fresh Lease and no bad taint."""

import pytest

from rke2_acceptance.cluster.queries.requests import ConnectionRejected, KubeGet
from selftests.components.gate_runner import run_gate
from selftests.components.joined import (
    CLOCK,
    LIST_LEASES,
    LIST_NODES,
    NODES,
    at,
    build_joined_world,
    node_object,
)
from selftests.components.world import AT, Reply

WORKER = "rke-platform01"
GATES = [("D.5", WORKER), ("D2.nodes", "")]
for_both_gates = pytest.mark.parametrize(("gate", "node"), GATES, ids=["D.5", "D2.nodes"])
world = pytest.fixture(build_joined_world, name="world")


@for_both_gates
def test_a_healthy_cluster_passes_at_once(gate, node):
    run_gate(build_joined_world(), gate, node).expect("PASS", waited=0.0)


@for_both_gates
@pytest.mark.parametrize(
    ("break_", "expected_text"),
    [
        (lambda world: world.ready(WORKER, "Unknown"), "systemctl status 'rke2-*'"),
        (lambda world: world.nodes.pop(WORKER), "is not registered"),
        (lambda world: world.nodes[WORKER]["status"].pop("conditions"), "no Ready condition"),
        (lambda world: world.renewed_ago.update({WORKER: 1200.0}), "has not renewed its Lease"),
        (lambda world: world.renewed_ago.update({WORKER: 61.0}), "by the node's clock, limit 60 s"),
        (lambda world: world.renewed_ago.update({WORKER: None}), "never renewed a Lease"),
        *(
            (lambda world, key=key: world.taint(WORKER, {"key": key, "effect": "NoExecute"}), key)
            for key in (
                "node.cilium.io/agent-not-ready",
                "node.kubernetes.io/not-ready",
                "node.kubernetes.io/unreachable",
            )
        ),
    ],
)
def test_every_sign_of_an_unready_node_fails(world, gate, node, break_, expected_text):
    break_(world)
    outcome = run_gate(world, gate, node).expect("FAIL", WORKER)
    assert expected_text in outcome.text[:400]
    assert "next: " in outcome.text[:400]


@for_both_gates
def test_a_lease_is_compared_with_the_clock_that_wrote_it(world, gate, node):
    world.ahead[WORKER] = -7200.0
    world.ready(WORKER, "True", at(-7200 - 600))
    world.renewed_ago[WORKER] = 30.0
    assert run_gate(world, gate, node).verdict == "PASS"
    world.renewed_ago[WORKER] = 90.0
    assert run_gate(world, gate, node).verdict == "FAIL"


@for_both_gates
def test_a_lease_renewed_in_the_future_is_unknown(world, gate, node):
    world.renewed_ago[WORKER] = -30.0
    run_gate(world, gate, node).expect("UNKNOWN", "timedatectl", waited=0.0)
    world.renewed_ago[WORKER] = -1.5
    assert run_gate(world, gate, node).verdict == "PASS"


@for_both_gates
@pytest.mark.parametrize(
    "reply",
    [
        Reply(silent=f"{WORKER}: no answer within 15 s"),
        Reply("yesterday\n"),
        Reply(rc=1, stderr="date: invalid option\n"),
        Reply(rc=127, stderr="bash: date: command not found\n"),
        Reply(raw=b"\xff"),
    ],
)
def test_without_the_nodes_clock_it_is_unknown(world, gate, node, reply):
    world.say(WORKER, CLOCK, reply)
    run_gate(world, gate, node).expect("UNKNOWN", WORKER, waited=0.0)


@for_both_gates
def test_an_unreachable_clock_does_not_hide_a_failure(world, gate, node):
    world.say(WORKER, CLOCK, Reply(silent=f"{WORKER}: no answer within 15 s"))
    world.ready(WORKER, "False")
    assert run_gate(world, gate, node).verdict == "FAIL"


@for_both_gates
@pytest.mark.parametrize(
    "body",
    [
        Reply(silent="no answer within 20 s"),
        Reply('{"kind":"Status","message":"etcdserver: leader changed"}', rc=500),
        Reply('{"kind":"Status","reason":"Forbidden","message":"no"}', rc=403),
        Reply('{"kind":"Status","reason":"NotFound","message":"page not found"}', rc=404),
        Reply("<html>"),
        Reply('{"kind":"NodeList"}'),
        ConnectionRejected(KubeGet("", 1), "refused", AT, 0.1),
    ],
)
@pytest.mark.parametrize("listing", [LIST_NODES, LIST_LEASES])
def test_an_unavailable_api_is_unknown(world, gate, node, body, listing):
    world.bodies = {listing: body, f"{listing}/{WORKER}": body}
    run_gate(world, gate, node).expect("UNKNOWN", waited=0.0)


def test_d5_checks_only_the_given_worker(world):
    world.ready("rke-platform02", "False")
    world.say("rke-platform02", CLOCK, Reply(silent="rke-platform02: no answer within 15 s"))
    assert run_gate(world, "D.5", WORKER).verdict == "PASS"
    assert run_gate(world, "D2.nodes").verdict == "FAIL"


@pytest.mark.parametrize(
    ("address", "text"),
    [
        ("10.72.0.99", "is registered but not in the inventory"),
        ("10.72.0.21", "is not in the inventory, but has the address of rke-cp01"),
    ],
)
def test_a_foreign_node_fails_at_once(world, address, text):
    world.nodes["ubuntu"] = node_object(NODES[0])
    world.nodes["ubuntu"]["metadata"]["name"] = "ubuntu"
    world.nodes["ubuntu"]["status"]["addresses"][0]["address"] = address
    outcome = run_gate(world, "D2.nodes")
    assert (outcome.verdict, outcome.waited) == ("FAIL", 0.0)
    assert f"node `ubuntu` {text}" in outcome.text


def test_an_empty_node_list_fails(world):
    world.nodes.clear()
    outcome = run_gate(world, "D2.nodes").expect("FAIL")
    assert all(f"{name} is not registered" in outcome.text for name in NODES)


@pytest.mark.parametrize("name", ["rke-cp02", "rke-platform03"])
def test_a_failed_unit_fails_even_if_the_node_is_ready(world, name):
    world.unit(name, ActiveState="failed", SubState="failed")
    outcome = run_gate(world, "D2.nodes").expect("FAIL")
    unit = "rke2-server" if name == "rke-cp02" else "rke2-agent"
    assert f"{name}: {unit}.service is loaded, failed" in outcome.text


def test_a_unit_on_an_unreachable_node_is_unknown(world):
    world.silence("rke-cp03")
    run_gate(world, "D2.nodes").expect("UNKNOWN", waited=0.0)


def test_a_cordoned_node_is_ready(world):
    world.nodes[WORKER]["spec"]["unschedulable"] = True
    world.taint(WORKER, {"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"})
    assert run_gate(world, "D2.nodes").verdict == "PASS"
    assert run_gate(world, "D.6", WORKER).verdict == "FAIL"


@pytest.mark.parametrize(
    ("key", "hint"),
    [
        ("node.kubernetes.io/unreachable", "kubectl describe node"),
        ("node.cilium.io/agent-not-ready", "Cilium agent"),
    ],
)
def test_only_ciliums_own_taint_is_blamed_on_cilium(world, key, hint):
    world.taint(WORKER, {"key": key, "effect": "NoExecute"})
    run_gate(world, "D.5", WORKER).expect("FAIL", hint)


@pytest.mark.parametrize(("name", "warning_count"), [(WORKER, 1), ("rke-cp01", 0)])
def test_a_cordoned_worker_passes_with_a_warning(world, name, warning_count):
    world.nodes[name].setdefault("spec", {})["unschedulable"] = True
    warnings = run_gate(world, "D2.nodes").expect("PASS").facts.get("remarks", [])
    assert sum(f"{name} is cordoned" in warning for warning in warnings) == warning_count


@pytest.mark.parametrize("condition", ["DiskPressure", "MemoryPressure", "PIDPressure"])
@pytest.mark.parametrize(("status", "verdict"), [("True", "FAIL"), ("False", "PASS")])
def test_a_node_under_pressure_fails(condition, status, verdict):
    world = build_joined_world()
    world.nodes[WORKER]["status"]["conditions"].append({"type": condition, "status": status})
    run_gate(world, "D2.nodes").expect(verdict)
