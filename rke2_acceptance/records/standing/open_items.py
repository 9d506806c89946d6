"""Something that keeps the work on a cluster from being complete."""

from collections.abc import Sequence
from dataclasses import dataclass

from rke2_acceptance.records.applylog.record import GateRecord
from rke2_acceptance.records.standing.advice import Advice


@dataclass(frozen=True, slots=True)
class OpenItem:
    """One thing that is open, which every view of the log names.

    Attributes:
        text: The sentence that describes it.
        name: A few words that stand for it, unless it has records.
        records: The results that did not pass. They are shown on cards.
        advice: How to go on, if that comes before the runbook's next step.
        outranks_cards: Whether it makes earlier failures secondary.
    """

    text: str
    name: str = ""
    records: Sequence[GateRecord] = ()
    advice: Advice | None = None
    outranks_cards: bool = False
