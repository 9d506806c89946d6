"""Describes a roll: its status, and the cards that end its runs."""

import json
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Any, Final

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.messages.text import (
    format_age,
    format_count,
    format_first_names,
)
from rke2_acceptance.common.messages.times import format_minute
from rke2_acceptance.common.workstation.installation import COMMAND_NAME
from rke2_acceptance.procedures.rolls.events import EventType, RollKind
from rke2_acceptance.procedures.rolls.rules import is_back_on_old_versions, list_nodes_in_transition
from rke2_acceptance.procedures.rolls.state import RELEASE_LABEL, NodeStatus
from rke2_acceptance.records.applylog.describe import format_value
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.findings import format_finding_headline, get_record_findings
from rke2_acceptance.records.applylog.record import dict_or_empty
from rke2_acceptance.records.report import layout
from rke2_acceptance.records.report.cards import (
    FAILING_VERDICTS,
    Card,
    CardStatus,
    build_advice_rows,
    build_problem_cards,
)
from rke2_acceptance.records.report.stored_repairs import hide_stored_steps
from rke2_acceptance.records.standing.advice import Advice
from rke2_acceptance.records.standing.commands import (
    get_last_target_options,
    parse_target_options,
)
from rke2_acceptance.records.standing.decision import compute_standing
from rke2_acceptance.records.standing.open_items import OpenItem
from rke2_acceptance.records.standing.rolls import describe_roll, format_progress, format_roll_title
lazy from rke2_acceptance.procedures.rolls.events import RollEvent
lazy from rke2_acceptance.procedures.rolls.state import Roll
lazy from rke2_acceptance.records.applylog.record import GateRecord
lazy from rke2_acceptance.records.applylog.state.log_state import LogState
lazy from rke2_acceptance.records.applylog.state.rolls import NodeChange, RollRun

_MAX_NAMES: Final = 8
_BACK_ON_OLD_VERSIONS: Final = (
    "Every node reports the version that it had before this roll. To give up the upgrade, make "
    "sure that no node still has the new binary on disk, and close the roll."
)
_NODE_CHANGES: Final = {
    RollKind.UPGRADE: "install the new version on {} and restart RKE2",
    RollKind.RESTART: "restart RKE2 on {}",
    RollKind.REBOOT: "reboot {}",
    RollKind.CERTIFICATES: "rotate the certificates of {}",
    RollKind.ENCRYPTION_KEY: "restart RKE2 on {}, once the keys have been rotated",
    RollKind.REPLACE: "start RKE2 on {}",
}

_STOP_INSTRUCTIONS: Final = {
    "check": "The cluster is not ready. Nothing was changed.",
    "before": "Do not start any node.",
    "next": "Do not start this node or any other.",
    "after": "The roll stays open.",
    "abandon": "The roll may still be open.",
}

_ROLLBACK_ADVICE: Final = (
    "only if repair fails, roll back, which loses recent writes:",
    "`rke2-acceptance restore before --help`",
)


def _format_selector(roll: Roll) -> str:
    """Return the label selector by which a Plan finds the node that this roll has released."""
    return f"{RELEASE_LABEL}={roll.id}"


def get_roll_advice(
    roll: Roll, target_options: Sequence[str], *, is_just_reserved: bool = False
) -> Advice | None:
    """Return the command that continues the roll, or None if the roll is closed.

    Only `next` says to change a node, with `is_just_reserved`. At any later time, another server
    may have failed since the gates ran.
    """

    def format_command(*arguments: str) -> str:
        words = [COMMAND_NAME, roll.kind.command, *arguments, *target_options]
        return to_single_line(shlex.join(words))

    def advise(*arguments: str, first: str = "") -> Advice:
        return Advice(format_command(*arguments), [to_single_line(first)] if first else [])

    if not roll.is_open:
        return None
    for name in roll.list_nodes(NodeStatus.FAILED):
        return advise("node", name, first=f"wait for {name} to recover, or repair it")
    for name in _list_latest_first(roll, roll.reserved_nodes):
        resume = format_command("next", name, "--resume")
        choice = (
            f"If {name} has not been changed yet, run `{resume}` first. "
            f"If it has, run `{format_command('node', name)}`."
        )
        first = _describe_change(roll, name) if is_just_reserved else choice
        return advise("node", name, first=first)
    if roll.before_passed_at is None:
        subject = f"--to={roll.target}" if roll.kind is RollKind.UPGRADE else roll.kind.value
        return advise("before", subject, first="resolve what paused the roll")
    if roll.list_nodes(NodeStatus.PENDING):
        return advise("next")
    return advise("after", first=_format_snapshot_advice(roll))


