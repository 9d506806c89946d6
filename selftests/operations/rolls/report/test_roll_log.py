"""A roll in the apply log: it counts only for itself, and the log alone can describe it."""

import json

import pytest

from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state import checkpoint, history
from rke2_acceptance.records.applylog.state.gate_status import list_gate_statuses
from rke2_acceptance.records.applylog.state.log_state import LogReader
from rke2_acceptance.records.report import console, layout, rolls, run_summary
from selftests.operations.rolls.report.builders import NODES, SNAPSHOT, TARGET, RollLog, build_roll
from selftests.records.applylog.log_builder import OTHER_IDENTITY, LogBuilder

FIRST, SECOND = NODES[:2]


def format_status(log, **options):
    return "\n".join(console.format_status_lines(log.state, log.now, **options))


def format_result(log):
    """Return the cards that end the log's last run."""
    records = history.group_by_run(log.lines)[-1].records
    cards = run_summary.build_run_cards(
        records, log.state, selected_count=len(records), run_id=log.run
    )
    return "\n".join([*layout.format_cards(cards, max_lines=25), cards[0].footer])


def test_each_event_is_logged_once_and_survives_the_checkpoint(tmp_path):
    roll = build_roll(("reserved", FIRST), ("node-passed", FIRST))
    for event_count in (2, 2, 3):
        ledger = Ledger.open(tmp_path, "lab")
        ledger.label_lines(procedure="upgrade", instance=roll.id)
        ledger.append_roll_events(roll.events[:event_count])
    assert [len(line.fields["roll_events"]) for line in ledger.lines()] == [2, 1]
    assert {line.fields["instance"] for line in ledger.lines()} == {roll.id}
    checkpoint.save_checkpoint(ledger.folder, *ledger._read_new_lines())
    reader = LogReader(ledger.folder, "")
    restored = reader.read().rolls.find_open()
    assert reader.resumed_at == ledger.head.seq
    assert restored == roll
    assert restored.facts["snapshot"] == SNAPSHOT


def test_a_roll_changes_nothing_about_the_runbook():
    accepted = LogBuilder().accept()
    log = RollLog(lines=list(accepted.lines)).open().start("node", FIRST)
    log.add(LineKind.IDENTITY, identity=OTHER_IDENTITY).gate("C.1", verdict="FAIL").end()
    assert list_gate_statuses(log.state) == list_gate_statuses(accepted.log)
    assert log.state.latest_records == accepted.log.latest_records


def test_a_second_roll_inherits_nothing():
    log = RollLog().open([FIRST]).reserve(FIRST).pass_node(FIRST).complete([FIRST])
    log.roll_id = "r2"
    rows = format_status(log.open([FIRST]), show_all=True).splitlines()
    assert [row.split()[:2] for row in rows[:4]] == [
        ["before.health", "PASS"],
        [f"next.quorum[{FIRST}]", "-"],
        [f"node.version[{FIRST}]", "-"],
        ["after.all", "-"],
    ]
    assert "last PASS" not in format_result(log.reserve(FIRST).fail_node(FIRST))


def test_the_snapshot_after_a_replacement_is_taken_on_the_new_server():
    roll = build_roll(("reserved", SECOND), ("node-passed", SECOND), nodes=[SECOND], kind="replace")
    roll.before_passed_at = roll.events[0].occurred_at
    (first,) = rolls.get_roll_advice(roll, []).preparation
    assert first.startswith(f"take a new etcd snapshot on {SECOND} ")


def test_only_next_says_to_change_a_reserved_node():
    log = RollLog().open([FIRST]).reserve(FIRST)
    change = f"install the new version on {FIRST}"
    assert change in format_result(log)
    status = " ".join(format_status(log).split())
    assert change not in status
    assert (
        f"If {FIRST} has not been changed yet, run "
        f"`rke2-acceptance upgrade next {FIRST} --resume --lab` first. "
        f"If it has, run `rke2-acceptance upgrade node {FIRST} --lab`."
    ) in status


def test_status_gives_the_next_step_of_the_roll_and_not_of_the_runbook():
    log = RollLog().open([FIRST])
    assert format_status(log).endswith("next: rke2-acceptance upgrade next --lab")
    assert format_status(log.reserve(FIRST)).endswith(f"upgrade node {FIRST} --lab")
    assert format_status(log.fail_node(FIRST)).startswith(f"STOP  node.version[{FIRST}]")
    assert format_status(log.pass_node(FIRST)).splitlines()[-2:] == [
        "first: take a new etcd snapshot on rke-cp01, now that the last node has passed",
        "next: rke2-acceptance upgrade after --lab",
    ]
    log.start("watch").event("violation", reason="two servers were down").end()
    assert "two servers were down" in format_status(log)
    assert format_status(log).endswith(f"upgrade before --to={TARGET} --lab")
    closed = format_status(log.start("abandon").event("abandoned", reason="too late").end())
    assert "abandoned, 1 of 1 node passed" in closed
    assert "next:" not in closed
    assert "phase" not in closed


def test_a_run_ends_with_the_answer_of_its_step():
    log = RollLog().open()
    assert "UPGRADE BEFORE: 1 of 1 gate PASS in 1 s. The roll is open." in format_result(log)
    assert "rke2-acceptance/upgrade=r1" in format_result(log)
    assert f"{FIRST} may go now." in format_result(log.reserve(FIRST))
    assert format_result(log.fail_node(FIRST)).splitlines() == [
        f"STOP  node.version[{FIRST}]  the kubelet runs the old version",
        "  means     Repair it.",
        "  or        only if repair fails, roll back, which loses recent writes:",
        "            `rke2-acceptance restore before --help`",
        f"  re-run    rke2-acceptance upgrade node {FIRST} --lab",
        "Do not start another node.",
    ]


def test_a_node_that_is_not_reserved_needs_neither_a_repair_nor_a_rollback():
    finding = {"seen": "it runs the old version", "look": "reserve it", "code": "out-of-turn"}
    log = RollLog().open().start("node", FIRST)
    log.gate("node.version", FIRST, "FAIL", found={"findings": [finding]}).end()
    assert format_result(log).splitlines() == [
        f"STOP  node.version[{FIRST}]  it runs the old version",
        "  next    reserve it",
        "Do not start another node.",
    ]


def test_show_names_the_roll_and_its_events():
    (run,) = history.group_by_run(RollLog().start("next").event("reserved", FIRST).lines)
    text = "\n".join(console.format_run_lines(run, None))
    assert "roll: r1 (upgrade)" in text
    assert f"reserved {FIRST} by ana at 2026-11-30T21:00:00Z" in text


@pytest.mark.parametrize("event", ["reserved", "node-failed"])
def test_the_json_names_the_node_that_holds_up_the_others(event):
    roll = build_roll(("node-passed", FIRST), (event, SECOND))
    document = json.loads(rolls.format_roll_json(roll))
    assert (document["open"], document["reserved"]) == (True, SECOND)
    assert (document["remaining"], document["nodes"][FIRST]) == (list(NODES[1:]), "passed")
    empty = json.loads(rolls.format_roll_json(None))
    assert (empty.keys(), empty["open"], empty["remaining"]) == (document.keys(), False, [])
