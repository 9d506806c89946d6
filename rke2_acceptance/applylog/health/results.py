"""The findings and measurements of a health check, and their form in the log."""

from __future__ import annotations

from enum import IntEnum, StrEnum
from typing import TYPE_CHECKING, Any, Final, TypeVar

import msgspec

from rke2_acceptance.applylog.record import list_or_empty

if TYPE_CHECKING:
    from rke2_acceptance.applylog.record import GateRecord

T = TypeVar("T")

RESULTS: Final = "results"
"""The key in a check's `facts` that holds its findings."""
VALUES: Final = "values"
"""The key in a check's `facts` that holds its measurements."""
LEFT_OUT: Final = "left_out"
"""The key in a check's `facts` that gives the reason for each portion that it left out."""


class Level(StrEnum):
    """How soon the operator has to act on a finding."""

    FAIL = "FAIL"
    """Act today."""
    UNKNOWN = "UNKNOWN"
    """This part could not be checked."""
    WARN = "WARN"
    """Act this week. The check still passes."""


class Urgency(IntEnum):
    """The order of findings that have the same level, most urgent first."""

    CLUSTER_DOWN = 1
    """The whole cluster is affected: no quorum, no writes, no API or no DNS."""
    NODE_DOWN = 2
    """A node is down or about to be: it is unreachable, or its disk is full or read-only."""
    DEGRADED = 3
    """A workload or a component is not working, or has lost its redundancy."""
    AT_RISK = 4
    """Nothing is broken yet: a certificate expires soon, or a backup is missing."""


class Finding(msgspec.Struct, frozen=True, omit_defaults=True):
    """One problem that a health check found.

    Attributes:
        code: The stable kind of the problem, such as `H11.memory`.
        subject: The node or controller that has it. This is never a pod's name or a value.
        message: What was observed. The subject is shown in front of it, so it need not name it.
        expected: What was expected, written to follow a comma: `expected at least 10 %`.
        details: Further observations, one per line.
        diagnose: Complete commands that only read.
        fix: Steps and complete commands that change something, in the order to run them.
        cause: A name for the underlying problem. Findings with the same cause share a card.
        symptom_of: Causes that would explain this finding. If a run finds one of them, this
            finding is shown on that cause's card.
        namespace: Set this for a workload, so that a tenant's problem becomes a warning. Leave
            it empty if the cause is a node, the network or storage.
        waivable_as: Further pairs of a check and a place by which a waiver may name it.
        notify: Whether the webhook reports it.
        since: When it was first seen without interruption. The context fills this in.
        waived: Whether a waiver turned it into a warning. The context fills this in.
        excused_by: The id of the open roll that turned it into a warning, if one did.
    """

    code: str
    subject: str
    message: str
    level: Level = Level.FAIL
    urgency: Urgency = Urgency.DEGRADED
    expected: str = ""
    details: tuple[str, ...] = ()
    diagnose: tuple[str, ...] = ()
    fix: tuple[str, ...] = ()
    cause: str = ""
    symptom_of: tuple[str, ...] = ()
    namespace: str = ""
    waivable_as: tuple[tuple[str, str], ...] = ()
    notify: bool = True
    since: str = ""
    waived: bool = False
    excused_by: str = ""

    @property
    def id(self) -> str:
        """Return the identifier that stays the same for this finding from one run to the next."""
        return f"{self.code} {self.subject}"

    @property
    def check(self) -> str:
        """Return the id of the check that found it."""
        return self.code.partition(".")[0]

    @property
    def rank(self) -> tuple[int, int]:
        """Return the key that sorts the most urgent finding first."""
        return list(Level).index(self.level), self.urgency

    @property
    def headline(self) -> str:
        """Return one sentence with the subject, the observation and the expectation."""
        repeated = not self.subject or self.message.startswith(self.subject)
        observed = self.message if repeated else f"{self.subject}: {self.message}"
        return f"{observed}, {self.expected}" if self.expected else observed


class Measurement(msgspec.Struct, frozen=True, omit_defaults=True):
    """A number that a health check read.

    Attributes:
        name: What was measured, in lowercase words with underscores: `disk_free`.
        value: The number.
        unit: `percent`, `bytes`, `days`, `hours` or `seconds`. It is empty for a count.
        subject: The node or object that was measured. It is empty for the whole cluster.
        minimum: The check reports a value below this.
        maximum: The check reports a value above this.
        trend: Whether the report draws its history, because it tends to fill up or run out.
    """

    name: str
    value: float
    unit: str = ""
    subject: str = ""
    minimum: float | None = None
    maximum: float | None = None
    trend: bool = False


def node_cause(name: str) -> str:
    """Return the cause that stands for a node that is down or unreachable."""
    return f"node {name}"


API_CAUSE: Final = "api"
"""The cause that stands for a Kubernetes API that cannot be queried."""


def get_findings(record: GateRecord) -> list[Finding]:
    """Return the structured findings of a check's row. Rows of earlier releases have none."""
    return _decode(record.facts.get(RESULTS), Finding)


def get_measurements(record: GateRecord) -> list[Measurement]:
    """Return the measurements stored in the logged result of a health check."""
    return _decode(record.facts.get(VALUES), Measurement)


def _decode(rows: Any, kind: type[T]) -> list[T]:
    """Convert the rows that have the expected form; a log may come from another release."""
    decoded = []
    for row in list_or_empty(rows):
        try:
            decoded.append(msgspec.convert(row, kind))
        except msgspec.ValidationError:
            continue
    return decoded