def _describe_change(roll: Roll, name: str) -> str:
    """Return what the operator has to do with a node that has been reserved."""
    change = _NODE_CHANGES[roll.kind].format(name)
    # A node that is being replaced was drained before it was reserved.
    drains = roll.drains and roll.kind is not RollKind.REPLACE
    return f"drain {name}, {change}, and uncordon it" if drains else change


def _format_snapshot_advice(roll: Roll) -> str:
    """Return where to take a new snapshot, or nothing if the roll needed none at its start."""
    if not isinstance(snapshot := roll.facts.get("snapshot"), dict):
        return ""
    server = snapshot.get("node") or "a server"
    if roll.kind is RollKind.REPLACE:
        # A rebuilt server has no snapshot yet, which the health checks would report.
        server = f"{', '.join(roll.nodes)} (or on {server} if the new node runs no etcd)"
    return f"take a new etcd snapshot on {server}, now that the last node has passed"


def _list_latest_first(roll: Roll, names: Sequence[str]) -> list[str]:
    """Return these nodes by their latest event, so that advice is about the one just reserved."""
    return [event.node for event in reversed(roll.events) if event.node and event.node in names]


def format_roll_lines(
    roll: Roll | None,
    now: datetime,
    target_options: Sequence[str] = (),
    versions: Mapping[str, str] | None = None,
) -> Iterator[str]:
    """Yield the state of the latest roll, followed by the command that continues it.

    `versions` has each node's current version. It is empty if the API did not answer, and None if
    the API was not asked.
    """
    if roll is None:
        yield "no upgrade or maintenance has been started on this cluster"
        yield from _format_version_lines(None, versions)
        return
    yield from format_roll_state(roll, now, versions)
    if advice := get_roll_advice(roll, target_options):
        for line in advice.preparation:
            yield from layout.wrap_text("first: ", line, keep_commands=True)
        yield f"next: {advice.step}"
    if versions and is_back_on_old_versions(roll, versions):
        yield from layout.wrap_text("", _BACK_ON_OLD_VERSIONS)
        arguments = ["upgrade", "abandon", "--reason=rolled back", *target_options]
        yield to_single_line(f"or: {shlex.join([COMMAND_NAME, *arguments])}")


def format_roll_state(
    roll: Roll, now: datetime, versions: Mapping[str, str] | None = None
) -> Iterator[str]:
    """Yield the roll's progress, its versions and the state of its nodes."""
    headline = f"{format_roll_title(roll)}, roll {roll.id}: {format_progress(roll)}"
    yield from layout.wrap_text("", to_single_line(headline))
    yield from _format_version_lines(roll, versions)
    for label, text in _list_status_rows(roll, now):
        yield from layout.wrap_text(f"  {label:<10}", to_single_line(text))


def _format_version_lines(roll: Roll | None, versions: Mapping[str, str] | None) -> Iterator[str]:
    """Yield the versions that the nodes run now, or else those with which the roll began."""
    rows = [("running", text) for text in _group_by_version(versions or {})]
    if not versions:
        if versions is not None:
            rows.append(("running", "unknown, because the Kubernetes API did not list the nodes"))
        recorded = dict_or_empty(get_event_facts(roll.events[0]).get("versions")) if roll else {}
        rows += [("at first", text) for text in _group_by_version(recorded)]
    for label, text in rows:
        yield from layout.wrap_text(f"  {label:<10}", to_single_line(text))


def _group_by_version(versions: Mapping[str, Any]) -> list[str]:
    """Return a text such as `v1.36.3+rke2r1 on a, b` for each version."""
    nodes_by_version: dict[str, list[str]] = {}
    for name, version in versions.items():
        nodes_by_version.setdefault(format_value(version), []).append(name)
    return [
        f"{version} on {format_first_names(names, _MAX_NAMES)}"
        for version, names in nodes_by_version.items()
    ]


def _list_status_rows(roll: Roll, now: datetime) -> Iterator[tuple[str, str]]:
    """Yield the labels and texts that describe the roll and its nodes."""

    def describe(event: RollEvent) -> str:
        reason = f": {format_value(event.data['reason'])}" if event.data.get("reason") else ""
        when = f"{format_minute(event.at)} ({format_age(now - event.occurred_at)} ago)"
        return f"{when} by {event.operator}{reason}"

    yield "opened", describe(roll.events[0])
    if not roll.is_open:
        yield roll.events[-1].type.value, describe(roll.events[-1])
    elif roll.kind is RollKind.UPGRADE:
        yield "selector", _format_selector(roll)
    if roll.parallel > 1:
        yield "parallel", f"up to {roll.parallel} agents at once, after the first one has passed"
    if isinstance(snapshot := roll.facts.get("snapshot"), dict):
        yield "snapshot", f"{snapshot.get('name')} on {snapshot.get('node')}"
    yield from (("accepted", f"{name}: {reason}") for name, reason in roll.accepted.items())
    yield from (("skipped", f"{name}: {reason}") for name, reason in roll.skipped.items())
    for status in (NodeStatus.PASSED, NodeStatus.PENDING):
        if names := roll.list_nodes(status):
            yield status.value, format_first_names(names, _MAX_NAMES)
    for name in list_nodes_in_transition(roll):
        progress = roll.nodes[name]
        assert progress.latest is not None
        label = "FAILED" if progress.status is NodeStatus.FAILED else "reserved"
        closed = "" if roll.is_open else "; it had not passed when the roll was closed"
        yield label, f"{name}, {describe(progress.latest)}{closed}"
    pauses = {EventType.BEFORE_FAILED, EventType.VIOLATION}
    if roll.is_open and roll.before_passed_at is None:
        for event in [event for event in roll.events if event.type in pauses][-1:]:
            yield "PAUSED", describe(event)


