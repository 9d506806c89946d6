"""The limits of the decisions that let a roll or a drill go on, without a lab."""

from datetime import UTC, datetime

import pytest

from rke2_acceptance.drills.authorization import Authorization
from rke2_acceptance.queries.context import VALUES
from rke2_acceptance.report.rolls import format_roll_lines
from rke2_acceptance.rolls.checks.context import _check_quorum
from rke2_acceptance.rolls.events import EventType, RollEvent, RollKind
from rke2_acceptance.rolls.state import NodeProgress, Roll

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
