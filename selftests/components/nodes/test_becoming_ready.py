"""D.5 and D2.nodes: what is waited for, and what must hold."""

import pytest

from rke2_acceptance.components.nodes.node_heartbeat import NodeHeartbeat
from rke2_acceptance.components.nodes.readiness import StableReadinessCheck
from rke2_acceptance.queries.polling import poll_until
from rke2_acceptance.queries.settling import check_eventually, node_ready_policy
from selftests.components.deciding import Time, decide
from selftests.components.joined import LIST_NODES, LONG_AGO, at, joined
from selftests.components.world import Reply

WORKER = "rke-platform01"
GATES = [("D.5", WORKER), ("D2.nodes", "")]
both = pytest.mark.parametrize(("gate", "node"), GATES, ids=["D.5", "D2.nodes"])
world = pytest.fixture(joined, name="world")


@both
def test_what_is_not_ready_at_first_is_waited_for(world, gate, node):
    """Ready after nine minutes, every answer takes two seconds."""
    world.slow = 2.0
    becomes_ready(world, 540)
    decided = decide(world, gate, node).expect("PASS")
    assert 600 <= decided.waited <= 620


@both
def test_what_never_becomes_ready_fails_at_the_limit(world, gate, node):
    world.ready(WORKER, "False", at(-3600))
    decided = decide(world, gate, node).expect("FAIL", waited=600)
    text = decided.text[:400]
    assert f"{WORKER} is not Ready since 2026-11-30T11:00:00Z (False, Why: because)" in text
    assert "next: its Cilium agent: kubectl" in text
    assert "600 s, 61 looks" in text


@both
@pytest.mark.parametrize(("when", "verdict", "waited"), [(599, "PASS", 660), (605, "FAIL", 600)])
def test_what_comes_at_the_last_moment_is_watched_beyond_the_limit(
    gate, node, when, verdict, waited
):
    world = joined()
    becomes_ready(world, when)
    decide(world, gate, node).expect(verdict, waited=waited)


def used_up(world, sign):
    """D.5 when the gates before it have waited as long as all of them may."""
    time = Time()
    world.clock = lambda: time.now

    def wait(*args, shared, within, **rest):
        within = 0.0 if shared else within
        return poll_until(*args, within=within, clock=world.clock, sleep=time.sleep, **rest)

    node, limits = world.cluster.node(WORKER), world.cluster.limits
    staying = StableReadinessCheck(limits)
    return check_eventually(
        lambda: staying([sign(node)]), wait, node_ready_policy(limits), "it is Ready"
    )


def test_a_limit_that_others_used_up_takes_no_watch_from_a_young_ready(world):
    world.ready(WORKER, "True", at(-3))
    assert used_up(world, NodeHeartbeat(world.cluster, world).for_node.polling()) == ()


def test_a_limit_that_others_used_up_makes_no_old_answer_count(world):
    vitals = NodeHeartbeat(world.cluster, world)
    world.ready(WORKER, "False")
    vitals.for_node(world.cluster.node(WORKER))
    world.ready(WORKER)
    assert used_up(world, vitals.for_node.polling()) == ()
    world.ready(WORKER, "False")
    world.forget()
    found = used_up(world, vitals.for_node.polling())
    assert found[-1] == "600 s, 2 looks, always the same (limits.nodes_ready)"


@both
def test_what_flaps_fails(world, gate, node):

    def flap(world, now):
        up = int(now // 3) % 2 == 0
        world.ready(WORKER, "True" if up else "False", at(now // 3 * 3))

    world.happens = flap
    decided = decide(world, gate, node).expect("FAIL")
    assert "it flaps: Ready was lost" in decided.text[:400]


@both
def test_what_flaps_between_the_looks_fails(world, gate, node):
    """Ready at each look, but never the same Ready."""
    world.happens = lambda world, now: world.ready(WORKER, "True", at(now - 3))
    decide(world, gate, node).expect("FAIL", f"{WORKER} is Ready only since")


@both
@pytest.mark.parametrize("since", [-30, None, 3600])
def test_a_young_ready_is_watched_until_it_has_held(world, gate, node, since):
    """Also one that has no time, or one in the future: the clock was set back since."""
    world.ready(WORKER, "True", None if since is None else at(since))
    decide(world, gate, node).expect("PASS", waited=40 if since == -30 else 60)


@both
def test_a_short_silence_in_the_middle_of_a_wait_is_forgiven(world, gate, node):
    becomes_ready(world, 100)
    ready = world.happens

    def silence(world, now):
        ready(world, now)
        quiet = Reply(silent="no answer within 20 s")
        body = {LIST_NODES: quiet, f"{LIST_NODES}/{WORKER}": quiet}
        world.bodies = body if 40 <= now < 80 else {}

    world.happens = silence
    assert decide(world, gate, node).verdict == "PASS"


@both
def test_silence_at_the_end_of_a_wait_is_unknown(world, gate, node):
    world.ready(WORKER, "False")

    def silence(world, now):
        quiet = Reply(silent="the VIP does not answer within 20 s")
        world.bodies = {LIST_NODES: quiet, f"{LIST_NODES}/{WORKER}": quiet} if now > 590 else {}

    world.happens = silence
    decided = decide(world, gate, node)
    assert decided.verdict == "UNKNOWN"
    assert "the VIP does not answer within 20 s; 600 s, 61 looks" in decided.text


def becomes_ready(world, when):
    def happens(world, now):
        ready = now >= when
        world.ready(WORKER, "True" if ready else "False", at(when) if ready else LONG_AGO)

    world.happens = happens
