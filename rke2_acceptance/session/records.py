"""Builds the log records of gates, and writes them, compactly if a scheduled run has no news."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from rke2_acceptance.cluster.inventory.access import Reason, ReasonCode
from rke2_acceptance.cluster.inventory.health_checks import find_check
from rke2_acceptance.cluster.queries.context import NARROWER_CLAIM
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import (
    NO_HINT,
    Finding,
    format_findings,
    get_hint_label,
    split_into_findings,
)
from rke2_acceptance.cluster.queries.free_text import withhold_free_text
from rke2_acceptance.common.findings.causes import HAZARDS
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.messages.quotes import hide_noted
from rke2_acceptance.common.messages.text import is_abbreviated
from rke2_acceptance.drills.advice import adapt_advice
from rke2_acceptance.records.applylog import evidence
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.health import compact
from rke2_acceptance.records.applylog.health.results import LEFT_OUT, LEFT_OUT_CODES, is_left_out
from rke2_acceptance.records.applylog.legacy_text import list_observations
from rke2_acceptance.records.applylog.record import (
    API_ONLY_FIELD,
    LOST_CONNECTION_FIELD,
    GateRecord,
    LineKind,
    dict_or_empty,
)
from rke2_acceptance.records.applylog.redaction.redact import REDACTOR, redact
from rke2_acceptance.records.applylog.state.drills import UNDO_SUFFIX, UNDO_TITLE
from rke2_acceptance.records.applylog.step_effects import (
    serialize_hint_effects,
    serialize_warnings,
)
from rke2_acceptance.records.report.left_out import explain_unmeasured
from rke2_acceptance.session.fault_identities import list_outranked, serialize_faults
from rke2_acceptance.session.outcomes import GateAttempt, decide_verdict, format_failure_reason
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import Request, Result
lazy from rke2_acceptance.drills.recovery import UndoFailedError
lazy from rke2_acceptance.session.run_state import RunState

MAX_LOGGED_ITEMS = 50


def _build_gate_record(
    attempt: GateAttempt, cluster: Cluster, identity: str | None, folder: Path
) -> GateRecord:
    """Return the gate's record with its evidence. Long output is written to files in `folder`."""
    verdict, summary = decide_verdict(attempt)
    results = keep_first_and_last_results(attempt.results)
    facts = serialize_warnings(attempt.facts)
    if "observed" in facts and not (verdict.satisfies_dependents or attempt.gate.is_user_code):
        # A built-in gate's sentence describes a pass, and may be recorded before its last check.
        facts = {name: value for name, value in facts.items() if name != "observed"}
    title = attempt.gate.title
    if verdict is Verdict.PASS and NARROWER_CLAIM in facts and not attempt.gate.is_user_code:
        summary = summary.replace(title, facts[NARROWER_CLAIM], 1)
        title = facts[NARROWER_CLAIM]
    if cluster.is_api_only:
        facts = facts | {API_ONLY_FIELD: True}
    reasons: dict[str, Any] = dict(dict_or_empty(facts.get(LEFT_OUT)))
    if codes := {portion: Reason(reason).code for portion, reason in reasons.items()}:
        facts = facts | {LEFT_OUT_CODES: codes}
    if check := find_check(attempt.gate.id):
        portions = list(check.list_unreachable_portions(cluster.access))
        portions += (name for name, code in codes.items() if code == ReasonCode.NOT_CHECKED)
        # The title is the claim of the whole check, which this run has verified only in part.
        if portions:
            title = f"{check.partial_claim or title} Not checked: {' and '.join(portions)}."
            summary = title if summary == attempt.gate.title else summary
    record = GateRecord(
        gate=attempt.gate.id,
        node=attempt.node.name if attempt.node else attempt.host,
        verdict=verdict,
        summary=summary,
        identity=identity,
        evidence=evidence.build_evidence(results, cluster.limits.evidence_cap_bytes, folder=folder),
        facts=facts,
        started=attempt.started,
        seconds=round(attempt.seconds, 3),
        stop=attempt.gate.stop,
        section=attempt.gate.section,
        title=title,
        deviation=attempt.gate.deviation,
        found={} if verdict.satisfies_dependents else serialize_failure(attempt, cluster),
    )
    if is_left_out(record):
        text = f"Left out: {explain_unmeasured(record)}."
        return replace(record, title=text, summary=text)
    return record.with_acceptance(attempt.acceptance)


