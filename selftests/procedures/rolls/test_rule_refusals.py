"""Each rule that keeps a node from going, or a roll from ending, refuses what it must."""

from copy import deepcopy
from dataclasses import replace
from datetime import timedelta

import pytest

from rke2_acceptance.procedures.rolls import rules
from rke2_acceptance.procedures.rolls.events import PARALLEL_KINDS, EventType, RollEvent
from rke2_acceptance.procedures.rolls.state import NodeStatus, replay_events
from selftests.operations.rolls.test_skips import AGENTS, CLUSTER, SERVERS, skip
from selftests.procedures.rolls.test_store import NOW, build_event, build_opening

S1, S2, S3 = SERVERS
A1, A2, A3, A4 = AGENTS
OLD = "v1.36.3+rke2r1"
TARGET = build_opening(CLUSTER).data["target"]
VIOLATION = build_event(EventType.VIOLATION)
BEFORE_FAILED = build_event(EventType.BEFORE_FAILED)


def reserved(*names):
    return [build_event(EventType.RESERVED, name) for name in names]


def passed(*names):
    return [build_event(EventType.NODE_PASSED, name) for name in names]


def failed(*names):
    return [build_event(EventType.NODE_FAILED, name) for name in names]


def allow_batches(size):
    return build_event(EventType.BEFORE_PASSED, settings={"parallel": size})


def build_roll(events, **opening):
    return replay_events([build_opening(CLUSTER, **opening), *events])


def assert_decision(events, explain, expected):
    """Assert the refusal, or that there is none if `expected` is empty, and an unchanged roll."""
    roll = build_roll(events)
    before = deepcopy(roll)
    refusal = explain(roll) or ""
    assert expected in refusal
    assert bool(refusal) == bool(expected)
    assert roll == before


AT_AGENTS = passed(*SERVERS)
IN_BATCHES = [allow_batches(2), *AT_AGENTS, *passed(A1)]
PENDING_NODE_CASES = [
    ([], S2, ""),
    ([], A1, "all servers go first"),
    (passed(S1, S2), A1, "all servers go first"),
    (AT_AGENTS, A2, ""),
    (reserved(S1), S2, f"{S1} is reserved"),
    (failed(S1), S2, f"{S1} did not pass"),
    ([BEFORE_FAILED], S1, "`before` did not pass"),
    ([*passed(S1), VIOLATION], S2, "a rule was broken"),
    ([BEFORE_FAILED, VIOLATION, *passed(S1)], S2, "a rule was broken"),
    ([*AT_AGENTS, *passed(A1), *reserved(A2)], A3, f"{A2} is reserved"),
    ([allow_batches(2), *reserved(S1)], S2, f"{S1} is reserved"),
    ([allow_batches(2), *AT_AGENTS, *reserved(A1)], A2, f"{A1} is reserved"),
    ([allow_batches(2), *passed(S1, A1), *reserved(S2)], S3, f"{S2} is reserved"),
    ([allow_batches(2), *passed(S1, S2, A1), *reserved(A2)], S3, f"{A2} is reserved"),
    ([*IN_BATCHES, *reserved(S3)], A2, f"{S3} is reserved"),
    ([*IN_BATCHES, *reserved(A2)], A3, ""),
    ([*IN_BATCHES, *reserved(A2, A3)], A4, f"{A2} is reserved"),
    ([*IN_BATCHES, *failed(A2)], A3, f"{A2} did not pass"),
    ([*IN_BATCHES, *failed(A2), *reserved(A2)], A3, f"{A2} is reserved"),
    ([*IN_BATCHES, *failed(A2), *passed(A2), *reserved(A3)], A4, ""),
    ([*IN_BATCHES, *reserved(A2), skip(A2), *reserved(A3)], A4, f"{A3} is reserved"),
    ([*IN_BATCHES, *reserved(A2), skip(A2), *passed(A1), *reserved(A3)], A4, f"{A3} is reserved"),
    ([*IN_BATCHES, skip(A2), *reserved(A3)], A4, ""),
]


@pytest.mark.parametrize("resume", [False, True])
@pytest.mark.parametrize(("events", "name", "expected"), PENDING_NODE_CASES)
def test_a_pending_node_goes_only_in_its_turn(events, name, expected, resume):
    def explain(roll):
        return rules.explain_next_refusal(roll, name, CLUSTER, NOW, str, resume=resume)

    assert_decision(events, explain, expected)


