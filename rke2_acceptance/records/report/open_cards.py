"""Builds the cards of what is open, for `status`, its overview and the page of the log."""

from collections.abc import Sequence

from rke2_acceptance.common.messages.times import format_minute
from rke2_acceptance.records.report.cards import Card, CardStatus, build_problem_cards
from rke2_acceptance.records.report.health.cards import build_health_cards, has_health_cards
from rke2_acceptance.records.report.rolls import build_roll_status_cards
from rke2_acceptance.records.report.stored_repairs import finish_stored_cards, hide_stored_steps
from rke2_acceptance.records.standing.advice import list_open_problems
lazy from rke2_acceptance.records.applylog.record import GateRecord
lazy from rke2_acceptance.records.applylog.state.log_state import LogState
lazy from rke2_acceptance.records.standing.decision import Standing


def build_open_cards(standing: Standing, log: LogState) -> list[Card]:
    """Return the cards of the open items, each with the date of its result."""
    # The advice has the gates in order of urgency, and without the undos of running drills.
    gate_keys = {proof.key for proof in standing.progress.failing}
    records = list_open_problems(standing.statuses, log)
    for item in standing.open_items:
        records += (
            record for record in item.records if not (record.roll_id or record.key in gate_keys)
        )
    records = list(map(hide_stored_steps, records))
    cards = build_failure_cards(records, log, is_stored=True) + build_roll_status_cards(log)
    for card in cards:
        # The card of an undo states its own times.
        has_times = card.status is CardStatus.FROZEN or card.status.is_about_undo
        for record in () if has_times else card.records[:1]:
            card.rows = {"as of": [_format_record_date(record, log)]} | card.rows
            if withdrawal := record.withdrawn_acceptance:
                who = f"{withdrawal.name} on {withdrawal.at:%Y-%m-%d}"
                card.rows["as of"].append(f"acceptance withdrawn by {who}: {withdrawal.text}")
    return finish_stored_cards(cards)


def find_leading_card(standing: Standing, cards: Sequence[Card]) -> Card | None:
    """Return the card that says more than the label, if the most urgent problem has one."""
    if cards and (cards[0].is_urgent or not standing.open_items[0].outranks_cards):
        return cards[0]
    return None


def build_failure_cards(
    records: Sequence[GateRecord], log: LogState, *, is_stored: bool = False
) -> list[Card]:
    """Return the cards of gates and undos, with those of health checks in order of urgency."""
    gate_records = [record for record in records if not has_health_cards(record)]
    cards = build_problem_cards(gate_records, log, warnings_from=records)
    health_cards = build_health_cards(records, log, is_stored=is_stored)
    cards += [card for card in health_cards if card.status is not CardStatus.WARN]
    return sorted(cards, key=lambda card: card.status in {CardStatus.UNKNOWN, CardStatus.BLOCKED})


def _format_record_date(record: GateRecord, log: LogState) -> str:
    """Return when a result was recorded, and whether etcd has been restored since."""
    restored = log.current.last_restore_seq > (record.seq or 0)
    return f"{format_minute(record.started)}{', before the restore' if restored else ''}"