def serialize_failure(attempt: GateAttempt, cluster: Cluster) -> dict[str, Any]:
    """Return the field `found` of a gate that has not passed, with what an acceptance needs."""
    gate = attempt.gate
    reason = format_failure_reason(attempt)
    found = serialize_findings(
        reason, None if gate.is_user_code else cluster, has_links=bool(gate.symptom_of)
    )
    if attempt.not_run:
        return found
    findings = split_into_findings(reason)
    if attempt.has_lost_connection:
        found[LOST_CONNECTION_FIELD] = True
    outranked = list_outranked(findings)
    if gate.symptom_of:
        found |= _drop_empty_fields(refusals=_serialize_refusals(outranked, cluster))
    if not gate.acceptable:
        return found
    unchecked = list(dict.fromkeys(str.__str__(item.copy_with(hint=NO_HINT)) for item in outranked))
    found["hazards"] = sorted({str(finding.shows) for finding in findings} & HAZARDS.keys())
    found |= _drop_empty_fields(unchecked=list(map(redact, unchecked[:MAX_LOGGED_ITEMS])))
    has_ended = attempt.call_completed or bool(attempt.errors.keys() & {"setup", "call"})
    has_signal = any(finding.code == FindingCode.INTERRUPTED for finding in findings)
    found["interrupted"] = attempt.interrupted or has_signal or not (attempt.errors and has_ended)
    lists: list[Sequence[str]] = [findings, unchecked, *(finding.details for finding in findings)]
    is_cut = any(len(items) > MAX_LOGGED_ITEMS for items in lists)
    found["abbreviated"] = is_cut or is_abbreviated(str(list_observations(found)))
    return found | serialize_faults(attempt, cluster)


def _serialize_refusals(reasons: Sequence[Finding], cluster: Cluster) -> list[dict[str, Any]]:
    """Return the reasons that need a repair of their own, such as a refused login or sudo."""
    entries = []
    for reason in reasons[:MAX_LOGGED_ITEMS]:
        if reason.may_be_effect or not (reason.cause or reason.shows == FindingCode.LOGIN_REFUSED):
            continue
        # These steps have not been through the filter that withholds dangerous repairs.
        is_harmless = all(getattr(step, "effects", ()) == {Effect.HARMLESS} for step in reason.fix)
        shown = reason if is_harmless else reason.copy_with(fix=())
        entries.append(REDACTOR.redact_fields(serialize_finding(shown, cluster)))
    return entries


def build_undo_record(drill_record: GateRecord, error: UndoFailedError) -> GateRecord:
    """Return the record for a drill's failed undo."""
    return replace(
        drill_record,
        gate=f"{drill_record.gate}{UNDO_SUFFIX}",
        verdict=Verdict.FAIL if error.confirmed else Verdict.UNKNOWN,
        summary=" ".join(str(error).split()),
        facts={},
        acceptance=None,
        title=UNDO_TITLE,
        deviation=None,
        found=serialize_findings(str(error)),
    )


def serialize_findings(
    text: str, cluster: Cluster | None = None, *, has_links: bool = False
) -> dict[str, Any]:
    """Return a message's findings as redacted log fields, which supplement the short summary.

    With a cluster, the commands in the hints are adapted to the nodes on which they are to be run.
    With `has_links`, each finding keeps its `symptom_of`, by which the cards of gates are grouped.
    """
    message = format_findings([text])
    logged = map(Finding, filter(None, message.findings[:MAX_LOGGED_ITEMS]))
    findings = [serialize_finding(finding, cluster, has_links=has_links) for finding in logged]
    omitted = len(message.findings[MAX_LOGGED_ITEMS:])
    parts = _drop_empty_fields(
        findings=findings, since=message.since, consequence=message.consequence, more=omitted
    )
    return REDACTOR.redact_fields(parts)