@pytest.mark.parametrize(("events", "name", "expected"), PENDING_NODE_CASES)
def test_a_node_that_was_never_released_passes_only_in_its_turn(events, name, expected):
    assert_decision(
        events, lambda roll: rules.explain_node_refusal(roll, name, CLUSTER, str), expected
    )


@pytest.mark.parametrize("events", [reserved(S1), failed(S1), passed(S1)])
def test_a_node_that_has_begun_may_always_be_checked(events):
    events = [*events, *failed(S2), VIOLATION]
    assert_decision(events, lambda roll: rules.explain_node_refusal(roll, S1, CLUSTER, str), "")


@pytest.mark.parametrize(
    ("events", "name", "resume", "expected"),
    [
        ([skip(S1)], S1, True, "is skipped in this roll"),
        (passed(S1), S1, True, "has already passed"),
        (reserved(S1), S1, False, f"{S1} is reserved"),
        (failed(S1), S1, False, f"{S1} did not pass"),
        ([*failed(S1), VIOLATION], S1, True, ""),
        (reserved(S1, S2), S1, True, f"{S2} is reserved"),
        ([*reserved(S1), *failed(S2)], S1, True, f"{S2} did not pass"),
        ([*failed(S1), *reserved(S2)], S1, True, f"{S2} is reserved"),
        ([*failed(S1, S2), *reserved(S1)], S1, True, ""),
        ([*failed(S1, S2), *reserved(S1, S2)], S1, True, f"{S2} is reserved"),
        ([*AT_AGENTS, *reserved(A1, A2)], A1, True, f"{A2} is reserved"),
        ([*IN_BATCHES, *reserved(A2), *failed(A3)], A2, True, ""),
        ([*IN_BATCHES, *reserved(A2, A3), allow_batches(1)], A2, True, ""),
        ([*IN_BATCHES, *reserved(A2), *failed(S1)], A2, True, f"{S1} did not pass"),
        ([*IN_BATCHES, *reserved(A2, S1)], S1, True, f"{A2} is reserved"),
        ([allow_batches(2), *failed(S1), *reserved(S2)], S1, True, f"{S2} is reserved"),
        ([allow_batches(2), *AT_AGENTS, *failed(A1), *reserved(A2)], A1, True, f"{A2} is reserved"),
        ([*IN_BATCHES, *failed(A2), *reserved(A3)], A2, True, ""),
        ([*IN_BATCHES, *failed(A2), *reserved(A3, A4)], A2, True, f"{A3} is reserved"),
    ],
)
def test_a_node_that_is_not_pending_goes_again_only_if_it_is_safe(events, name, resume, expected):
    def explain(roll):
        return rules.explain_next_refusal(roll, name, CLUSTER, NOW, str, resume=resume)

    assert_decision(events, explain, expected)


@pytest.mark.parametrize(
    ("events", "seconds_late", "expected"),
    [
        ([], 0, ""),
        ([], 1, "minutes ago"),
        ([skip(S3)], 1, "minutes ago"),
        (passed(S1), 1, ""),
        ([replace(allow_batches(1), at=NOW + timedelta(seconds=1))], 1, ""),
    ],
)
def test_the_first_node_needs_a_recent_before(events, seconds_late, expected):
    now = NOW + timedelta(seconds=CLUSTER.limits.roll_start_max_age + seconds_late)
    assert_decision(
        events, lambda roll: rules.explain_next_refusal(roll, S2, CLUSTER, now, str), expected
    )


@pytest.mark.parametrize(
    ("events", "expected"),
    [
        (passed(*AGENTS), ""),
        ([*passed(A1, A2, A3), skip(A4)], ""),
        (passed(A1, A2, A3), f"remaining: {A4}"),
        ([*passed(A1, A2, A3), *reserved(A4)], f"{A4} is reserved"),
        ([*passed(*AGENTS), *failed(A1)], f"{A1} did not pass"),
        ([*passed(*AGENTS), BEFORE_FAILED], "`before` did not pass"),
    ],
)
def test_the_roll_ends_only_when_every_node_has_passed(events, expected):
    assert_decision(
        [*AT_AGENTS, *events], lambda roll: rules.explain_after_refusal(roll, str), expected
    )


