"""Gates, health checks and rolls judge etcd's members by the same rules."""

from dataclasses import replace

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.etcd.etcd import Etcd
from rke2_acceptance.components.etcd.status import MemberState
from rke2_acceptance.operations.disruption.control_plane import check_leader_and_alarms
from selftests.components.texts import etcdctl
from selftests.components.world import Reply, healthy

FOLLOWER = MemberState(node="a", has_leader=True, cluster_id=1, leader=2, term=5)
LEADER = replace(FOLLOWER, node="b", is_leader=True)
SILENT = MemberState(node="b", responds=False)


@pytest.mark.parametrize(
    ("members", "expected"),
    [
        ([FOLLOWER, LEADER], []),
        ([FOLLOWER, SILENT], ["no reachable etcd member is the leader"]),
        ([replace(FOLLOWER, term=4), LEADER], ["etcd's members do not agree on a leader"]),
        ([replace(FOLLOWER, cluster_id=9), LEADER], ["2 separate etcd clusters respond"]),
        ([replace(SILENT, node="c", is_learner=True), LEADER], ["etcd on c is a learner"]),
        ([SILENT], ["no etcd member responds"]),
    ],
)
def test_a_roll_requires_one_term_and_a_leader_that_responds(members, expected):
    assert [finding.observed for finding in check_leader_and_alarms(members)] == expected


def test_the_leader_may_be_the_member_that_a_roll_leaves_out():
    assert check_leader_and_alarms([FOLLOWER], allow_absent_leader=True) == ()
    leaderless = replace(FOLLOWER, has_leader=False, leader=0)
    assert check_leader_and_alarms([leaderless], allow_absent_leader=True)


def test_a_healthy_report_with_a_failing_exit_status_is_inconclusive():
    world = healthy()
    report = '[{"endpoint": "https://127.0.0.1:2379", "health": true}]'
    world.say("rke-cp01", etcdctl("rke-cp01", "endpoint health"), Reply(report, rc=1))
    with pytest.raises(InconclusiveError, match="contradicts"):
        Etcd(world.cluster, world).is_member_healthy(world.cluster.first_control_plane)