def serialize_finding(
    finding: Finding, cluster: Cluster | None, *, has_links: bool = False
) -> dict[str, Any]:
    """Return a finding's fields under the keys of log format 1."""
    return _drop_empty_fields(
        where=finding.where,
        right=finding.expected,
        look=adapt_advice(cluster, finding.hint) if cluster else finding.hint,
        hint_label=get_hint_label(finding.hint) if finding.hint else "",
        diagnose_lines=getattr(finding.hint, "diagnose_lines", 0),
        effects=serialize_hint_effects(finding),
        cause=finding.cause,
        code=str(finding.code),
        # Redaction would take a key that stands alone for an id, which it keeps.
        rows=[hide_noted(redact(row)) for row in finding.details[:MAX_LOGGED_ITEMS]],
        seen=hide_noted(redact(finding.observed)),
        symptom_of=has_links and list(map(str, finding.symptom_of)),
        shows=has_links and str(finding.shows),
    )


def _drop_empty_fields(**fields: Any) -> dict[str, Any]:
    """Return the keyword arguments whose values are not empty, zero or None."""
    return {name: part for name, part in fields.items() if part}


def keep_first_and_last_results(results: Sequence[Result]) -> list[Result]:
    """Return only the first and last result of each request, with user data withheld."""
    by_request: dict[Request, list[Result]] = {}
    for result in results:
        by_request.setdefault(result.request, []).append(result)
    kept_ids = {
        id(result) for attempts in by_request.values() for result in (attempts[0], attempts[-1])
    }
    return [withhold_free_text(result) for result in results if id(result) in kept_ids]


@dataclass
class Recorder:
    """Buffers the records of a scheduled run for as long as each one is unchanged.

    Attributes:
        is_unchanged: Whether the run is scheduled and no check has changed so far.
    """

    run: RunState
    is_unchanged: bool = False
    _buffered: list[tuple[GateAttempt, GateRecord]] = field(default_factory=list)

    def record(self, attempt: GateAttempt) -> GateRecord:
        """Return the attempt's record, which is added to the run and is written or buffered."""
        run = self.run
        if self.is_unchanged and attempt.gate.is_custom:
            # Evidence is left out, so that no file is written for it.
            brief = replace(attempt, results=[])
            record = _build_gate_record(brief, run.cluster, run.identity, run.ledger.folder)
            record = replace(
                record, summary=redact(record.summary), facts=REDACTOR.redact_fields(record.facts)
            )
            if compact.is_unchanged(self._find_previous(record.key), record):
                self._buffered.append((attempt, record))
                run.records.append(record)
                return record
        self.flush()
        return self._write(attempt, run.identity)

    def flush(self) -> None:
        """Write the buffered records in full, and stop buffering."""
        buffered, self._buffered, self.is_unchanged = self._buffered, [], False
        del self.run.records[len(self.run.records) - len(buffered) :]
        for attempt, record in buffered:
            self._write(attempt, record.identity)

    def flush_if_incomplete(self) -> None:
        """Record a run in full if it did not reach all of its checks."""
        if len(self._buffered) < len(self.run.selected):
            self.flush()

    def write_end(self, **fields: Any) -> None:
        """Write the `run-end` line, which includes the buffered records."""
        if not self.is_unchanged:
            self.run.write_log(LineKind.RUN_END, **fields)
            return
        records = [record for _, record in self._buffered]
        try:
            self.run.ledger.append_computed(
                LineKind.RUN_END,
                lambda log: (
                    fields
                    | {compact.UNCHANGED_FIELD: compact.encode_unchanged(records, log.checks)}
                ),
            )
        except LedgerError as error:
            self.run.log_error = str(error)

    def _find_previous(self, key: str) -> GateRecord | None:
        """Return the latest record of a check in the log, or None."""
        try:
            return self.run.ledger.read().checks.get(key)
        except LedgerError as error:
            self.run.log_error = str(error)
            return None

    def _write(self, attempt: GateAttempt, identity: str | None) -> GateRecord:
        """Build the attempt's full record, add it to the run, and write it to the log."""
        run = self.run
        record = _build_gate_record(attempt, run.cluster, identity, run.ledger.folder)
        run.records.append(record)
        kind = LineKind.CHECK if attempt.gate.is_custom else LineKind.GATE
        run.write_log(kind, identity=identity, **record.to_fields())
        return record
