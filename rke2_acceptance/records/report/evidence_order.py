"""Orders the cards of gates and of health checks by how much they say about their cause."""

from __future__ import annotations

from enum import Enum, auto
from itertools import groupby
from typing import TYPE_CHECKING, Final, TypeVar

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.common.findings.causes import Cause

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from rke2_acceptance.cluster.queries.findings import Finding
    from rke2_acceptance.records.applylog.explanations import Explanation

T = TypeVar("T")

# A missing CNI is not listed, because the errors of almost any pod can follow from it.
_ABSENCE_CODES: Final = frozenset(
    {
        FindingCode.ABSENT,
        Cause.RKE2_ABSENT,
        Cause.KEEPALIVED_ABSENT,
        Cause.UNREGISTERED,
        "H16.missing",
        "H19.missing",
        "H31.no-endpoint",
    }
)


class Evidence(Enum):
    """What a card knows about its cause."""

    ERROR = auto()
    """It has a program's own error, or a cause that the examination has established."""
    STATE = auto()
    """It describes a wrong state or setting."""
    ABSENCE = auto()
    """It only says that something is absent or unknown."""


def has_own_error(explanations: Iterable[Explanation]) -> bool:
    """Return whether the examination has found an error of a node or of the platform.

    An object's inconclusive error, such as a timeout, is often the effect of what is absent.
    """
    return any(
        row.is_conclusive or (row.logged and not row.chain)
        for row in explanations
        if not (row.is_about_tenant or row.is_waiting)
    )


def classify_evidence(
    main: Finding, explanations: Sequence[Explanation], *, is_unknown: bool
) -> Evidence:
    """Return the evidence of the card that this finding heads."""
    if main.code == FindingCode.PROGRAM_ERROR or has_own_error(explanations):
        return Evidence.ERROR
    if explanations and all(row.is_waiting for row in explanations):
        return Evidence.ABSENCE
    # An unreachable host or a refused login is the stated cause of an inconclusive result.
    if main.code in _ABSENCE_CODES or (is_unknown and not (main.cause or main.fix)):
        return Evidence.ABSENCE
    return Evidence.STATE


def order_by_evidence(
    cards: Iterable[T], *, severity: Callable[[T], object], evidence: Callable[[T], Evidence]
) -> list[T]:
    """Move the cards that only report an absence behind the last equally severe error.

    The cards must be sorted by severity. All others keep their order, because a wrong state, such
    as a lost quorum or a closed port, may well be the reason for a later card's error.
    """
    ordered: list[T] = []
    for _, group in groupby(cards, severity):
        peers = [(card, evidence(card)) for card in group]
        errors = [index for index, (_, kind) in enumerate(peers) if kind is Evidence.ERROR]
        end = max(errors, default=0) + 1
        peers[:end] = sorted(peers[:end], key=lambda pair: pair[1] is Evidence.ABSENCE)
        ordered += [card for card, _ in peers]
    return ordered
