"""H24 fails if no server could take over the VIP from its holder."""

import pytest

from selftests.components.vip.test_fault_state import FAULT, write_journal
from selftests.operations.health.harness import fault, reply
from selftests.operations.rolls.report.builders import build_roll

SECOND, THIRD = "rke-cp02", "rke-cp03"


def absent(node):
    return fault("keepalived-absent", node=node)


def stopped(node):
    return fault("keepalived-stopped", node=node)


def in_fault(node):
    return reply(node, "journalctl.*keepalived.*-o json", write_journal([FAULT]).stdout)


def find_levels(result):
    return {row.where: row.level.value for row in result.findings if row.code == "H24.stopped"}


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ([absent(THIRD)], {THIRD: "WARN"}),
        ([absent(SECOND), absent(THIRD)], {SECOND: "FAIL", THIRD: "FAIL"}),
        ([in_fault(SECOND), absent(THIRD)], {SECOND: "FAIL", THIRD: "FAIL"}),
    ],
)
def test_one_server_may_stay_out_of_vrrp(lab, changes, expected):
    assert find_levels(lab.run("H24", *changes, keepalived=None)) == expected


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ([stopped(THIRD)], {}),
        ([in_fault(THIRD)], {THIRD: "WARN"}),
        ([in_fault(SECOND), stopped(THIRD)], {SECOND: "FAIL", THIRD: "FAIL"}),
    ],
)
def test_a_sound_design_needs_a_standby_too(lab, changes, expected):
    assert find_levels(lab.run("H24", *changes)) == expected


def test_a_roll_leaves_the_standby_to_its_own_gate(lab):
    result = lab.run("H24", in_fault(SECOND), in_fault(THIRD), roll=build_roll())
    assert find_levels(result) == {SECOND: "WARN", THIRD: "WARN"}


@pytest.mark.parametrize(("event", "level"), [("reserved", "WARN"), ("node-passed", "FAIL")])
def test_a_roll_needs_a_standby_after_its_last_node(lab, event, level):
    agent = "rke-platform01"
    roll = build_roll((event, agent), nodes=[agent], kind="restart")
    result = lab.run("H24", in_fault(SECOND), in_fault(THIRD), roll=roll)
    assert find_levels(result) == {SECOND: level, THIRD: level}
