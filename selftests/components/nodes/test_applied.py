"""Tests that B.7 and B.8 check only the servers where RKE2 is applied."""

import pytest

from rke2_acceptance.components.nodes.rke2 import Rke2
from rke2_acceptance.components.secrets.encryption import get_encryption_defer_reason
from selftests.components.gate_runner import run_gate
from selftests.components.texts import CPS, FIND_CONFIG, SHOW_SERVER, unit
from selftests.components.world import Reply, healthy


@pytest.mark.parametrize("gate", ["B.7", "B.8"])
def test_only_applied_servers_are_checked(gate):
    world = healthy(CPS[:1])
    assert run_gate(world, gate).verdict == "PASS"
    for node in CPS[1:]:
        assert set(world.commands(node)) == {SHOW_SERVER, FIND_CONFIG}


@pytest.mark.parametrize("gate", ["B.7", "B.8"])
def test_the_gate_fails_if_rke2_is_not_applied_anywhere(gate):
    run_gate(healthy_but_empty(), gate).expect("FAIL", "RKE2 is not applied on any server")


def healthy_but_empty():
    world, other = healthy(CPS[:1]), healthy(CPS[1:2])
    for (host, command), replies in other.replies.items():
        if host == "rke-cp01":
            world.say(host, command, *replies)
    return world


@pytest.mark.parametrize("gate", ["B.7", "B.8"])
def test_an_unreachable_server_is_unknown(gate):
    world = healthy(CPS[:1])
    world.silence("rke-cp03", reason="rke-cp03: no answer within 10 s")
    run_gate(world, gate).expect("UNKNOWN", "rke-cp03: no answer within 10 s")


@pytest.mark.parametrize(
    ("active", "deferred"),
    [("inactive", True), ("failed", True), ("active", False), ("activating", False)],
)
def test_a_server_that_was_started_by_hand_has_secrets(active, deferred):
    """0.8 is deferred if RKE2 is not applied anywhere, unless a server is running anyway."""
    world = healthy_but_empty()
    state = unit("rke2-server.service", ActiveState=active, UnitFileState="disabled")
    world.say("rke-cp02", SHOW_SERVER, Reply(state))
    applied = Rke2(world.cluster, world).applied_servers()
    assert applied.is_empty
    assert bool(get_encryption_defer_reason(applied, world.cluster)) is deferred
