"""Tests of the checks that etcd has one leader and that every member has caught up."""

import json
from dataclasses import replace

import pytest

from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.queries.results import ParseError, Unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.etcd.status import (
    MAX_RAFT_LAG_ENTRIES,
    EtcdStatus,
    check_etcd_members_caught_up,
    check_etcd_version_matches,
    check_etcd_voter_condition,
    parse_member_statuses,
)
from selftests.components.captured import find_captures
from selftests.components.drill_world import build_drill_world
from selftests.components.texts import ADDRESSES, CPS, GET_NODES, IDS, items, node_object
from selftests.components.world import Reply, endpoint, endpoint_status_command, wetopi


def statuses(rows):
    return json.dumps(list(rows)) + "\n"


def failure(node):
    return (
        '{"level":"warn","msg":"retrying of unary invoker failed"}\n'
        f"Failed to get the status of endpoint https://{ADDRESSES[node]}:2379 "
        "(context deadline exceeded)\ncommand terminated with exit code 1\n"
    )


def build_status_world(**changed):
    """Return a healthy fake cluster, with the status reply of the named nodes overridden."""
    world = build_drill_world()
    for node in CPS:
        world.say(node, endpoint_status_command(node), Reply(statuses(map(endpoint, CPS))))
    for node, reply in changed.items():
        name = node.replace("_", "-")
        world.say(name, endpoint_status_command(name), reply)
    return world


def check_caught_up(world, *names):
    cluster = wetopi()
    parsed = EtcdStatus(cluster, world).via_all_servers()
    return check_etcd_members_caught_up(
        parsed, cluster, [cluster.node(name) for name in names or CPS]
    )


def test_a_healthy_cluster_has_caught_up():
    assert check_caught_up(build_status_world()) == ()


@pytest.mark.parametrize(
    ("rows", "expected_text"),
    [
        ([endpoint(node, leader=0) for node in CPS], "no reachable etcd member is the leader"),
        (
            [
                endpoint("rke-cp01"),
                endpoint("rke-cp02", leader=IDS["rke-cp02"]),
                endpoint("rke-cp03"),
            ],
            "do not agree on a leader",
        ),
        ([endpoint("rke-cp01"), endpoint("rke-cp02", raftTerm=4), endpoint("rke-cp03")], "term 4"),
        (
            [
                endpoint("rke-cp01"),
                endpoint("rke-cp02", raftAppliedIndex=989),
                endpoint("rke-cp03"),
            ],
            "rke-cp02 is 11 entries behind",
        ),
        (
            [endpoint("rke-cp01"), endpoint("rke-cp02", isLearner=True), endpoint("rke-cp03")],
            "rke-cp02 is a learner",
        ),
        (
            [endpoint("rke-cp01"), endpoint("rke-cp02", errors=["NOSPACE"]), endpoint("rke-cp03")],
            "rke-cp02 reports the error `NOSPACE`",
        ),
        (
            [endpoint("rke-cp01"), endpoint("rke-cp02", cluster_id=7), endpoint("rke-cp03")],
            "2 separate etcd clusters respond",
        ),
        ([endpoint("rke-cp01"), endpoint("rke-cp03")], "rke-cp02 has no started member"),
    ],
)
def test_each_status_problem_is_reported(rows, expected_text):
    findings = check_caught_up(build_status_world(rke_cp01=Reply(statuses(rows))))
    assert any(
        expected_text in finding and "seen from rke-cp01" in finding for finding in findings
    ), findings


@pytest.mark.parametrize("behind", [0, MAX_RAFT_LAG_ENTRIES, -50])
def test_a_small_lag_is_tolerated(behind):
    rows = [endpoint("rke-cp01"), endpoint("rke-cp02", raftAppliedIndex=1000 - behind)]
    assert (
        check_caught_up(build_status_world(rke_cp01=Reply(statuses([*rows, endpoint("rke-cp03")]))))
        == ()
    )


def test_an_unreachable_member_is_named():
    rows = statuses([endpoint("rke-cp01"), endpoint("rke-cp03")])
    findings = check_caught_up(build_status_world(rke_cp01=Reply(rows, failure("rke-cp02"), 1)))
    assert [finding.observed for finding in findings] == [
        "rke-cp01 cannot get the status of etcd on rke-cp02"
    ]


def test_a_stopped_member_is_ignored_if_only_the_others_are_checked():
    rows = statuses([endpoint("rke-cp01"), endpoint("rke-cp03")])
    world = build_status_world(
        rke_cp01=Reply(rows, failure("rke-cp02"), 1),
        rke_cp02=Reply(stderr="Error from server (NotFound): pods not found\n", rc=1),
        rke_cp03=Reply(rows, failure("rke-cp02"), 1),
    )
    assert check_caught_up(world, "rke-cp01", "rke-cp03") == ()
    assert check_caught_up(world)


