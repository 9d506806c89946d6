"""The limits of the decisions that let a roll or a drill go on, without a lab."""

from datetime import UTC, datetime

import pytest

from rke2_acceptance.cluster.queries.context import VALUES
from rke2_acceptance.drills.authorization import Authorization
from rke2_acceptance.operations.roll_checks.context import _check_quorum
from rke2_acceptance.operations.roll_checks.skips import check_failures_accepted
from rke2_acceptance.procedures.rolls import rules
from rke2_acceptance.procedures.rolls.events import EventType, RollEvent, RollKind
from rke2_acceptance.procedures.rolls.state import NodeProgress, Roll
from rke2_acceptance.records.report.rolls import format_roll_lines
from rke2_acceptance.session.rolls.shared_state import _still_stands
from selftests.operations.health.harness import load_example

NOW = datetime(2026, 1, 1, tzinfo=UTC)
OLD = "v1.36.3+rke2r1"
NEW = "v1.36.4+rke2r1"


def build_event(event_type, node=None, **data):
    return RollEvent(event_type, "test", NOW, "tester", "1", node, data)


def build_roll(*events, names=("a", "b")):
    roll = Roll("test", RollKind.UPGRADE, NEW, {name: NodeProgress() for name in names})
    roll.apply(build_event(EventType.OPENED, facts={"versions": dict.fromkeys(names, OLD)}))
    for event in events:
        roll.apply(event)
    return roll


@pytest.mark.parametrize(
    ("with_leader", "members", "is_lost"),
    [(1, 1, False), (1, 2, True), (1, 3, True), (2, 3, False), (2, 4, True), (3, 4, False)],
)
def test_half_of_the_members_are_no_quorum(with_leader, members, is_lost):
    row = {"name": "etcd_members_with_leader", "value": with_leader, "minimum": members}
    codes = [finding.code for finding in _check_quorum({VALUES: [row]})]
    assert codes == (["H10.quorum"] if is_lost else [])


def test_a_server_that_is_changed_again_ends_the_batches():
    cluster = load_example("load-balancer")
    server = cluster.control_planes[0].name
    first, second = (node.name for node in cluster.workers[:2])
    roll = build_roll(
        build_event(EventType.NODE_PASSED, server, settings={"parallel": 3}),
        build_event(EventType.NODE_PASSED, first),
        build_event(EventType.RESERVED, second),
        names=(server, first, second),
    )
    assert rules.get_batch_size(roll, cluster) == 3
    roll.apply(build_event(EventType.NODE_FAILED, server))
    assert rules.get_batch_size(roll, cluster) == 1
    assert rules.list_blocking_nodes(roll, second, cluster) == [server]


@pytest.mark.parametrize(
    ("decision", "meanwhile"),
    [
        (build_event(EventType.NODE_PASSED, "a"), build_event(EventType.ABANDONED)),
        (
            build_event(EventType.RESERVED, "a"),
            build_event(EventType.BEFORE_PASSED, settings={"parallel": 1}),
        ),
        (
            build_event(EventType.NODES_SKIPPED, skipped={"a": "away"}),
            build_event(EventType.NODE_FAILED, "a"),
        ),
    ],
    ids=["the roll is closed", "a setting has changed", "the node to skip has failed"],
)
def test_the_event_of_another_run_outdates_a_decision(decision, meanwhile):
    assert _still_stands(decision, build_roll(), build_roll())
    assert not _still_stands(decision, build_roll(), build_roll(meanwhile))


def test_skipping_a_failed_node_needs_an_acceptance_with_its_own_name():
    roll = build_roll(*(build_event(EventType.NODE_FAILED, name) for name in "ab"))
    findings = check_failures_accepted(roll, ["a", "b"], {"skip=b": "its disk died"})
    assert [finding.where for finding in findings] == ["a"]


def test_an_authorization_covers_only_its_cluster_and_its_gates():
    authorization = Authorization("lead", frozenset({"C.5"}), NOW, 60, "this", "tester")
    assert authorization.find_refusal_reason("C.5", "this") is None
    assert "different cluster" in authorization.find_refusal_reason("C.5", "other")
    assert "different cluster" in authorization.find_refusal_reason("C.5", None)
    assert "not C.6" in authorization.find_refusal_reason("C.6", "this")


@pytest.mark.parametrize(
    ("event_type", "versions", "is_advised"),
    [
        (EventType.NODE_FAILED, {"a": OLD, "b": OLD}, True),
        (EventType.NODE_PASSED, {"a": OLD, "b": OLD}, True),
        (EventType.RESERVED, {"a": OLD, "b": OLD}, False),
        (EventType.NODE_FAILED, {"a": NEW, "b": OLD}, False),
        (EventType.NODE_FAILED, {"b": OLD}, False),
        (EventType.NODE_FAILED, {}, False),
    ],
)
def test_status_offers_abandon_once_every_node_is_back(event_type, versions, is_advised):
    roll = build_roll(build_event(event_type, "a"))
    lines = list(format_roll_lines(roll, NOW, ["--lab"], versions))
    advice = "or: rke2-acceptance upgrade abandon '--reason=rolled back' --lab"
    assert (advice in lines) is is_advised
