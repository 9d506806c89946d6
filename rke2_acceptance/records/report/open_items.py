"""Something that keeps the work on a cluster from being complete."""

from collections.abc import Sequence
from dataclasses import dataclass

from rke2_acceptance.records.applylog.record import GateRecord
from rke2_acceptance.records.report.advice import Advice
from rke2_acceptance.records.report.cards import Card


@dataclass(frozen=True, slots=True)
class OpenItem:
    """One thing that is open, which every view of the log names.

    Attributes:
        text: The sentence that describes it.
        name: A few words that stand for it, unless it has records.
        records: The results that did not pass. They are shown on cards.
        cards: Those cards, if the ordinary ones of gates and checks do not suit them.
        advice: How to go on, if that comes before the runbook's next step.
        outranks_cards: Whether it makes earlier failures secondary.
    """

    text: str
    name: str = ""
    records: Sequence[GateRecord] = ()
    cards: Sequence[Card] = ()
    advice: Advice | None = None
    outranks_cards: bool = False
