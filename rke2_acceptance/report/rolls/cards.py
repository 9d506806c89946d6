"""Builds the cards that end a run of a roll: what stops the roll, or how it continues."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rke2_acceptance.applylog.escaping import to_single_line
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.report.cards import (
    FAILING_VERDICTS,
    Card,
    CardStatus,
    build_advice_rows,
    build_problem_cards,
)
from rke2_acceptance.report.findings import format_finding_headline, get_record_findings
from rke2_acceptance.report.rolls import status
from rke2_acceptance.report.target_options import parse_target_options
from rke2_acceptance.rolls.events import EventType, RollKind

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.applylog.state.log_state import LogState
    from rke2_acceptance.applylog.state.rolls import RollRun

_STOP_INSTRUCTIONS: Final = {
    "before": "Do not start any node.",
    "next": "Do not start this node or any other.",
    "after": "The roll stays open.",
}


def build_roll_problem_cards(
    run: RollRun, records: Sequence[GateRecord], log: LogState
) -> list[Card]:
    """Return the cards for the problems of a roll's run, which is always repeated as a whole."""
    # `watch` repeats gates, and only the latest verdict of each one stands.
    latest = {record.key: replace(record, roll_id=run.roll_id) for record in records}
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
        card.follow_up = {"re-run": [run.command]} if run.command else {}
        card.footer = _STOP_INSTRUCTIONS.get(run.step, "Do not start another node.")
    unauthorized = [record for record in latest.values() if record.verdict is Verdict.UNAUTHORIZED]
    return cards or [_build_paused_card(record) for record in unauthorized]


def _build_paused_card(record: GateRecord) -> Card:
    """Return the card of a `watch` whose authorization expired, with the command to continue."""
    finding = get_record_findings(record)[0]
    footer = "Nothing has failed, and the roll stays open."
    rows = {"next": [finding.hint]}
    return Card(CardStatus.PAUSED, "", format_finding_headline(finding), rows, footer)


def build_roll_success_card(run: RollRun, log: LogState, pass_summary: str) -> Card:
    """Return the card of a roll's run in which nothing failed, with the next command."""
    logged = log.rolls.get_roll_of_run(run.id)
    roll = logged.build_state() if logged else None
    selection = f"{roll.kind.command if roll else run.procedure} {run.step}"
    card = Card(CardStatus.ALL_PASSED, "", pass_summary, selection=selection)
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
    summary = f"{roll.id}, {status.format_roll_title(roll)}: {status.format_progress(roll)}"
    card.rows["roll"] = [to_single_line(summary)]
    if run.step == "before" and roll.kind is RollKind.UPGRADE:
        card.rows["selector"] = [to_single_line(status.format_selector(roll))]
    card.rows |= build_advice_rows(status.get_roll_advice(roll, parse_target_options(run.command)))
    return card


def build_roll_status_cards(log: LogState) -> list[Card]:
    """Return the cards of the latest run of a roll, if it failed and its roll is not closed."""
    for run in list(log.rolls.runs.values())[-1:]:
        logged = log.rolls.get_roll_of_run(run.id)
        roll = logged.build_state() if logged else None
        if logged and (roll is None or roll.is_open):
            failing = [
                record
                for record in logged.records.values()
                if record.run == run.id
                and record.verdict in FAILING_VERDICTS
                # That a command came out of turn is no problem of the cluster.
                and not (record.gate == f"{run.step}.state" and record.verdict is Verdict.FAIL)
            ]
            cards = build_roll_problem_cards(run, failing, log)
            return [card for card in cards if card.records[0].roll_id]
    return []
