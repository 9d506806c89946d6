"""Tests that B.2 and C.3 require keepalived to be exactly loaded, active and running."""

import pytest

from selftests.components.gate_runner import run_gate
from selftests.components.texts import NO_UNIT, SHOW_KEEPALIVED, unit
from selftests.components.world import Reply, assign_vip, healthy

KILLED = {"ActiveState": "failed", "SubState": "failed", "Result": "signal"}
world = pytest.fixture(healthy, name="world")


@pytest.mark.parametrize(
    ("state", "verdict", "expected_text"),
    [
        ({}, "PASS", ""),
        (KILLED, "FAIL", "failed (failed), result signal"),
        ({"ActiveState": "inactive", "SubState": "dead"}, "FAIL", "inactive (dead)"),
        ({"ActiveState": "activating", "SubState": "auto-restart"}, "FAIL", "activating"),
        ({"ActiveState": "reloading", "SubState": "reload"}, "FAIL", "reloading"),
        ({"ActiveState": "active", "SubState": "exited"}, "FAIL", "active (exited)"),
        ({"LoadState": "masked"}, "FAIL", "masked"),
        (NO_UNIT, "FAIL", "not installed"),
    ],
)
@pytest.mark.parametrize(("gate", "node"), [("B.2", ""), ("C.3", "rke-cp01")])
def test_keepalived_states(gate, node, state, verdict, expected_text):
    world = healthy()
    world.say("rke-cp01", SHOW_KEEPALIVED, Reply(unit("keepalived.service", **state)))
    run_gate(world, gate, node).expect(verdict, expected_text)


@pytest.mark.parametrize(
    "reply",
    [
        Reply("inactive\n", rc=3),
        Reply(""),
        Reply("active\n"),
        Reply(unit("other.service")),
        Reply(unit("keepalived.service") + "\n" + unit("keepalived.service")),
        Reply(unit("keepalived.service", NRestarts="many")),
        Reply(unit("keepalived.service", ActiveState="")),
        Reply(stderr="Failed to connect to bus: No such file or directory\n", rc=1),
        Reply(stderr="System has not been booted with systemd as init system\n", rc=1),
        Reply(unit("keepalived.service"), rc=255),
    ],
)
def test_a_unit_that_cannot_be_read_is_unknown(world, reply):
    world.say("rke-cp01", SHOW_KEEPALIVED, reply)
    assert run_gate(world, "B.2").verdict == "UNKNOWN"
    assert run_gate(world, "C.3", "rke-cp01").verdict == "UNKNOWN"


def test_a_killed_keepalived_that_left_its_address_fails_everywhere(world):
    assign_vip(world, "rke-cp01", "rke-cp02")
    world.say("rke-cp01", SHOW_KEEPALIVED, Reply(unit("keepalived.service", **KILLED)))
    run_gate(world, "C.3", "rke-cp01").expect("FAIL", "result signal", "2 nodes hold the VIP")
    assert run_gate(world, "B.2").verdict == "FAIL"


def test_a_killed_keepalived_that_still_holds_the_address_alone_fails(world):
    world.say("rke-cp01", SHOW_KEEPALIVED, Reply(unit("keepalived.service", **KILLED)))
    assert run_gate(world, "B.3").verdict == "PASS"
    assert run_gate(world, "C.3", "rke-cp01").verdict == "FAIL"
    assert run_gate(world, "C.3", "rke-cp02").verdict == "PASS"


def test_a_stopped_keepalived_fails_even_if_another_server_is_unreachable(world):
    world.silence("rke-cp03")
    stopped = unit("keepalived.service", ActiveState="inactive", SubState="dead")
    world.say("rke-cp02", SHOW_KEEPALIVED, Reply(stopped))
    assert run_gate(world, "C.3", "rke-cp02").verdict == "FAIL"
    assert run_gate(world, "C.3", "rke-cp01").verdict == "UNKNOWN"