def format_roll_json(roll: Roll | None, versions: Mapping[str, str] | None = None) -> str:
    """Return the state of the latest roll as a JSON object, for playbooks and pipelines.

    A node that has failed its gates is still the reserved one, because no other node may go.
    `in_progress` lists all nodes that are reserved or have failed, and `reserved` is the first.
    """
    nodes = {name: progress.status.value for name, progress in roll.nodes.items()} if roll else {}
    is_open = roll is not None and roll.is_open
    in_progress = list_nodes_in_transition(roll) if roll and is_open else []
    document = {
        "open": is_open,
        "outcome": roll.events[-1].type.value if roll and not is_open else None,
        "id": roll and roll.id,
        "kind": roll and roll.kind.value,
        "target": roll and roll.target,
        "drains": roll is not None and roll.drains,
        "selector": roll and _format_selector(roll),
        "nodes": nodes,
        "versions": versions or None,
        "remaining": [name for name, status in nodes.items() if status != NodeStatus.PASSED],
        "skipped": roll.skipped if roll else {},
        "reserved": next(iter(in_progress), None),
        "in_progress": in_progress,
        "parallel": roll.parallel if roll else 1,
    }
    return json.dumps(document, indent=2)


def build_roll_problem_cards(
    run: RollRun, records: Sequence[GateRecord], log: LogState
) -> list[Card]:
    """Return the cards for the problems of a roll's run, which is always repeated as a whole."""
    # `watch` repeats gates, and only the latest verdict of each one stands.
    latest = {record.key: replace(record, roll_id=run.roll_id) for record in records}
    for record in latest.values():
        if any(finding.code == FindingCode.DEFERRED for finding in get_record_findings(record)):
            footer = "Start no further node yet. The reserved ones may go on."
            return [replace(_build_paused_card(record), footer=footer)]
    cards = build_problem_cards(list(latest.values()), log)
    for card in cards:
        if card.records[0].key not in latest:
            continue  # This is the card of a drill's open undo.
        if card.status is CardStatus.FAIL:
            card.status = CardStatus.STOP
            if stop := card.records[0].stop:
                card.rows.setdefault("means", [to_single_line(stop)])
        elif card.status is CardStatus.BLOCKED:
            card.rows.pop("next", None)
        # `check` prints all of its cards in full, so it names the command only once.
        needs_command = run.command and (run.step != "check" or card is cards[-1])
        # The same command would be refused again, and the hint has the one whose turn it is.
        is_out_of_turn = _is_out_of_turn(card.records[0])
        card.follow_up = {"re-run": [run.command]} if needs_command and not is_out_of_turn else {}
        if is_out_of_turn and run.step == "node":
            # The gate's own text advises a repair, which such a node does not need.
            card.rows.pop("means", None)
        card.footer = _format_stop_instruction(run, card.records[0], log)
    is_after_change = run.procedure == "upgrade" and run.step in {"node", "after", "watch"}
    if (
        is_after_change
        and cards
        and cards[0].status is CardStatus.STOP
        and not _is_out_of_turn(cards[0].records[0])
    ):
        cards[0].follow_up = {"or": list(_ROLLBACK_ADVICE), **cards[0].follow_up}
    unauthorized = [record for record in latest.values() if record.verdict is Verdict.UNAUTHORIZED]
    return cards or [_build_paused_card(record) for record in unauthorized]


def _is_out_of_turn(record: GateRecord) -> bool:
    """Return whether a step was refused only because another step or node has to come first."""
    return any(finding.code == FindingCode.OUT_OF_TURN for finding in get_record_findings(record))


def _format_stop_instruction(run: RollRun, record: GateRecord, log: LogState) -> str:
    """Return the last line of a run that did not pass, which must not contradict the hints."""
    if run.step == "next" and _is_out_of_turn(record):
        return to_single_line(f"This command has released no node. Do not start {record.node}.")
    instruction = _STOP_INSTRUCTIONS.get(run.step, "Do not start another node.")
    logged = log.rolls.get_roll_of_run(run.id)
    # If the decision could not be recorded, another run may have opened a roll, or this one.
    is_decided = record.gate != "before.record"
    if run.step == "before" and is_decided and logged and logged.build_state() is None:
        return f"No roll was opened. {instruction}"
    return instruction


