"""The guard of a restore fails health, which then advises no start."""

from rke2_acceptance.components.nodes.restore_guard import FOLLOW_THE_RESTORE
from rke2_acceptance.lab.model.actions import run_rke2_killall
from selftests.health.harness import fault

GUARD = fault("restore-guard", node="rke-cp02")


def stop_two_servers(world):
    for name in ("rke-cp02", "rke-cp03"):
        run_rke2_killall(world, world.hosts[name])


def test_a_guard_fails_health_although_rke2_runs(lab):
    assert lab.run("H13", GUARD).levels == {"H13.restore-guard rke-cp02": "FAIL"}


def test_members_that_a_restore_has_stopped_are_not_to_be_started(lab):
    result = lab.run("H10", GUARD, stop_two_servers)
    assert "H10.quorum etcd" in result.levels
    assert {step for finding in result.findings for step in finding.fix} == {FOLLOW_THE_RESTORE}
