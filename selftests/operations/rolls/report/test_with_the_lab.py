"""Health and the drills find a roll that another process has opened on the lab."""

import pytest

from selftests.operations.rolls.report.builders import TARGET
from selftests.session.suite import suite


@pytest.mark.thorough
def test_an_open_roll_is_excused_by_health_and_blocks_drills(tmp_path):
    inventory = "--lab-inventory=inventories/examples/load-balancer.yaml"
    target = ["--lab", inventory, f"--reports={tmp_path}"]
    for marker, option in {
        "upgrade_before": f"--to={TARGET}",
        "upgrade_next": "--node=server-1",
        "upgrade_node": "--node=server-1",
    }.items():
        step = suite("-m", marker, option, *target)
        assert step.status == 0, step.text
    health = suite("-m", "health", "--check=H15", *target)
    assert health.status == 0, health.text
    assert "excused: " in health.text
    assert "excused by the upgrade roll" in health.text
    assert "rke2-acceptance upgrade status --lab" in health.text
    drill = suite("--gate=C.6", "--authorize=ana", *target)
    assert drill.status != 0
    assert "no drill may run while the upgrade roll" in drill.text
