"""A member that etcd still counts is one problem, and not the fault of the healthy servers."""

from dataclasses import replace

import pytest

from rke2_acceptance.lab.components.etcd.etcd import EtcdMember
from selftests.operations.health.harness import fault
from selftests.operations.health.node_changes import SERVER

pytestmark = pytest.mark.thorough


def assert_one_removable_member(lab, change):
    results = lab.run_all(["H8", "H10"], change)
    findings = [finding for result in results.values() for finding in result.findings]
    assert {(finding.where, finding.cause) for finding in findings} == {
        ("etcd", "extra etcd member")
    }
    assert results["H10"].verdict == "FAIL"
    return results["H10"].findings[0].fix[-1]


def test_a_member_of_a_deleted_server(lab):
    assert "member remove" in assert_one_removable_member(lab, fault("etcd-extra-member"))


def test_a_member_that_never_started(lab):
    assert "member remove" in assert_one_removable_member(lab, fault("etcd-unstarted"))


def test_the_old_member_of_a_rebuilt_server(lab):
    def add_old_member(world):
        world.etcd[0].members.append(EtcdMember(0xABC, f"{SERVER}-0123abcd", "old", "10.72.0.24"))

    assert assert_one_removable_member(lab, add_old_member).endswith("member remove abc")


def test_removal_is_not_advised_for_a_server_that_the_inventory_lacks(lab):
    def forget_server(cluster):
        return replace(cluster, nodes=tuple(node for node in cluster.nodes if node.name != SERVER))

    result = lab.run("H10", adapt=forget_server)
    assert "an extra member, which is running" in result.text
    assert "member remove" not in result.text


def test_a_stopped_server_is_not_a_leftover(lab):
    result = lab.run("H10", fault("etcd-member-down", node=SERVER))
    assert "H10.stopped" in result.codes
    assert "extra member" not in result.text
