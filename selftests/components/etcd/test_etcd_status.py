"""One leader, and every member caught up with it."""

import json
from dataclasses import replace

import pytest

from rke2_acceptance.components.etcd.status import (
    MAX_RAFT_LAG_ENTRIES,
    EtcdStatus,
    check_etcd_members_caught_up,
    check_etcd_version_matches,
    check_etcd_voter_condition,
    parse_member_statuses,
)
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.kube.nodes import Nodes
from rke2_acceptance.queries.results import ParseError, Unknown
from selftests.components.captured import like
from selftests.components.drilling import drilled
from selftests.components.texts import ADDRESSES, CPS, GET_NODES, IDS, items, node_object
from selftests.components.world import Reply, endpoint, question, wetopi


def statuses(rows):
    return json.dumps(list(rows)) + "\n"


def failure(node):
    return (
        '{"level":"warn","msg":"retrying of unary invoker failed"}\n'
        f"Failed to get the status of endpoint https://{ADDRESSES[node]}:2379 "
        "(context deadline exceeded)\ncommand terminated with exit code 1\n"
    )


def standing(**changed):
    world = drilled()
    for node in CPS:
        world.say(node, question(node), Reply(statuses(map(endpoint, CPS))))
    for node, reply in changed.items():
        name = node.replace("_", "-")
        world.say(name, question(name), reply)
    return world


def judged(world, *names):
    cluster = wetopi()
    seen = EtcdStatus(cluster, world).via_all_servers()
    return check_etcd_members_caught_up(
        seen, cluster, [cluster.node(name) for name in names or CPS]
    )


def test_a_healthy_cluster_has_caught_up():
    assert judged(standing()) == ()


@pytest.mark.parametrize(
    ("rows", "says"),
    [
        ([endpoint(node, leader=0) for node in CPS], "no etcd member that answers is the leader"),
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
            "rke-cp02 complains of `NOSPACE`",
        ),
        (
            [endpoint("rke-cp01"), endpoint("rke-cp02", cluster_id=7), endpoint("rke-cp03")],
            "2 etcd clusters answer",
        ),
        ([endpoint("rke-cp01"), endpoint("rke-cp03")], "rke-cp02 has no started member"),
    ],
)
def test_what_speaks_against_it(rows, says):
    found = judged(standing(rke_cp01=Reply(statuses(rows))))
    assert any(says in finding and "seen from rke-cp01" in finding for finding in found), found


@pytest.mark.parametrize("behind", [0, MAX_RAFT_LAG_ENTRIES, -50])
def test_members_are_asked_one_after_another_so_a_few_entries_are_no_lag(behind):
    rows = [endpoint("rke-cp01"), endpoint("rke-cp02", raftAppliedIndex=1000 - behind)]
    assert judged(standing(rke_cp01=Reply(statuses([*rows, endpoint("rke-cp03")])))) == ()


def test_a_member_that_does_not_answer_is_named():
    rows = statuses([endpoint("rke-cp01"), endpoint("rke-cp03")])
    found = judged(standing(rke_cp01=Reply(rows, failure("rke-cp02"), 1)))
    assert [finding.observed for finding in found] == [
        "rke-cp01 says that etcd on rke-cp02 gives no status"
    ]


def test_a_stopped_member_is_expected_when_only_the_others_are_asked_for():
    rows = statuses([endpoint("rke-cp01"), endpoint("rke-cp03")])
    world = standing(
        rke_cp01=Reply(rows, failure("rke-cp02"), 1),
        rke_cp02=Reply(stderr="Error from server (NotFound): pods not found\n", rc=1),
        rke_cp03=Reply(rows, failure("rke-cp02"), 1),
    )
    assert judged(world, "rke-cp01", "rke-cp03") == ()
    assert judged(world)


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
def test_what_cannot_be_read_is_undecided(reply):
    with pytest.raises(InconclusiveError, match="rke-cp01"):
        judged(standing(rke_cp01=reply))


def test_nobody_answers():
    stderr = "".join(failure(node) for node in CPS)
    found = judged(standing(rke_cp01=Reply("null\n", stderr, 1)))
    assert len(found) == 3


def test_a_node_that_was_not_asked_is_undecided():
    with pytest.raises(InconclusiveError, match="rke-cp02: etcd was not asked"):
        check_etcd_members_caught_up((), wetopi(), [wetopi().node("rke-cp02")])


@pytest.mark.parametrize("file", ["etcd.out", "etcd-3.6.14.out"])
def test_the_captures_are_understood(file):
    captures = like(file, r"endpoint status --cluster -w json$")
    whole = [capture for capture in captures if capture.stdout.endswith("]\n")]
    assert whole
    for capture in whole:
        seen = parse_member_statuses(capture.stdout)
        assert sum(each.is_leader for each in seen) == 1
        assert all(each.db_size > 0 and not each.errors for each in seen)


def test_a_member_without_a_leader_says_so():
    (capture,) = like("etcd-3.6.14.out", r"endpoint status -w json$")[:1]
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
    ("condition", "says"),
    [
        (("True", "MemberNotLearner"), ""),
        (("False", "MemberIsLearner"), "EtcdIsVoter is False (`MemberIsLearner`)"),
        (("False", "NotAMember"), "`NotAMember`"),
        (("Unknown", "x"), "EtcdIsVoter is Unknown"),
        (None, "no condition EtcdIsVoter"),
    ],
)
def test_the_condition_of_a_voter(condition, says):
    item = node_object("rke-cp02")
    if condition:
        status, reason = condition
        item["status"]["conditions"].append(
            {"type": "EtcdIsVoter", "status": status, "reason": reason}
        )
    world = drilled()
    world.say("rke-cp01", GET_NODES, Reply(items([item])))
    cluster = wetopi()
    registered = Nodes(cluster, world).via_kubectl()
    found = check_etcd_voter_condition(registered, [cluster.node("rke-cp02")])
    assert bool(found) is bool(says)
    assert says in "".join(found)


def test_a_node_that_is_not_registered_does_not_vote():
    world = drilled()
    world.say("rke-cp01", GET_NODES, Reply(items([])))
    found = check_etcd_voter_condition(
        Nodes(wetopi(), world).via_kubectl(), wetopi().control_planes
    )
    assert [finding.seen for finding in found] == [f"{name} is not registered" for name in CPS]


def test_an_unknown_view_stands_beside_what_was_found():
    world = standing(
        rke_cp01=Reply(silent="gone"), rke_cp02=Reply(statuses([endpoint("rke-cp01")]))
    )
    assert isinstance(EtcdStatus(wetopi(), world).via_all_servers()[0].cluster_status, Unknown)
    assert judged(world)


def test_the_pinned_version():
    def found(world, **versions):
        seen = EtcdStatus(wetopi(), world).via_all_servers()
        return check_etcd_version_matches(seen, replace(wetopi(), versions=versions))

    gone = Reply(silent="gone")
    assert found(standing(rke_cp01=gone), etcd="v3.6.14") == ()
    older = Reply(statuses([endpoint("rke-cp02", version="3.5.9")]))
    (finding,) = found(standing(rke_cp01=older), etcd="3.6.14")
    assert "runs etcd `3.5.9`, the inventory pins 3.6.14" in finding
    silent = standing(**dict.fromkeys(CPS, gone))
    assert found(silent) == ()
    with pytest.raises(InconclusiveError, match="gone"):
        found(silent, etcd="3.6.14")