def _build_paused_card(record: GateRecord) -> Card:
    """Return the card of a run that cannot go on yet, with the commands to continue."""
    finding = get_record_findings(record)[0]
    footer = "Nothing has failed, and the roll stays open."
    rows = {"next": finding.hint.splitlines()}
    return Card(CardStatus.PAUSED, "", format_finding_headline(finding), rows, footer)


def build_roll_success_card(
    run: RollRun, log: LogState, pass_summary: str, *, is_complete: bool
) -> Card:
    """Return the card of a roll's run in which nothing failed, with the next command."""
    logged = log.rolls.get_roll_of_run(run.id)
    roll = logged.build_state() if logged else None
    selection = f"{roll.kind.command if roll else run.procedure} {run.step}"
    card = Card(CardStatus.ALL_PASSED, "", pass_summary, selection=selection)
    if run.step == "check" and is_complete:
        card.headline = f"{pass_summary} The cluster is ready."
    if roll is None:
        return card
    outcomes = {
        EventType.OPENED: "The roll is open.",
        EventType.BEFORE_PASSED: "The roll continues.",
        EventType.RESERVED: "{} may go now.",
        EventType.NODE_PASSED: "{} has passed.",
        EventType.COMPLETED: "The roll is complete.",
        EventType.ABANDONED: "The roll is abandoned.",
    }
    last = roll.events[-1]
    outcome = outcomes.get(last.type, "").format(last.node) if last.run == run.id else ""
    card.headline = to_single_line(f"{pass_summary} {outcome}".strip()) or "Nothing was due."
    summary = f"{roll.id}, {format_roll_title(roll)}: {format_progress(roll)}"
    card.rows["roll"] = [to_single_line(summary)]
    if run.step == "before" and roll.kind is RollKind.UPGRADE:
        card.rows["selector"] = [to_single_line(_format_selector(roll))]
    options = parse_target_options(run.command)
    advice = get_roll_advice(roll, options, is_just_reserved=run.step == "next")
    card.rows |= build_advice_rows(advice)
    if change := log.rolls.changes.get(roll.id):
        card.rows |= _build_due_rows(change, log)
    return card


def _build_due_rows(change: NodeChange, log: LogState) -> dict[str, list[str]]:
    """Return the rows that name the gates which an ended roll has made due, and the next step."""
    standing = compute_standing(log)
    due = [status.gate for status in standing.statuses if status.unseen_change == change]
    if not due:
        return {}
    phases = ", ".join(dict.fromkeys(gate.phase.value for gate in due))
    count = format_count(len({gate.id for gate in due}), "read-only gate")
    return {"due": [f"{count} of phase {phases}"], **build_advice_rows(standing.next_step)}


def list_open_items(log: LogState) -> Iterator[OpenItem]:
    """Yield an item for the failures of a roll's latest run, and one for a roll that is open."""
    if cards := build_roll_status_cards(log):
        records = [record for card in cards for record in card.records]
        names = format_first_names(list(dict.fromkeys(record.gate for record in records)), 5)
        yield OpenItem(f"These gates of a roll did not pass: {names}.", records=records)
    if roll := log.rolls.find_open():
        advice = get_roll_advice(roll, get_last_target_options(log))
        yield OpenItem(f"The {describe_roll(roll)}.", "a roll is open", advice=advice)


def build_roll_status_cards(log: LogState) -> list[Card]:
    """Return the cards of the latest run of a roll, if it failed and its roll is not closed.

    A `before` that opened no roll cannot be abandoned, so a later check that passes clears it.
    """
    is_checked_since = False
    for run in reversed(log.rolls.runs.values()):
        if run.step == "check":
            is_checked_since = is_checked_since or run.has_passed
            continue
        logged = log.rolls.get_roll_of_run(run.id)
        roll = logged.build_state() if logged else None
        is_open = roll.is_open if roll else not is_checked_since
        if not (logged and is_open) or logged.id in log.rolls.earlier_ids:
            break
        failing = [
            hide_stored_steps(record)
            for record in logged.records.values()
            if record.run == run.id
            and record.verdict in FAILING_VERDICTS
            # That a command came out of turn is no problem of the cluster.
            and not (record.gate == f"{run.step}.state" and record.verdict is Verdict.FAIL)
        ]
        cards = build_roll_problem_cards(run, failing, log)
        return [card for card in cards if card.records[0].roll_id]
    return []


def get_event_facts(event: RollEvent) -> dict[str, Any]:
    """Return the facts that the gates saved with the event."""
    return dict_or_empty(event.data.get("facts"))