def test_etcd_nodes_go_before_other_servers_and_agents_go_last():
    class Node:
        def __init__(self, name):
            self.name = name
            self.runs_etcd = name == "etcd"
            self.runs_api_server = name == "api"

    assert rules.order_nodes(map(Node, ["agent", "api", "etcd"])) == ["etcd", "api", "agent"]


@pytest.mark.parametrize(
    ("events", "expected"),
    [([], S1), (reserved(S3), S3), (failed(S2), S2), (passed(*SERVERS, *AGENTS), None)],
)
def test_a_node_in_transition_is_next_before_any_pending_one(events, expected):
    assert rules.find_next_node(build_roll(events)) == expected


def test_a_node_is_judged_with_the_reserved_nodes_unless_it_is_one_of_them():
    roll = build_roll([*IN_BATCHES, *reserved(A2), *failed(A3)])
    assert [rules.list_batch_mates(roll, name) for name in (A2, A3, A4)] == [[], [A2], [A2]]


def test_only_the_failure_of_a_node_that_has_begun_is_recorded():
    roll = build_roll([*passed(S1), *reserved(S2), skip(A1)])
    names = [name for name in (S1, S2, S3, A1) if rules.should_record_failure(roll, name)]
    assert names == [S1, S2]


@pytest.mark.parametrize(
    ("events", "opening", "old", "expected"),
    [
        (failed(S1), {}, {S1: OLD, S2: OLD}, True),
        (failed(S1), {"kind": "restart"}, {S1: OLD, S2: OLD}, False),
        ([*failed(S1), build_event(EventType.ABANDONED)], {}, {S1: OLD, S2: OLD}, False),
        (passed(S1), {}, {S1: TARGET, S2: OLD}, False),
        (failed(S1), {}, {S1: OLD}, False),
    ],
)
def test_only_an_open_upgrade_that_was_tried_can_be_rolled_back(events, opening, old, expected):
    roll = build_roll(events, order=[S1, S2], facts={"versions": old}, **opening)
    assert rules.is_back_on_old_versions(roll, old) is expected


@pytest.mark.parametrize(
    ("kind", "events", "expected"),
    [
        ("restart", [], True),
        ("restart", reserved(S1), False),
        ("restart", [*reserved(S1), skip(S1)], False),
        ("upgrade", failed(S1), True),
        ("upgrade", [*passed(S1), *failed(S1)], False),
    ],
)
def test_a_roll_counts_as_unchanged_only_at_its_start(kind, events, expected):
    assert build_roll(events, kind=kind).may_be_unchanged is expected


@pytest.mark.parametrize("closing", [EventType.COMPLETED, EventType.ABANDONED])
def test_no_event_reopens_a_closed_roll(closing):
    roll = build_roll([build_event(closing), *reserved(S1)])
    assert (roll.is_open, roll.reserved_nodes) == (False, [])


def test_an_event_of_another_roll_changes_nothing():
    assert build_roll([build_event(EventType.NODE_PASSED, S1, roll="other")]) == build_roll([])
    assert replay_events(passed(S1)) is None


def test_an_event_that_is_not_about_a_node_s_status_changes_no_node():
    roll = build_roll([build_event(EventType.NODE_PASSED), build_event(EventType.ABANDONED, S1)])
    assert roll.nodes == build_roll([]).nodes


@pytest.mark.parametrize(
    "event",
    [
        build_event(EventType.RESERVED, "unknown"),
        build_event(EventType.NODES_SKIPPED),
        build_event(EventType.NODES_SKIPPED, skipped=[S1]),
        build_event(EventType.BEFORE_PASSED, accepted=7),
    ],
)
def test_an_event_that_does_not_fit_its_roll_is_refused(event):
    with pytest.raises(ValueError, match="event is incomplete"):
        build_roll([event])


def test_a_resumed_node_keeps_the_facts_from_before_its_change():
    first, second = (build_event(EventType.RESERVED, S1, facts={"boot": boot}) for boot in "12")
    assert build_roll([first, second]).nodes[S1].reservation == first


