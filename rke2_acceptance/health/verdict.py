"""Records the findings of a check in its row, and turns them into its verdict."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

import msgspec
from msgspec.structs import replace

from rke2_acceptance.applylog.canonical_json import format_timestamp
from rke2_acceptance.applylog.health.results import RESULTS, Finding, Level
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.findings import Diagnose, Fix, combine_findings, require_no_findings
from rke2_acceptance.queries.findings import Finding as GateFinding

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from datetime import datetime

    from rke2_acceptance.applylog.health.history import CheckHistory

_MAX_FINDINGS_PER_LEVEL: Final = 50
_MAX_TEXT_LENGTH: Final = 600
_MAX_COMMAND_LENGTH: Final = 2000


def encode_for_log(value: msgspec.Struct) -> dict[str, Any]:
    """Return a finding or a measurement as the log stores it."""
    # The limits are a subclass of float, which msgspec does not encode by itself.
    row: dict[str, Any] = msgspec.json.decode(msgspec.json.encode(value, enc_hook=float))
    return row


def record_and_require_pass(
    findings: Sequence[Finding], facts: dict[str, Any], history: CheckHistory, now: datetime
) -> None:
    """Record the findings in `facts`, and raise if one of them is more than a warning.

    Raises:
        CheckFailedError: A finding has the level FAIL.
        InconclusiveError: None has, but a part of the check could not run.
    """
    recorded: list[Finding] = []
    messages: dict[Level, list[str]] = {}
    for level in Level:
        sanitized = [_sanitize(finding) for finding in _limit_findings(findings, level)]
        for finding in sanitized:
            earlier = history.findings.get(finding.id)
            recorded.append(
                replace(finding, since=earlier.since if earlier else format_timestamp(now))
            )
        messages[level] = [_to_gate_finding(finding) for finding in sanitized]
    facts[RESULTS] = list(map(encode_for_log, recorded))
    for key, level in (("remarks", Level.WARN), ("findings", Level.FAIL)):
        if messages[level]:
            facts[key] = [sanitize(message, _MAX_TEXT_LENGTH) for message in messages[level]]
    require_no_findings(combine_findings(messages[Level.FAIL], messages[Level.UNKNOWN]))


def _limit_findings(findings: Iterable[Finding], level: Level) -> list[Finding]:
    """Return the most urgent findings of a level, and one more that counts the others."""
    matching = [finding for finding in findings if finding.level is level]
    most_urgent, omitted = matching[:_MAX_FINDINGS_PER_LEVEL], matching[_MAX_FINDINGS_PER_LEVEL:]
    if not omitted[1:]:
        return matching
    last = most_urgent[-1]
    overflow = Finding(
        f"{last.check}.more",
        "",
        f"and {len(omitted)} more",
        level,
        last.urgency,
        symptom_of=(last.cause or last.id,),
        notify=any(finding.notify for finding in omitted),
    )
    return [*most_urgent, overflow]


def _sanitize(finding: Finding) -> Finding:
    """Escape control characters and bound the length, since the texts come from the cluster."""

    def clean(lines: Iterable[str], limit: int = _MAX_TEXT_LENGTH) -> tuple[str, ...]:
        return tuple(sanitize(line, limit) for line in lines)

    subject, message, expected, cause = clean(
        (finding.subject, finding.message, finding.expected, finding.cause)
    )
    return replace(
        finding,
        subject=subject,
        message=message,
        expected=expected,
        cause=cause,
        details=clean(finding.details),
        diagnose=clean(finding.diagnose, _MAX_COMMAND_LENGTH),
        fix=clean(finding.fix, _MAX_COMMAND_LENGTH),
        symptom_of=clean(finding.symptom_of),
    )


def _to_gate_finding(finding: Finding) -> GateFinding:
    """Return the finding as the text that JUnit and the log's summary show."""
    hint = "" if finding.waived else "\n".join((*finding.diagnose, *finding.fix))
    if not finding.fix:
        hint = Diagnose(hint)
    elif not finding.diagnose:
        hint = Fix(hint)
    return GateFinding(
        finding.message,
        where=finding.subject,
        expected=finding.expected,
        details=finding.details,
        hint=hint,
    )
