"""The guard of a restore fails health, which then advises no start."""

from rke2_acceptance.components.nodes.restore_guard import FOLLOW_THE_RESTORE
from rke2_acceptance.lab.model.actions import run_rke2_killall
from selftests.operations.health.harness import fault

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


def test_a_full_etcd_is_not_to_be_compacted_during_a_restore(lab):
    result = lab.run("H7", GUARD, fault("etcd-alarm"))
    assert "H7.nospace etcd" in result.levels
    assert {step for finding in result.findings for step in finding.fix} == {FOLLOW_THE_RESTORE}


def stop_one_server(world):
    run_rke2_killall(world, world.hosts["rke-cp03"])


def test_a_server_is_restarted_for_its_certificates_only_with_quorum_to_spare(lab):
    expiring = fault("certificates-end", node="rke-cp01")
    command = "on rke-cp01: sudo systemctl restart rke2-server"
    assert command in lab.run("H1", expiring).text
    text = lab.run("H1", expiring, stop_one_server).text
    assert command not in text
    assert "could not be confirmed that etcd can do without this node" in text


def test_frozen_servers_are_named_and_are_not_to_be_started(lab):
    assert "FROZEN" in lab.run("H13", fault("frozen-drill")).text
    result = lab.run("H10", fault("frozen-drill"))
    assert {step for finding in result.findings for step in finding.fix} == {FOLLOW_THE_RESTORE}
