"""Says in a few lines what a gate expected and what it observed."""

from collections.abc import Iterable, Mapping
from typing import Any, Final

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.runbook_limits import RAISED_LIMITS_FACT
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.messages.text import format_count, join_abbreviated, shorten
from rke2_acceptance.procedures.gates import find_gate
from rke2_acceptance.records.applylog.declarations import DIGEST_FACT
from rke2_acceptance.records.applylog.describe import (
    Attestation,
    format_result_status,
    format_value,
    omit_effects,
)
from rke2_acceptance.records.applylog.findings import get_record_findings
from rke2_acceptance.records.applylog.health.results import LEFT_OUT_CODES
from rke2_acceptance.records.report.cards import FAILING_VERDICTS
from rke2_acceptance.records.report.findings import unique_nonempty
from rke2_acceptance.records.report.pages.evidence import partition_evidence
from rke2_acceptance.records.report.pages.fact_sentences import describe_coverage, describe_facts
from rke2_acceptance.records.report.pages.sections import DRILL_FACTS
from rke2_acceptance.records.report.run_summary import format_api_outage
lazy from rke2_acceptance.records.applylog.record import GateRecord

_DETAIL_FACTS: Final = DRILL_FACTS | {"deviation", RAISED_LIMITS_FACT, LEFT_OUT_CODES}
_MAX_LINES: Final = 4
_MAX_QUOTED_LENGTH: Final = 110


def list_expected(record: GateRecord) -> list[str]:
    """Return the gate's claim, followed by the values that its findings expected."""
    values = [finding.expected for finding in get_record_findings(record)] if record.found else []
    return _limit_lines([record.title or "", *values])


def list_observed(record: GateRecord) -> list[str]:
    """Return the gate's findings or its attestation, or the facts on which it passed."""
    if record.verdict is Verdict.PASS:
        return _describe_pass(record)
    if record.verdict is Verdict.ATTESTED and (statement := Attestation.from_facts(record.facts)):
        return [statement.text, f"attested by {statement.name}, {statement.at}"]
    # The details of a failure are on its card, and in the row's findings.
    has_card = record.verdict in FAILING_VERDICTS
    decision = [str(record.acceptance)] if record.acceptance else []
    return decision + _limit_lines(
        line
        for finding in get_record_findings(record)
        for line in (
            Finding(finding.observed, where=finding.where),
            *(() if has_card else finding.details),
        )
    )


def _describe_pass(record: GateRecord) -> list[str]:
    """Return the warnings, then the gate's own sentences or else its facts or its responses."""
    shown = omit_effects(record.facts)
    facts = {name: value for name, value in shown.items() if name not in _DETAIL_FACTS}
    warnings = facts.pop("remarks", None)
    outage = format_api_outage(record.facts)
    sentences = _get_sentences(record) or list(describe_facts(facts))
    if not sentences and not outage:
        sentences = _describe_responses(record)
    raised = record.facts.get(RAISED_LIMITS_FACT)
    lines = [
        str(record.facts.get("deviation", "")) if DIGEST_FACT in facts else "",
        f"Deviation: {raised}." if raised else "",
        *_limit_lines([f"warning: {format_value(warnings)}" if warnings else "", *sentences]),
        f"{outage[:1].upper()}{outage[1:]}." if outage else "",
        *describe_coverage(facts),
    ]
    return unique_nonempty(lines)


def _get_sentences(record: GateRecord) -> list[str]:
    """Return the sentence or the sentences that the test recorded as `observed`."""
    observed = record.facts.get("observed")
    items = observed if isinstance(observed, list) else [observed]
    sentences = [item for item in items if isinstance(item, str) and item.strip()]
    return sentences if len(sentences) == len(items) else []


def _describe_responses(record: GateRecord) -> list[str]:
    """Say which hosts responded. For a user's test, quote its requests and their results."""
    _, entries, _ = partition_evidence(record)
    responses = [entry for entry in entries if not entry.get("unanswered")]
    if not responses:
        return ["The check passed, and recorded no response from the cluster."]
    # A custom check has no STOP clause. The long commands of built-in gates would say little.
    gate = find_gate(record.gate)
    if not record.stop or (gate and gate.is_user_code):
        return [_describe_response(entry) for entry in responses]
    hosts = join_abbreviated(unique_nonempty(str(entry.get("host")) for entry in responses))
    problem = "no other problem" if record.facts.get("remarks") else "no problem"
    return [
        f"The check found {problem} in {format_count(len(responses), 'response')} from {hosts}."
    ]


def _describe_response(entry: Mapping[str, Any]) -> str:
    """Return a sentence with a request and its result. Only a short line of output is quoted."""
    request = shorten(str(entry.get("command") or entry.get("request")), _MAX_QUOTED_LENGTH)
    output = str(entry.get("stdout") or entry.get("body") or "").strip()
    result = f"exited {entry['rc']}" if "rc" in entry else f"returned {format_result_status(entry)}"
    # Brackets begin either JSON or the placeholder for output that was withheld.
    if 0 < len(output) <= _MAX_QUOTED_LENGTH and output[0] not in "[{":
        result += f" with the output `{' '.join(output.split())}`"
    return f"On {entry.get('host')}, `{request}` {result}."


def _limit_lines(lines: Iterable[str]) -> list[str]:
    """Return the first distinct lines, and say so if there are more."""
    distinct = unique_nonempty(lines)
    if len(distinct) <= _MAX_LINES + 1:
        return distinct
    return [*distinct[:_MAX_LINES], "and more in the details"]
