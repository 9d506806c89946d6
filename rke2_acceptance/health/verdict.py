"""Records the findings of a check in its row, and turns them into its verdict."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.applylog.canonical_json import format_timestamp
from rke2_acceptance.applylog.health.results import RESULTS, serialize_finding
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.context import WARNINGS
from rke2_acceptance.queries.findings import (
    Finding,
    Level,
    require_no_findings,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from datetime import datetime

    from rke2_acceptance.applylog.health.history import CheckHistory

_MAX_FINDINGS_PER_LEVEL: Final = 50
_MAX_TEXT_LENGTH: Final = 600
_MAX_COMMAND_LENGTH: Final = 2000


def prepare_findings(
    findings: Sequence[Finding], history: CheckHistory, now: datetime
) -> list[Finding]:
    """Return the findings as the log may hold them: limited, escaped, and with their first time."""
    prepared = []
    for level in Level:
        for finding in map(_sanitize, _limit_findings(findings, level)):
            earlier = history.findings.get(finding.id)
            since = earlier.since if earlier else format_timestamp(now)
            prepared.append(finding.copy_with(since=since))
    return prepared


def record_and_require_pass(findings: Sequence[Finding], facts: dict[str, Any]) -> None:
    """Record the findings in `facts`, and raise if one of them is more than a warning.

    Raises:
        CheckFailedError: A finding has the level FAIL.
        InconclusiveError: None has, but a part of the check could not run.
    """
    facts[RESULTS] = list(map(serialize_finding, findings))
    for key, level in ((WARNINGS, Level.WARN), ("findings", Level.FAIL)):
        messages = [
            # Whoever waived a finding needs no advice about it.
            sanitize(finding.copy_with(hint="") if finding.waived else finding, _MAX_TEXT_LENGTH)
            for finding in findings
            if finding.level is level
        ]
        if messages:
            facts[key] = messages
    require_no_findings(tuple(findings))


def _limit_findings(findings: Iterable[Finding], level: Level) -> list[Finding]:
    """Return the most urgent findings of a level, and one more that counts the others."""
    matching = [finding for finding in findings if finding.level is level]
    most_urgent, omitted = matching[:_MAX_FINDINGS_PER_LEVEL], matching[_MAX_FINDINGS_PER_LEVEL:]
    if not omitted[1:]:
        return matching
    last = most_urgent[-1]
    overflow = Finding(
        f"and {len(omitted)} more",
        code=f"{last.check}.more",
        where="",
        level=level,
        urgency=last.urgency,
        symptom_of=(last.cause or last.id,),
        notify=any(finding.notify for finding in omitted),
    )
    return [*most_urgent, overflow]


def _sanitize(finding: Finding) -> Finding:
    """Escape control characters and bound the length, since the texts come from the cluster."""

    def clean(lines: Iterable[str], limit: int = _MAX_TEXT_LENGTH) -> tuple[str, ...]:
        return tuple(sanitize(line, limit) for line in lines)

    where, observed, expected, cause = clean(
        (finding.where, finding.observed, finding.expected, finding.cause)
    )
    return finding.copy_with(
        where=where,
        observed=observed,
        expected=expected,
        cause=cause,
        details=clean(finding.details),
        diagnose=clean(finding.diagnose, _MAX_COMMAND_LENGTH),
        fix=clean(finding.fix, _MAX_COMMAND_LENGTH),
        symptom_of=clean(finding.symptom_of),
    )
