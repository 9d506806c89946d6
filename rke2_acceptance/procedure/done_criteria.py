"""The rows of a procedure's Definition of Done."""

from dataclasses import dataclass
from enum import StrEnum

from rke2_acceptance.inventory.parts import Part


class CriterionKind(StrEnum):
    """Whether a criterion is proved by gates, is a known gap, or is only documented."""

    GATES = "gates"
    GAP = "explicit gap"
    DOCUMENTED = "documented, not exercised"


@dataclass(frozen=True, slots=True)
class Criterion:
    """One criterion of the Definition of Done."""

    section: str  # Where the criterion is defined.
    claim: str
    gates: tuple[str, ...] = ()  # The gates whose verdicts are the evidence.
    kind: CriterionKind = CriterionKind.GATES
    note: str = ""  # A comment on the criterion.
    requires: frozenset[Part] = frozenset()  # Without these, its other gates do not prove it.
