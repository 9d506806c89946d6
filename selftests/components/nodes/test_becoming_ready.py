"""Tests of how D.5 and D2.nodes wait for a node to become Ready and to stay Ready."""

import pytest

from rke2_acceptance.cluster.queries.polling import check_eventually, node_ready_policy, poll_until
from rke2_acceptance.components.nodes.readiness import NodeHeartbeat, StableReadinessCheck
from selftests.components.gate_runner import FakeClock, run_gate
from selftests.components.joined import LIST_NODES, LONG_AGO, at, build_joined_world
from selftests.components.world import Reply

WORKER = "rke-platform01"
GATES = [("D.5", WORKER), ("D2.nodes", "")]
for_both_gates = pytest.mark.parametrize(("gate", "node"), GATES, ids=["D.5", "D2.nodes"])
world = pytest.fixture(build_joined_world, name="world")


@for_both_gates
def test_the_gate_waits_for_a_node_to_become_ready(world, gate, node):
    """The node becomes Ready after nine minutes, and every response takes two seconds."""
    world.slow = 2.0
    becomes_ready(world, 540)
    outcome = run_gate(world, gate, node).expect("PASS")
    assert 600 <= outcome.waited <= 620


@for_both_gates
def test_a_node_that_never_becomes_ready_fails_at_the_timeout(world, gate, node):
    world.ready(WORKER, "False", at(-3600))
    outcome = run_gate(world, gate, node).expect("FAIL", waited=600)
    text = outcome.text[:400]
    assert f"{WORKER} is not Ready since 2026-11-30T11:00:00Z (False, Why: because)" in text
    assert "next: check its Cilium agent: kubectl" in text
    assert "600 s, 61 attempts" in text


@for_both_gates
@pytest.mark.parametrize(("when", "verdict", "waited"), [(599, "PASS", 660), (605, "FAIL", 600)])
def test_a_node_that_is_ready_just_in_time_is_watched_past_the_timeout(
    gate, node, when, verdict, waited
):
    world = build_joined_world()
    becomes_ready(world, when)
    run_gate(world, gate, node).expect(verdict, waited=waited)


def check_with_timeout_used_up(world, poll_heartbeat):
    """Run D.5's check as if earlier gates had used up the shared timeout."""
    time = FakeClock()
    world.clock = lambda: time.now

    def wait(*args, shared, within, **rest):
        within = 0.0 if shared else within
        return poll_until(*args, within=within, clock=world.clock, sleep=time.sleep, **rest)

    node, limits = world.cluster.node(WORKER), world.cluster.limits
    check_stable = StableReadinessCheck(limits)
    return check_eventually(
        lambda: check_stable([poll_heartbeat(node)]), wait, node_ready_policy(limits), "it is Ready"
    )


def test_a_used_up_timeout_does_not_shorten_the_stability_check(world):
    world.ready(WORKER, "True", at(-3))
    assert (
        check_with_timeout_used_up(world, NodeHeartbeat(world.cluster, world).for_node.polling())
        == ()
    )


def test_a_used_up_timeout_does_not_reuse_a_cached_result(world):
    heartbeats = NodeHeartbeat(world.cluster, world)
    world.ready(WORKER, "False")
    heartbeats.for_node(world.cluster.node(WORKER))
    world.ready(WORKER)
    assert check_with_timeout_used_up(world, heartbeats.for_node.polling()) == ()
    world.ready(WORKER, "False")
    world.forget()
    findings = check_with_timeout_used_up(world, heartbeats.for_node.polling())
    assert findings[-1] == "600 s, 2 attempts, no change (limits.nodes_ready)"


@for_both_gates
def test_a_flapping_node_fails(world, gate, node):

    def flap(world, now):
        up = int(now // 3) % 2 == 0
        world.ready(WORKER, "True" if up else "False", at(now // 3 * 3))

    world.happens = flap
    outcome = run_gate(world, gate, node).expect("FAIL")
    assert "it is flapping: Ready was lost" in outcome.text[:400]


@for_both_gates
def test_a_node_that_flaps_between_polls_fails(world, gate, node):
    """The node is Ready at every poll, but its transition time keeps changing."""
    world.happens = lambda world, now: world.ready(WORKER, "True", at(now - 3))
    run_gate(world, gate, node).expect("FAIL", f"{WORKER} has been Ready only since")


@for_both_gates
@pytest.mark.parametrize("since", [-30, None, 3600])
def test_a_recently_ready_node_is_watched_until_it_is_stable(world, gate, node, since):
    """This includes a condition with no time, or a future one after the clock was set back."""
    world.ready(WORKER, "True", None if since is None else at(since))
    run_gate(world, gate, node).expect("PASS", waited=40 if since == -30 else 60)


@for_both_gates
def test_a_short_api_outage_during_the_wait_is_tolerated(world, gate, node):
    becomes_ready(world, 100)
    ready = world.happens

    def silence(world, now):
        ready(world, now)
        timeout = Reply(silent="no answer within 20 s")
        body = {LIST_NODES: timeout, f"{LIST_NODES}/{WORKER}": timeout}
        world.bodies = body if 40 <= now < 80 else {}

    world.happens = silence
    assert run_gate(world, gate, node).verdict == "PASS"


@for_both_gates
def test_an_api_outage_at_the_end_of_the_wait_is_unknown(world, gate, node):
    world.ready(WORKER, "False")

    def silence(world, now):
        timeout = Reply(silent="the VIP does not answer within 20 s")
        world.bodies = {LIST_NODES: timeout, f"{LIST_NODES}/{WORKER}": timeout} if now > 590 else {}

    world.happens = silence
    outcome = run_gate(world, gate, node)
    assert outcome.verdict == "UNKNOWN"
    assert "the VIP does not answer within 20 s; the last conclusive poll found: " in outcome.text
    assert "; 600 s, 61 attempts" in outcome.text


def becomes_ready(world, when):
    def happens(world, now):
        ready = now >= when
        world.ready(WORKER, "True" if ready else "False", at(when) if ready else LONG_AGO)

    world.happens = happens


@pytest.mark.parametrize("message", ["PLEG is not healthy", "container runtime is down"])
def test_a_container_runtime_fault_is_not_blamed_on_cilium(world, message):
    world.ready(WORKER, "False", at(-3600))
    world.nodes[WORKER]["status"]["conditions"][0]["message"] = message
    outcome = run_gate(world, "D.5", WORKER).expect("FAIL", "journalctl")
    assert "Cilium" not in outcome.text
