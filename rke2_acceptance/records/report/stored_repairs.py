"""Withholds a repair in the log whose preconditions no longer hold, or were never measured.

The log has only the text of a repair, which the filter judged when it was stored. A card therefore
loses all its steps, and running its check again lets the filter judge them anew.
"""

from collections.abc import Callable, Sequence
from typing import Final

from rke2_acceptance.common.findings.repairs import END_THE_SPLIT
from rke2_acceptance.procedures.model.run_kinds import find_run_kind
from rke2_acceptance.records.applylog.legacy_text import (
    is_unmeasured_rejoin,
    list_finding_entries,
    shows_split_etcd,
)
from rke2_acceptance.records.applylog.record import GateRecord
from rke2_acceptance.records.report.cards import Card

_QUORUM_WAS_LOST: Final = "Run this check again first, because etcd has lost its quorum since."
_UNMEASURED: Final = (
    "Run this check again first. An earlier release stored its repair without measuring whether "
    "other servers have etcd's data."
)


def withhold_outdated_repairs(
    cards: Sequence[Card], build_cards: Callable[[Sequence[GateRecord]], list[Card]]
) -> list[Card]:
    """Replace the repairs that may be unsafe now, and put the card of a split etcd first."""
    records = [record for card in cards for record in card.records]
    splits = list(filter(shows_split_etcd, records))
    faults = splits or list(filter(_shows_lost_quorum, records))
    for card in cards:
        # An undo, a restore and the cleanup STOP decide their own steps.
        is_exempt = card.is_urgent or find_run_kind(record.gate for record in card.records)
        if is_exempt or not card.rows.get("fix"):
            continue
        current = [record for record in card.records if not _is_from_earlier_run(record, faults)]
        if len(current) < len(card.records):
            # The card of the fault itself also has the repairs of its earlier symptoms.
            own = (
                rebuilt.rows.get("fix", [])
                for rebuilt in (build_cards(current) if current else ())
                if rebuilt.headline == card.headline
            )
            card.rows["fix"] = next(own, []) or [END_THE_SPLIT if splits else _QUORUM_WAS_LOST]
        if any(map(is_unmeasured_rejoin, card.rows["fix"])):
            card.rows["fix"] = [END_THE_SPLIT if splits else _UNMEASURED]
    if not splits:
        return list(cards)
    return sorted(
        cards, key=lambda card: (not card.is_urgent, not any(map(shows_split_etcd, card.records)))
    )


def _shows_lost_quorum(record: GateRecord) -> bool:
    """Return whether the record has health's finding that etcd has no quorum."""
    return any(entry.get("code") == "H10.quorum" for entry in list_finding_entries(record))


def _is_from_earlier_run(record: GateRecord, faults: Sequence[GateRecord]) -> bool:
    """Return whether a run that did not see these faults stored the record before one of them."""
    is_earlier = any((record.seq or 0) < (fault.seq or 0) for fault in faults)
    return is_earlier and all(record.run != fault.run for fault in faults)
