"""Replaced servers keep the log's verdicts, and a restore by hand invalidates them."""

import io
from datetime import timedelta

import pytest

from rke2_acceptance.records.applylog.record import EMPTY_HEAD, LineKind, LogLine
from rke2_acceptance.records.applylog.state import checkpoint
from rke2_acceptance.records.applylog.state.valid_records import ValidRecords
from selftests.records.applylog.log_builder import AT, IDENTITY

# Each text is one day's run. It says what has happened to the servers a, b and c since the last.
REPLACEMENTS = {
    "in turn": ["replace:c", "replace:b", "replace:a"],
    "twice": ["replace:c", "replace:b", "replace:a"] * 2,
    "between two runs": ["replace:abc"],
    "with runs in between": ["hide:c", "replace:c", "hide:b", "replace:b hide:a", "replace:a"],
    "begun with an earlier release": ["old", "replace:c old", "replace:b old", "replace:a"],
}
RESTORES = {
    "at once": ["rename:abc"],
    "one server at a time": ["rename:a", "rename:b", "rename:c"],
    "with rebuilt peers": ["rename:a replace:bc"],
    "with peers rebuilt in turn": ["rename:a", "replace:b", "replace:c"],
    "with the restored server hidden": ["rename:a", "hide:a replace:b", "replace:c"],
    "with the restored server seen last": ["hide:a replace:bc", "rename:a"],
    "with every server rebuilt afterwards": ["rename:a", "replace:abc"],
    "on a new machine that is alone": ["replace:a hide:bc", "replace:b hide:c", "replace:c"],
    "with one lower revision": ["replace:a lower:b", "replace:b", "replace:c"],
    "with only lower revisions": ["lower:abc"],
    "after replacements": ["replace:a", "replace:b", "replace:c", "rename:a", "replace:bc"],
    "with a Node from before the last run": ["", "", "rename:a backdate:a replace:bc"],
    "in an old log": ["old", "rename:a old", "replace:b old", "replace:c old"],
    "begun in an old log": ["old", "rename:a old", "replace:bc"],
    "begun in an old log and rebuilt": ["old", "rename:a old", "replace:abc"],
}


def build_lines(days):
    """Yield the identity line of a first run, and then one for each day."""
    names = dict.fromkeys("abc", "first")
    created = dict.fromkeys("abc", AT - timedelta(days=30))
    for day, text in enumerate(["", *days]):
        now = AT + timedelta(days=day)
        events = dict(event.partition(":")[::2] for event in text.split())
        replaced = events.get("replace", "")
        names |= dict.fromkeys(events.get("rename", "") + replaced, f"day-{day}")
        created |= dict.fromkeys(replaced, now - timedelta(hours=1))
        created |= dict.fromkeys(events.get("backdate", ""), AT)
        seen = [node for node in names if node not in events.get("hide", "")]
        fields = {
            "identity": IDENTITY,
            "members": {node: names[node] for node in seen},
            "revisions": dict.fromkeys(seen, 100 + day) | dict.fromkeys(events.get("lower", ""), 1),
        }
        if "old" not in events:
            fields["nodes_created"] = {node: created[node].isoformat() for node in seen}
        yield LogLine.from_previous(
            EMPTY_HEAD, at=now, run=str(day), kind=LineKind.IDENTITY, fields=fields
        )


def list_restore_days(days, has_checkpoints):
    """Return the days on which a restore is detected."""
    records = ValidRecords()
    detected = []
    for day, line in enumerate(build_lines(days)):
        records.add_line(line, None)
        if records.manual_restore_line is line:
            detected.append(day)
        if has_checkpoints:
            buffer = io.BytesIO()
            checkpoint._DataPickler(buffer, checkpoint._PICKLE_PROTOCOL).dump(records)
            records = checkpoint._DataUnpickler(io.BytesIO(buffer.getvalue())).load()
    return detected


@pytest.mark.parametrize("has_checkpoints", [False, True])
@pytest.mark.parametrize("case", REPLACEMENTS)
def test_replaced_servers_are_not_a_restore(case, has_checkpoints):
    assert list_restore_days(REPLACEMENTS[case], has_checkpoints) == []


@pytest.mark.parametrize("has_checkpoints", [False, True])
@pytest.mark.parametrize("case", RESTORES)
def test_a_restore_by_hand_is_detected_once(case, has_checkpoints):
    days = RESTORES[case]
    assert list_restore_days([*days, "", "replace:abc"], has_checkpoints) == [len(days)]


@pytest.mark.parametrize(
    ("created", "is_restore"),
    [
        ("2026-11-30T03:04:03Z", False),
        ("2026-11-30T03:04:00Z", True),
        ("2026-12-01T00:00:00", True),
        ("tomorrow", True),
        (None, True),
    ],
    ids=["slow clock", "same Node", "no time zone", "malformed", "missing"],
)
def test_only_a_later_creation_time_shows_a_new_node(story, created, is_restore):
    for name, time in (("old", "2026-11-30T03:04:00Z"), ("new", created)):
        story.bind(members=dict.fromkeys("abc", name), nodes_created=dict.fromkeys("abc", time))
    assert bool(story.log.current.manual_restore_line) is is_restore
