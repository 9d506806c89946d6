"""Tests of B.3 and C.3, which check which server holds the VIP."""

import pytest

from selftests.components.gate_runner import run_gate
from selftests.components.texts import (
    ADDRS,
    CPS,
    CURL,
    FIND_CONFIG,
    SHOW_KEEPALIVED,
    SHOW_SERVER,
    VIP,
    unit,
)
from selftests.components.world import Reply, assign_vip, build_addresses_reply, healthy

REFUSED = Reply("\n000", rc=7)
world = pytest.fixture(healthy, name="world")


def run_both_gates(world):
    """Run B.3 and C.3, assert that their verdicts agree, and return the outcome of B.3."""
    verdicts = run_gate(world, "B.3"), run_gate(world, "C.3", "rke-cp03")
    assert verdicts[0].verdict == verdicts[1].verdict
    return verdicts[0]


@pytest.mark.parametrize(
    ("holders", "verdict", "expected_text"),
    [
        (["rke-cp01"], "PASS", ""),
        ([], "FAIL", "no server holds the VIP"),
        (["rke-cp01", "rke-cp02"], "FAIL", "2 nodes hold the VIP"),
        (list(CPS), "FAIL", "3 nodes hold the VIP"),
        (["rke-cp02"], "FAIL", "rke-cp01  priority 150, API ready"),
        (["rke-cp03"], "FAIL", "rke-cp03 holds the VIP 10.72.0.20, expected rke-cp01"),
    ],
)
def test_holders(world, holders, verdict, expected_text):
    assign_vip(world, *holders)
    run_both_gates(world).expect(verdict, expected_text)


def test_the_decoy_address_is_not_the_vip(world):
    world.say(
        "rke-cp01", ADDRS, build_addresses_reply("rke-cp01", "10.72.0.200/32", "10.72.0.201/32")
    )
    assert run_both_gates(world).verdict == "FAIL"


@pytest.mark.parametrize("where", ["eth1", "lo0", "keepalived.51"])
def test_the_vip_counts_on_any_interface(world, where):
    world.say("rke-cp02", ADDRS, build_addresses_reply("rke-cp02", VIP, interface=where))
    run_both_gates(world).expect("FAIL", f"rke-cp02  10.72.0.20/23 on {where}")


def test_a_wrong_prefix_is_held_and_recorded(world):
    world.say("rke-cp01", ADDRS, build_addresses_reply("rke-cp01", "10.72.0.20/32"))
    outcome = run_gate(world, "B.3").expect("PASS")
    assert outcome.facts["vip"] == ["rke-cp01: 10.72.0.20/32 on eth0"]


def test_server_without_a_ready_api_must_release_the_vip(world):
    world.say("rke-cp01", CURL, REFUSED)
    run_both_gates(world).expect("FAIL", "while its own API is not ready (refused)")
    assign_vip(world, "rke-cp02")
    assert run_both_gates(world).verdict == "PASS"
    assign_vip(world, "rke-cp03")
    assert run_both_gates(world).verdict == "FAIL"


@pytest.mark.parametrize(
    ("reply", "ready"),
    [
        (Reply("[-]etcd failed: reason withheld\nreadyz check failed\n\n500"), False),
        (Reply("Not Found\n404"), False),
        (Reply("\n000", rc=7), False),
        (Reply("\n000", rc=35), False),
        (Reply("\n000", rc=52), False),
        (Reply("\n000", rc=56), False),
        (Reply("\n000", rc=28), None),
        (Reply("\n000", rc=58), None),
        (Reply("\n000", rc=60), None),
        (Reply("\n000", rc=77), None),
        (Reply("Unauthorized\n401"), None),
        (Reply("ok\n403"), None),
        (Reply("fine\n200"), None),
        (Reply("ok\n\n200"), None),
        (Reply("ok"), None),
        (Reply("\n000"), None),
        (Reply(""), None),
        (Reply(stderr="sudo: curl: command not found\n", rc=1), None),
        (Reply(stderr="bash: line 1: sudo: command not found\n", rc=127), None),
        (Reply(stderr="sudo: a password is required\n", rc=1), None),
        (Reply(silent="rke-cp01: no answer within 15 s"), None),
        (Reply("ok\n200", cut=7), None),
    ],
)
def test_readiness_of_the_better_control_plane(world, reply, ready):
    """The second server may hold the VIP only if the first is known not to be ready."""
    assign_vip(world, "rke-cp02")
    world.say("rke-cp01", CURL, reply)
    assert run_both_gates(world).verdict == ("UNKNOWN" if ready is None else "PASS")


def test_unknown_api_of_a_lower_priority_server_is_ignored(world):
    world.silence("rke-cp03", CURL)
    assert run_both_gates(world).verdict == "PASS"


def test_unreachable_server_is_unknown_and_named(world):
    world.silence("rke-cp03")
    run_gate(world, "B.3").expect("UNKNOWN", "rke-cp03")


