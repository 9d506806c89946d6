"""D.5 and D2.nodes: Ready in the full sense, and staying so."""

import pytest

from rke2_acceptance.queries.requests import ConnectionRejected, KubeGet
from selftests.components.deciding import decide
from selftests.components.joined import (
    CLOCK,
    LIST_LEASES,
    LIST_NODES,
    NODES,
    at,
    joined,
    node_object,
)
from selftests.components.world import AT, Reply

WORKER = "rke-platform01"
GATES = [("D.5", WORKER), ("D2.nodes", "")]
both = pytest.mark.parametrize(("gate", "node"), GATES, ids=["D.5", "D2.nodes"])
world = pytest.fixture(joined, name="world")


@both
def test_a_healthy_cluster_passes_at_once(gate, node):
    decide(joined(), gate, node).expect("PASS", waited=0.0)


@both
@pytest.mark.parametrize(
    ("break_", "says"),
    [
        (lambda world: world.ready(WORKER, "Unknown"), "systemctl status 'rke2-*'"),
        (lambda world: world.nodes.pop(WORKER), "is not registered"),
        (lambda world: world.nodes[WORKER]["status"].pop("conditions"), "no Ready condition"),
        (lambda world: world.renewed_ago.update({WORKER: 1200.0}), "has not renewed its Lease"),
        (lambda world: world.renewed_ago.update({WORKER: 61.0}), "by its own clock, at most 60 s"),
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
def test_ready_is_more_than_the_word(world, gate, node, break_, says):
    break_(world)
    decided = decide(world, gate, node).expect("FAIL", WORKER)
    assert says in decided.text[:400]
    assert "next: " in decided.text[:400]


@both
def test_a_lease_is_compared_with_the_clock_that_wrote_it(world, gate, node):
    world.ahead[WORKER] = -7200.0
    world.ready(WORKER, "True", at(-7200 - 600))
    world.renewed_ago[WORKER] = 30.0
    assert decide(world, gate, node).verdict == "PASS"
    world.renewed_ago[WORKER] = 90.0
    assert decide(world, gate, node).verdict == "FAIL"


@both
def test_a_lease_of_the_future_is_unknown(world, gate, node):
    world.renewed_ago[WORKER] = -30.0
    decide(world, gate, node).expect("UNKNOWN", "chrony", waited=0.0)
    world.renewed_ago[WORKER] = -1.5
    assert decide(world, gate, node).verdict == "PASS"


@both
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
    decide(world, gate, node).expect("UNKNOWN", WORKER, waited=0.0)


@both
def test_what_cannot_be_asked_hides_no_failure(world, gate, node):
    world.say(WORKER, CLOCK, Reply(silent=f"{WORKER}: no answer within 15 s"))
    world.ready(WORKER, "False")
    assert decide(world, gate, node).verdict == "FAIL"


@both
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
def test_an_api_that_does_not_answer_is_unknown(world, gate, node, body, listing):
    world.bodies = {listing: body, f"{listing}/{WORKER}": body}
    decide(world, gate, node).expect("UNKNOWN", waited=0.0)


def test_a_worker_is_judged_alone(world):
    world.ready("rke-platform02", "False")
    world.say("rke-platform02", CLOCK, Reply(silent="rke-platform02: no answer within 15 s"))
    assert decide(world, "D.5", WORKER).verdict == "PASS"
    assert decide(world, "D2.nodes").verdict == "FAIL"


def test_a_foreign_node_fails_at_once(world):
    world.nodes["ubuntu"] = node_object(NODES[0])
    world.nodes["ubuntu"]["metadata"]["name"] = "ubuntu"
    decided = decide(world, "D2.nodes")
    assert (decided.verdict, decided.waited) == ("FAIL", 0.0)
    assert "node `ubuntu` is registered and not in the inventory" in decided.text


def test_no_node_at_all_is_no_pass(world):
    world.nodes.clear()
    decided = decide(world, "D2.nodes").expect("FAIL")
    assert all(f"{name} is not registered" in decided.text for name in NODES)


@pytest.mark.parametrize("name", ["rke-cp02", "rke-platform03"])
def test_the_unit_must_run_beside_the_api(world, name):
    world.unit(name, ActiveState="failed", SubState="failed")
    decided = decide(world, "D2.nodes").expect("FAIL")
    unit = "rke2-server" if name == "rke-cp02" else "rke2-agent"
    assert f"{name}: {unit}.service is loaded, failed" in decided.text


def test_a_unit_that_cannot_be_asked_is_unknown(world):
    world.silence("rke-cp03")
    decide(world, "D2.nodes").expect("UNKNOWN", waited=0.0)


def test_a_cordoned_node_is_ready(world):
    world.nodes[WORKER]["spec"]["unschedulable"] = True
    world.taint(WORKER, {"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"})
    assert decide(world, "D2.nodes").verdict == "PASS"
    assert decide(world, "D.6", WORKER).verdict == "FAIL"