def test_adding_nodes_forgets_nothing_that_the_roll_knew():
    versions = {S1: TARGET, "new": OLD}
    added = build_event(EventType.NODES_ADDED, versions=versions, order=[S1, S3, "new"])
    roll = build_roll([*failed(S1), skip(S3), added], order=SERVERS, facts={"versions": {S1: OLD}})
    statuses = {name: progress.status for name, progress in roll.nodes.items()}
    assert statuses == {S1: NodeStatus.FAILED, "new": NodeStatus.PENDING, S2: NodeStatus.PENDING}
    assert roll.facts["versions"] == {S1: OLD, "new": OLD}
    assert roll.inventory == {*SERVERS, "new"}


def test_a_roll_keeps_what_before_has_skipped_and_accepted():
    roll = build_roll([], settings={"skipped": {S1: "dead"}}, accepted={"next.outage": "planned"})
    assert (rules.find_next_node(roll), roll.accepted) == (S2, {"next.outage": "planned"})


@pytest.mark.parametrize("key", ["type", "roll", "at", "operator", "run", "node", "data"])
def test_a_stored_event_with_a_field_of_the_wrong_type_is_refused(key):
    with pytest.raises(ValueError, match="not an event of a roll"):
        RollEvent.from_json(VIOLATION.to_json() | {key: 7})


@pytest.mark.parametrize(
    ("events", "versions", "expected"),
    [
        (passed(S1), {S1: OLD, S2: OLD}, True),
        ([*failed(S1), *reserved(S1)], {S1: OLD, S2: OLD}, True),
        ([], {S1: OLD, S2: OLD}, False),
        (reserved(S1), {S1: OLD, S2: OLD}, False),
        (failed(S1), {S1: TARGET, S2: OLD}, False),
        (failed(S1), {S1: OLD, S2: TARGET}, False),
        (failed(S1), {S1: OLD}, False),
    ],
)
def test_an_upgrade_is_rolled_back_only_if_every_node_has_its_old_version(
    events, versions, expected
):
    roll = build_roll(events, order=[S1, S2], facts={"versions": {S1: OLD, S2: OLD}})
    assert rules.is_back_on_old_versions(roll, versions) is expected


@pytest.mark.parametrize(
    ("events", "expected"),
    [
        ([*reserved(A2), skip(A2)], 1),
        ([*failed(A2), skip(A2)], 1),
        ([*passed(A2), skip(A2)], 1),
        ([*reserved(A2, A3), skip(A2), *passed(A3)], 1),
        ([*reserved(A2), skip(A2), *reserved(A3), *passed(A3)], 2),
        ([*reserved(A2), skip(A2), *reserved(A3), *passed(A3), skip(A3)], 1),
        ([build_event(EventType.VIOLATION, A2), skip(A2)], 2),
    ],
)
def test_after_a_changed_node_is_skipped_a_new_node_must_pass_alone(events, expected):
    assert rules.get_batch_size(build_roll([*IN_BATCHES, *events]), CLUSTER) == expected


def test_neither_a_replacement_nor_a_key_rotation_may_run_in_batches():
    assert set(PARALLEL_KINDS) == {"upgrade", "restart", "reboot", "certificates"}


def test_the_age_of_before_is_measured_by_the_clock_of_the_host():
    long_ago = NOW - timedelta(seconds=CLUSTER.limits.roll_start_max_age + 1)
    events = [replace(allow_batches(1), converted_at=long_ago)]
    assert_decision(
        events, lambda roll: rules.explain_next_refusal(roll, S1, CLUSTER, NOW, str), "minutes ago"
    )


@pytest.mark.parametrize(
    ("opening", "arguments"),
    [({}, f"before --to={TARGET}"), ({"kind": "reboot", "target": None}, "before reboot")],
)
def test_a_stopped_roll_names_the_command_that_resumes_it(opening, arguments):
    refusal = rules.explain_next_refusal(build_roll([VIOLATION], **opening), S1, CLUSTER, NOW, str)
    assert refusal.hint.endswith(f"run: {arguments}")


def test_whole_days_count_towards_the_age_of_before():
    refusal = rules.explain_next_refusal(build_roll([]), S1, CLUSTER, NOW + timedelta(days=1), str)
    assert "passed 1440 minutes ago" in refusal