def test_two_holders_fail_although_the_third_server_is_unreachable(world):
    assign_vip(world, "rke-cp01", "rke-cp02")
    world.silence("rke-cp03")
    for outcome in (run_gate(world, "B.3"), run_gate(world, "C.3", "rke-cp03")):
        assert outcome.verdict == "FAIL"
        assert "2 nodes hold the VIP" in outcome.text


def test_no_holder_with_an_unreachable_server_is_unknown(world):
    assign_vip(world)
    world.silence("rke-cp02")
    assert run_gate(world, "B.3").verdict == "UNKNOWN"


@pytest.mark.parametrize(
    "reply",
    [
        Reply("[]"),
        Reply("[{}]"),
        Reply('[{"ifname": "eth0"}]'),
        Reply("{}"),
        Reply(""),
        Reply(stderr='Device "eth0" does not exist.\n', rc=1),
        Reply("bash: ip: command not found", rc=127),
        Reply(raw=b"\xff\xfe"),
        Reply('[{"ifname":"eth0","addr_info":[{"family":"inet","local":"10.72.0.20"}]}]'),
        Reply('[{"ifname":"e","addr_info":[{"family":"inet6","local":"fe80::1","prefixlen":64}]}]'),
    ],
)
def test_output_without_addresses_is_unknown(world, reply):
    world.say("rke-cp01", ADDRS, reply)
    assert run_both_gates(world).verdict == "UNKNOWN"


def test_no_api_and_no_holder_anywhere_fails(world):
    assign_vip(world)
    for node in CPS:
        world.say(node, CURL, REFUSED)
    assert run_both_gates(world).verdict == "FAIL"


def test_where_rke2_is_not_applied_no_api_is_ready():
    world = healthy(["rke-cp02"])
    assert run_gate(world, "B.3").verdict == "PASS"
    assign_vip(world, "rke-cp01")
    run_gate(world, "B.3").expect("FAIL", "RKE2 is not applied there")


@pytest.mark.parametrize("applied_by", ["unit", "file"])
def test_applied_server_that_cannot_be_queried_is_unknown(applied_by):
    world = healthy(["rke-cp02"])
    if applied_by == "unit":
        world.say("rke-cp01", SHOW_SERVER, Reply(unit("rke2-server.service")))
    else:
        world.say("rke-cp01", FIND_CONFIG, Reply("/etc/rancher/rke2/config.yaml\n"))
    assert run_gate(world, "B.3").verdict == "UNKNOWN"


def test_the_vip_may_be_moving_for_the_runbooks_ten_seconds(world):
    away, back = build_addresses_reply("rke-cp01"), build_addresses_reply("rke-cp01", VIP)
    world.say("rke-cp01", ADDRS, away, away, away, back)
    outcome = run_gate(world, "B.3").expect("PASS")
    assert 0 < outcome.waited - world.cluster.limits.vip_holds <= world.cluster.limits.vip_settle
    world = healthy()
    world.say("rke-cp01", ADDRS, *[away] * 40, back)
    run_gate(world, "B.3").expect("FAIL", waited=world.cluster.limits.vip_settle)


def test_connection_lost_during_the_wait_is_unknown(world):
    world.say(
        "rke-cp01",
        ADDRS,
        build_addresses_reply("rke-cp01"),
        Reply(silent="rke-cp01: the link is gone"),
    )
    run_gate(world, "B.3").expect("UNKNOWN", "the link is gone")


def test_finding_for_two_holders_has_all_its_fields(world):
    killed = unit("keepalived.service", ActiveState="failed", SubState="failed")
    world.say("rke-cp01", SHOW_KEEPALIVED, Reply(killed))
    assign_vip(world, "rke-cp01", "rke-cp02")
    (finding,) = run_gate(world, "B.3").text.findings
    assert (finding.observed, finding.expected) == ("2 nodes hold the VIP 10.72.0.20", "expected 1")
    assert finding.where == "rke-cp01, rke-cp02"
    assert finding.details == (
        "rke-cp01  10.72.0.20/23 on eth0   priority 150, API ready; stale unless keepalived runs",
        "rke-cp02  10.72.0.20/23 on eth0   wrong if keepalived runs on rke-cp01",
    )
    assert finding.hint.splitlines()[:2] == [
        "on rke-cp01, rke-cp02: systemctl status keepalived; sudo journalctl -u keepalived -n 50",
        "if it is dead on one, that VIP is the stale one",
    ]


def test_two_holders_are_not_both_told_to_release_the_vip(world):
    assign_vip(world, "rke-cp02", "rke-cp03")
    (finding,) = run_gate(world, "B.3").text.findings
    assert finding.details == (
        "each runs keepalived, so VRRP may be blocked",
        "rke-cp02  10.72.0.20/23 on eth0   only one server may have it",
        "rke-cp03  10.72.0.20/23 on eth0   only one server may have it",
        "rke-cp01 should have it (highest priority with a ready API)",
    )
