"""Damaged event files are reported, and an event's time does not depend on who stored it."""

import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from unittest.mock import MagicMock

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.procedures.rolls import rules
from rke2_acceptance.procedures.rolls.events import EventType
from rke2_acceptance.procedures.rolls.store import DamagedRollError, RollConflictError, RollStore
from rke2_acceptance.records.standing.commands import add_target_options
from rke2_acceptance.session.rolls.shared_state import SharedState
from selftests.procedures.rolls.test_store import (
    EXAMPLES,
    LocalHosts,
    build_event,
    build_opening,
    open_roll,
    read_store,
)

CLUSTER = load_inventory(EXAMPLES / "edge.yaml")
SERVER = CLUSTER.nodes[0].name


@pytest.fixture
def hosts(tmp_path):
    return LocalHosts(tmp_path)


def store_three_events(hosts):
    store = open_roll(CLUSTER, hosts)
    store.append(build_event(EventType.BEFORE_PASSED))
    store.append(build_event(EventType.RESERVED, SERVER))
    return store, sorted(hosts.root.glob("**/roll/*.json"))


def replace_by_dangling_link(path):
    path.unlink()
    path.symlink_to("nowhere")


def change_number(path):
    path.write_text(json.dumps(json.loads(path.read_text()) | {"number": 7}))


DAMAGES = {
    "empty": lambda path: path.write_bytes(b""),
    "truncated": lambda path: path.write_bytes(path.read_bytes()[:40]),
    "zeroed": lambda path: path.write_bytes(bytes(200)),
    "binary": lambda path: path.write_bytes(b"\xff\xfe\n\x80"),
    "unreadable": replace_by_dangling_link,
    "renumbered": change_number,
}


@pytest.mark.thorough
@pytest.mark.parametrize("damage", DAMAGES)
@pytest.mark.parametrize("index", [0, 1, 2])
def test_a_damaged_file_is_named_and_setting_it_aside_allows_a_new_roll(hosts, damage, index):
    writer, files = store_three_events(hosts)
    DAMAGES[damage](files[index])
    store = RollStore(CLUSTER, hosts)
    with pytest.raises(DamagedRollError, match=f"(?s){files[index].name}.* abandon") as raised:
        store.read()
    with pytest.raises(DamagedRollError):
        writer.append(build_event(EventType.NODE_PASSED, SERVER))
    store.set_aside(raised.value.host)
    assert open_roll(CLUSTER, hosts, "second").read().id == "second"


def test_the_console_does_not_put_options_into_a_quoted_reason():
    command = "rke2-acceptance upgrade abandon --reason='its state was damaged'"
    assert add_target_options(command, ["--lab"]) == f"{command} --lab"
    assert add_target_options(f"{command} --lab", ["--lab"]) == f"{command} --lab"


def test_a_file_that_an_editor_has_saved_is_still_read(hosts):
    _, files = store_three_events(hosts)
    text = json.dumps(json.loads(files[2].read_text()), indent=2).replace("\n", "\r\n")
    files[2].write_text(text, encoding="utf-8-sig")
    files[2].with_name("00000003 (copy).json").write_text("")
    assert RollStore(CLUSTER, hosts).read().reserved_nodes == [SERVER]


def test_a_missing_baseline_is_damage(hosts):
    store, _ = store_three_events(hosts)
    next(hosts.root.glob("**/roll/*.baseline")).unlink()
    with pytest.raises(DamagedRollError, match="its baseline is missing"):
        store.read_baseline(store.read())


def test_a_step_does_not_wait_for_damage_to_go_away(hosts):
    _, files = store_three_events(hosts)
    files[2].write_text("")
    live = MagicMock()
    live.show_wait.side_effect = AssertionError
    with pytest.raises(DamagedRollError):
        SharedState(RollStore(CLUSTER, hosts), live, retry_seconds=1800).read()


def test_a_conflict_that_no_new_event_explains_is_not_retried(hosts):
    store, _ = store_three_events(hosts)
    state = SharedState(store, MagicMock(), retry_seconds=0)
    roll = state.read()
    store.append = MagicMock(side_effect=RollConflictError)
    with pytest.raises(InconclusiveError, match="could not be added"):
        state.append(build_event(EventType.NODE_PASSED, SERVER), roll)
    assert store.append.call_count == 1


@pytest.mark.parametrize("writer_hours", [-3, 0, 3])
@pytest.mark.parametrize("reader_hours", [-3, 0, 3])
def test_the_age_of_an_event_does_not_depend_on_any_workstation(hosts, writer_hours, reader_hours):
    hosts.workstation_ahead = timedelta(hours=writer_hours)
    opening = replace(build_opening(CLUSTER), at=datetime.now(UTC) + hosts.workstation_ahead)
    read_store(CLUSTER, hosts).open_roll(opening, {})
    hosts.workstation_ahead = timedelta(hours=reader_hours)
    roll = RollStore(CLUSTER, hosts).read()
    now = datetime.now(UTC) + hosts.workstation_ahead
    assert roll.events[0].occurred_at <= now
    assert rules.explain_next_refusal(roll, SERVER, CLUSTER, now, str) is None
    later = now + timedelta(hours=2)
    assert "minutes ago" in rules.explain_next_refusal(roll, SERVER, CLUSTER, later, str)
