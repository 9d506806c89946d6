"""Orders the cards of gates and of health checks by their evidence, and by what they start."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from enum import Enum, IntEnum, auto
from itertools import groupby
from typing import Final

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.repairs import RKE2_STARTS, Effect
from rke2_acceptance.records.applylog.record import list_or_empty
from rke2_acceptance.records.applylog.step_effects import EFFECTS
lazy from rke2_acceptance.cluster.queries.findings import Finding
lazy from rke2_acceptance.records.applylog.canonical_json import JSON
lazy from rke2_acceptance.records.applylog.explanations import Explanation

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


class Start(IntEnum):
    """What a card's repair starts. The cards of one node are shown in this order."""

    NOTHING = auto()
    RKE2 = auto()
    OTHER = auto()
    """keepalived, for example, which may take the VIP before the node's API is ready."""


def classify_start(effects: Collection[str]) -> Start:
    """Return what a repair with these effects starts."""
    if not RKE2_STARTS.isdisjoint(effects):
        return Start.RKE2
    return Start.OTHER if Effect.STARTS in effects else Start.NOTHING


def list_logged_effects(row: Mapping[str, JSON]) -> list[str]:
    """Return the effects of all steps of a logged finding or explanation."""
    steps = list_or_empty(row.get(EFFECTS))
    return [str(effect) for step in steps for effect in list_or_empty(step)]


def put_prerequisites_first[T](cards: Sequence[T], waits_for: Callable[[T, T], bool]) -> list[T]:
    """Move the cards for which another one waits in front of it, and otherwise keep the order."""
    ordered: list[T] = []
    visited: set[int] = set()

    def add(card: T) -> None:
        visited.add(id(card))
        for other in cards:
            if id(other) not in visited and waits_for(card, other):
                add(other)
        ordered.append(card)

    for card in cards:
        if id(card) not in visited:
            add(card)
    return ordered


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


def order_by_evidence[T](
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