@pytest.mark.parametrize(
    "reply",
    [
        Reply(silent="rke-cp01: no answer"),
        Reply(stderr="error dialing backend: x\n", rc=1),
        Reply(statuses(map(endpoint, CPS)), rc=1),
        Reply(statuses(map(endpoint, CPS)), failure("rke-cp02"), 0),
        Reply("[]\n"),
        Reply("null\n"),
        Reply("no JSON"),
    ],
)
def test_unreadable_status_is_inconclusive(reply):
    with pytest.raises(InconclusiveError, match="rke-cp01"):
        check_caught_up(build_status_world(rke_cp01=reply))


def test_all_unreachable_members_are_reported():
    stderr = "".join(failure(node) for node in CPS)
    findings = check_caught_up(build_status_world(rke_cp01=Reply("null\n", stderr, 1)))
    assert len(findings) == 3


def test_a_node_that_was_not_queried_is_inconclusive():
    with pytest.raises(InconclusiveError, match="rke-cp02: etcd was not queried"):
        check_etcd_members_caught_up((), wetopi(), [wetopi().node("rke-cp02")])


@pytest.mark.parametrize("file", ["etcd.out", "etcd-3.6.14.out"])
def test_captured_statuses_are_parsed(file):
    captures = find_captures(file, r"endpoint status --cluster -w json$")
    complete = [capture for capture in captures if capture.stdout.endswith("]\n")]
    assert complete
    for capture in complete:
        parsed = parse_member_statuses(capture.stdout)
        assert sum(status.is_leader for status in parsed) == 1
        assert all(status.db_size > 0 and not status.errors for status in parsed)


def test_a_member_without_a_leader_is_parsed():
    (capture,) = find_captures("etcd-3.6.14.out", r"endpoint status -w json$")[:1]
    (status,) = parse_member_statuses(capture.stdout)
    assert (status.leader, status.is_leader, status.errors) == (
        0,
        False,
        ("etcdserver: no leader",),
    )


@pytest.mark.parametrize(
    "row",
    [
        endpoint("rke-cp01", raftAppliedIndex=-1),
        endpoint("rke-cp01", raftAppliedIndex="1"),
        endpoint("rke-cp01", cluster_id=0),
        {"Endpoint": "x"},
    ],
)
def test_impossible_numbers_are_refused(row):
    with pytest.raises(ParseError):
        parse_member_statuses(statuses([row]))


def test_one_member_twice_is_refused():
    with pytest.raises(ParseError, match="twice"):
        parse_member_statuses(statuses([endpoint("rke-cp01"), endpoint("rke-cp01")]))


@pytest.mark.parametrize(
    ("condition", "expected_text"),
    [
        (("True", "MemberNotLearner"), ""),
        (("False", "MemberIsLearner"), "EtcdIsVoter is False (`MemberIsLearner`)"),
        (("False", "NotAMember"), "`NotAMember`"),
        (("Unknown", "x"), "EtcdIsVoter is Unknown"),
        (None, "no EtcdIsVoter condition"),
    ],
)
def test_the_voter_condition_must_be_true(condition, expected_text):
    item = node_object("rke-cp02")
    if condition:
        status, reason = condition
        item["status"]["conditions"].append(
            {"type": "EtcdIsVoter", "status": status, "reason": reason}
        )
    world = build_drill_world()
    world.say("rke-cp01", GET_NODES, Reply(items([item])))
    cluster = wetopi()
    registered = Nodes(cluster, world).via_kubectl()
    findings = check_etcd_voter_condition(registered, [cluster.node("rke-cp02")])
    assert bool(findings) is bool(expected_text)
    assert expected_text in "".join(findings)


def test_a_node_that_is_not_registered_does_not_vote():
    world = build_drill_world()
    world.say("rke-cp01", GET_NODES, Reply(items([])))
    findings = check_etcd_voter_condition(
        Nodes(wetopi(), world).via_kubectl(), wetopi().control_planes
    )
    assert [finding.observed for finding in findings] == [
        f"{name} is not registered" for name in CPS
    ]


def test_an_unknown_view_does_not_hide_findings():
    world = build_status_world(
        rke_cp01=Reply(silent="gone"), rke_cp02=Reply(statuses([endpoint("rke-cp01")]))
    )
    assert isinstance(EtcdStatus(wetopi(), world).via_all_servers()[0].cluster_status, Unknown)
    assert check_caught_up(world)


def test_the_etcd_version_must_match_the_pin():
    def check_version(world, **versions):
        parsed = EtcdStatus(wetopi(), world).via_all_servers()
        return check_etcd_version_matches(parsed, replace(wetopi(), versions=versions))

    gone = Reply(silent="gone")
    assert check_version(build_status_world(rke_cp01=gone), etcd="v3.6.14") == ()
    older = Reply(statuses([endpoint("rke-cp02", version="3.5.9")]))
    (finding,) = check_version(build_status_world(rke_cp01=older), etcd="3.6.14")
    assert "runs etcd `3.5.9`, the inventory pins 3.6.14" in finding
    silent = build_status_world(**dict.fromkeys(CPS, gone))
    assert check_version(silent) == ()
    with pytest.raises(InconclusiveError, match="gone"):
        check_version(silent, etcd="3.6.14")
