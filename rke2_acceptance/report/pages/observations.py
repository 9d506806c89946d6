"""Says in a few lines what a gate expected and what it observed."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.applylog.describe import Attestation, format_value
from rke2_acceptance.inventory.text import format_count, join_abbreviated
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.report.findings import get_record_findings, unique_nonempty
from rke2_acceptance.report.pages.evidence import is_failed_entry, partition_evidence
from rke2_acceptance.report.pages.sections import DRILL_FACTS
from rke2_acceptance.report.run_summary import format_api_outage

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.applylog.record import GateRecord

_DETAIL_FACTS: Final = DRILL_FACTS | {"deviation"}
_MAX_LINES: Final = 4
_MAX_QUOTED_OUTPUT_LENGTH: Final = 120


def list_expected(record: GateRecord) -> list[str]:
    """Return the gate's claim, followed by the values that its findings expected."""
    values = [finding.expected for finding in get_record_findings(record)] if record.found else []
    return _limit_lines([record.title or "", *values])


def list_observed(record: GateRecord) -> list[str]:
    """Return the gate's findings or its attestation, or the facts on which it passed."""
    if record.verdict is Verdict.PASS:
        return _limit_lines(_list_facts(record) or _describe_responses(record))
    if record.verdict is Verdict.ATTESTED and (statement := Attestation.from_facts(record.facts)):
        return [statement.text, f"attested by {statement.name}, {statement.at}"]
    return _limit_lines(
        line
        for finding in get_record_findings(record)
        for line in (Finding(finding.observed, where=finding.where), *finding.details)
    )


def _list_facts(record: GateRecord) -> list[str]:
    """Return a line for each fact that the gate recorded, beginning with its warnings."""
    facts = {name: value for name, value in record.facts.items() if name not in _DETAIL_FACTS}
    warnings = facts.pop("remarks", None)
    return unique_nonempty(
        [
            f"warning: {format_value(warnings)}" if warnings else "",
            format_api_outage(record.facts),
            *(f"{name}: {format_value(value)}" for name, value in facts.items()),
        ]
    )


def _describe_responses(record: GateRecord) -> list[str]:
    """Say which hosts responded, and quote their responses if these are few and short."""
    _, entries, _ = partition_evidence(record)
    responses = [entry for entry in entries if not entry.get("unanswered")]
    if not responses:
        return ["no values were recorded"]
    hosts = unique_nonempty(str(entry.get("host")) for entry in responses)
    count = format_count(len(responses), "response")
    lines = [f"as expected, in {count} from {join_abbreviated(hosts)}"]
    if len(responses) < _MAX_LINES:
        for entry in responses:
            output = str(entry.get("stdout") or entry.get("body") or "").strip()
            # Brackets begin either JSON or the placeholder for output that was withheld.
            is_readable = 0 < len(output) <= _MAX_QUOTED_OUTPUT_LENGTH and output[0] not in "[{"
            if is_readable and not is_failed_entry(entry):
                lines.append(f"{entry.get('host')}: {output}")
    return lines


def _limit_lines(lines: Iterable[str]) -> list[str]:
    """Return the first distinct lines, and say so if there are more."""
    distinct = unique_nonempty(lines)
    if len(distinct) <= _MAX_LINES + 1:
        return distinct
    return [*distinct[:_MAX_LINES], "and more in the details"]
