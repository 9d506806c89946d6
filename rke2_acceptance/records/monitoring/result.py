"""The result of a health run. These classes define the JSON output and its schema."""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, Final, Literal

import msgspec

from rke2_acceptance.cluster.inventory.access import API_ONLY, Reason
from rke2_acceptance.cluster.inventory.health_checks import find_check
from rke2_acceptance.cluster.queries.finding_catalog import (
    list_further_steps,
    list_shown_repair_steps,
)
from rke2_acceptance.cluster.queries.findings import Finding as CheckFinding
from rke2_acceptance.cluster.queries.findings import Level as FindingLevel
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.explanations import get_explanations
from rke2_acceptance.records.applylog.findings import get_record_findings
from rke2_acceptance.records.applylog.health import results
from rke2_acceptance.records.applylog.record import GateRecord, list_or_empty
from rke2_acceptance.records.report.explanations import explain_finding
from rke2_acceptance.records.report.left_out import LeftOut, explain_unmeasured, list_left_out
from rke2_acceptance.records.report.problems import group_by_cause

Level = Literal["WARN", "FAIL", "UNKNOWN"]
Status = Literal["PASS", "WARN", "FAIL", "UNKNOWN"]
_WORST_FIRST: Final[tuple[Status, ...]] = ("FAIL", "UNKNOWN", "WARN", "PASS")


class Value(msgspec.Struct):
    """A number that a check measured, with the limits that apply to it."""

    name: str
    subject: str
    value: float
    unit: str
    minimum: float | None
    maximum: float | None


class Check(msgspec.Struct):
    """The result of one selected check. A check that the run did not reach is UNKNOWN."""

    id: str
    name: str
    status: Status
    summary: str
    values: list[Value]


class Finding(msgspec.Struct):
    """One problem. Its `id` is the same in every run; `cause` is the id of its main finding."""

    id: str
    check: str
    code: str
    subject: str
    level: Level
    message: str
    cause: str
    details: list[str]
    diagnose: list[str]
    fix: list[str]
    since: str | None
    waived: bool
    notify: bool


class Result(msgspec.Struct):
    """The result of a health run. `error` says why it was refused or did not complete."""

    schema_version: Literal[1]
    cluster: str | None
    status: Status
    exit_code: int
    error: str | None
    run: str | None
    started: datetime
    duration_seconds: float
    report: str | None
    checks: list[Check]
    findings: list[Finding]
    notes: list[str]
    left_out: list[LeftOut] = []
    scope: Literal["full", "API only"] = "full"


def build_schema(result_type: type[Result] = Result) -> dict[str, Any]:
    """Return the JSON Schema of the output."""
    dialect = {"$schema": "https://json-schema.org/draft/2020-12/schema"}
    return dialect | msgspec.json.schema(result_type)


def build_result(
    selected: Mapping[str, GateRecord | None],
    *,
    cluster: str | None,
    exit_code: int,
    started: datetime,
    error: str | None = None,
    run: str | None = None,
    report: str | None = None,
    notes: Sequence[str] = (),
    left_out: Mapping[str, str] | None = None,
    are_gates: bool = False,
    api_only: bool = False,
) -> Result:
    """Return the result for the selected checks and their redacted records, if they have one.

    `left_out` has the reason for each check that does not apply to the cluster. With `are_gates`,
    the checks are gates of a roll.
    """
    list_findings = _list_gate_findings if are_gates else _list_findings
    reasons = dict(left_out or {})
    checks = []
    all_findings: list[CheckFinding] = []
    check_of_code: dict[str, str] = {}
    for key, record in selected.items():
        if record and results.is_left_out(record):
            reasons[key] = explain_unmeasured(record)
            continue
        findings = list_findings(key, record) if record else []
        all_findings += findings
        check_of_code |= {finding.code: key for finding in findings}
        checks.append(_build_check(key, record, findings))
    statuses = {check.status for check in checks} | ({"UNKNOWN"} if error or not checks else set())
    explanations = get_explanations(filter(None, selected.values()))
    return Result(
        schema_version=1,
        cluster=cluster,
        status=next(status for status in _WORST_FIRST if status in statuses),
        exit_code=exit_code,
        error=error,
        run=run,
        started=started,
        duration_seconds=round((datetime.now(UTC) - started).total_seconds(), 3),
        report=report,
        checks=checks,
        findings=[
            _build_finding(finding, check_of_code[finding.code], problem.main.id)
            for problem in group_by_cause(all_findings, explanations)
            for finding in (*problem.findings, *problem.symptoms)
        ],
        notes=list(notes),
        scope=API_ONLY if api_only else "full",
        left_out=[
            LeftOut(key, key, "", str(text), Reason(text).code) for key, text in reasons.items()
        ]
        if are_gates
        else list_left_out(reasons, filter(None, selected.values())),
    )


def _list_findings(key: str, record: GateRecord) -> list[CheckFinding]:
    """Return the findings of a record. A custom or a crashed check has only its summary."""
    explanations = get_explanations([record])
    findings = [explain_finding(finding, explanations) for finding in results.get_findings(record)]
    if not record.verdict.satisfies_dependents and all(
        finding.level is FindingLevel.WARN for finding in findings
    ):
        level = FindingLevel.FAIL if record.verdict is Verdict.FAIL else FindingLevel.UNKNOWN
    elif not findings and list_or_empty(record.facts.get("remarks")):
        level = FindingLevel.WARN
    else:
        return findings
    return [CheckFinding(record.summary, code=f"{key}.{level.lower()}", level=level), *findings]


def _list_gate_findings(key: str, record: GateRecord) -> list[CheckFinding]:
    """Return the findings and the warnings of a gate. Their code is made of its key."""
    findings = [
        CheckFinding(str(warning), code=f"{key}.warn", level=FindingLevel.WARN)
        for warning in list_or_empty(record.facts.get("remarks"))
    ]
    if not record.verdict.satisfies_dependents:
        level = FindingLevel.FAIL if record.verdict is Verdict.FAIL else FindingLevel.UNKNOWN
        findings += (
            finding.copy_with(code=f"{key}.{level.lower()}", level=level)
            for finding in get_record_findings(record)
        )
    return findings


def _build_check(key: str, record: GateRecord | None, findings: list[CheckFinding]) -> Check:
    """Summarize a health check for monitoring output; one that did not run is UNKNOWN."""
    name = check.name if (check := find_check(key)) else key
    if record is None:
        return Check(key, name, "UNKNOWN", "the run ended before this check", [])
    levels = {"PASS", *(finding.level.value for finding in findings)}
    values = [
        Value(row.name, row.subject, row.value, row.unit, row.minimum, row.maximum)
        for row in results.get_measurements(record)
    ]
    status = next(status for status in _WORST_FIRST if status in levels)
    return Check(key, name, status, to_single_line(record.summary), values)


def _build_finding(finding: CheckFinding, check: str, cause: str) -> Finding:
    """Return a finding as the JSON output shows it."""
    return Finding(
        id=finding.id.strip(),
        check=check,
        code=finding.code,
        subject=finding.where,
        level=finding.level.value,
        message=to_single_line(finding.headline),
        cause=cause.strip(),
        details=list(finding.details),
        diagnose=[*finding.diagnose, *list_further_steps(finding)],
        fix=list(map(str, list_shown_repair_steps(finding))),
        since=finding.since or None,
        waived=finding.waived,
        notify=finding.notify,
    )
