"""The findings and measurements of a health check, and their form in the log."""

import json
from collections.abc import Mapping
from typing import Any, Final, TypedDict

import msgspec

from rke2_acceptance.cluster.inventory.access import OUT_OF_REACH, Reason
from rke2_acceptance.cluster.inventory.health_checks import find_check
from rke2_acceptance.cluster.queries.context import VALUES, Measurement
from rke2_acceptance.cluster.queries.finding_catalog import list_repair_steps
from rke2_acceptance.cluster.queries.findings import (
    HINT_TYPES,
    Finding,
    Hint,
    Level,
    MixedHint,
    Urgency,
)
from rke2_acceptance.cluster.queries.subjects import Subject
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.records.applylog.legacy_text import infer_reason_code
from rke2_acceptance.records.applylog.record import dict_or_empty, list_or_empty
from rke2_acceptance.records.applylog.step_effects import EFFECTS, serialize_effects
lazy from rke2_acceptance.records.applylog.record import GateRecord

RESULTS: Final = "results"
"""The key in a check's `facts` that holds its findings."""
VERSIONS: Final = "rke2_versions"
"""The key in a check's `facts` that holds the distinct versions of the kubelets."""
UNPARSED: Final = "unparsed"
"""Marks a running check that could not make sense of some response."""
LEFT_OUT: Final = "left_out"
"""The key in a check's `facts` that gives the reason for each portion that it left out."""
LEFT_OUT_CODES: Final = "left_out_codes"
WHOLE_CHECK: Final = ""
"""The portion that stands for a whole check or gate."""


class _RequiredFields(TypedDict):
    code: str
    subject: str
    message: str


class _LoggedFields(_RequiredFields, total=False):
    """The keys and types under which log format 1 stores a health check's finding."""

    level: Level
    urgency: Urgency
    expected: str
    details: tuple[str, ...]
    diagnose: tuple[str, ...]
    fix: tuple[str, ...]
    cause: str
    symptom_of: tuple[str, ...]
    namespace: str
    waivable_as: tuple[tuple[str, str], ...]
    notify: bool
    suspects: tuple[str, ...]
    occurrences: int
    since: str
    waived: bool
    excused_by: str


class _FieldsWithSubjects(_LoggedFields):
    subjects: tuple[Subject, ...]


_ATTRIBUTES: Final = {
    **{key: key for key in _LoggedFields.__annotations__},
    "subject": "where",
    "message": "observed",
}
_GATE_ATTRIBUTES: Final = {
    "seen": "observed",
    "where": "where",
    "right": "expected",
    "rows": "details",
    "look": "hint",
}


def serialize_finding(finding: Finding) -> dict[str, Any]:
    """Return a health check's finding as the log stores it, without default values."""
    fields = {
        key: getattr(finding, name)
        for key, name in _ATTRIBUTES.items()
        if key in _RequiredFields.__annotations__
        or getattr(finding, name) != getattr(Finding, name)
    }
    if finding.fix:
        fields[EFFECTS] = serialize_effects(list_repair_steps(finding))
    # A failure's subjects reach the examination with its exception, but a warning raises none.
    is_open_warning = finding.level is Level.WARN and not (finding.waived or finding.excused_by)
    if is_open_warning and finding.subjects:
        fields["subjects"] = finding.subjects
    row: dict[str, Any] = json.loads(json.dumps(fields))
    return row


def get_findings(record: GateRecord) -> list[Finding]:
    """Return the structured findings of a check's row. Rows of earlier releases have none."""
    return [decode_finding(row) for row in _decode(record.facts.get(RESULTS), _LoggedFields)]


def list_warnings_to_examine(facts: Mapping[str, Any]) -> list[Finding]:
    """Return a check's warnings that name a subject, and are neither waived nor excused."""
    rows = _decode(facts.get(RESULTS), _FieldsWithSubjects)
    return [decode_finding(row).copy_with(subjects=row["subjects"]) for row in rows]


def decode_finding(entry: Mapping[str, Any]) -> Finding:
    """Return a logged finding, which has either a gate's keys or those of a health check."""
    names = _ATTRIBUTES | _GATE_ATTRIBUTES
    parts = {names[key]: value for key, value in entry.items() if key in names}
    if "hint" in parts:
        parts["hint"] = HINT_TYPES.get(str(entry.get("hint_label")), Hint)(parts["hint"])
        if isinstance(count := entry.get("diagnose_lines"), int):
            parts["hint"] = MixedHint(parts["hint"])
            parts["hint"].diagnose_lines = count
    return Finding(parts.pop("observed")).copy_with(**parts)


def get_left_out(record: GateRecord) -> dict[str, Reason]:
    """Return the reason for each portion that a check or a gate has left out."""
    codes = dict_or_empty(record.facts.get(LEFT_OUT_CODES))
    return {
        portion: Reason(str(text), str(codes.get(portion) or infer_reason_code(portion, str(text))))
        for portion, text in dict_or_empty(record.facts.get(LEFT_OUT)).items()
    }


def list_unchecked_portions(record: GateRecord) -> frozenset[str]:
    """Return the portions that the cluster may well have, but that the run could not reach."""
    reasons = get_left_out(record)
    return frozenset(name for name, reason in reasons.items() if reason.code in OUT_OF_REACH)


def is_left_out(record: GateRecord) -> bool:
    """Return whether a check has passed only because it left all its portions out.

    The log has no verdict for that. A health check shows it by having no value, and a gate of a
    roll by leaving out `WHOLE_CHECK`.
    """
    portions = dict_or_empty(record.facts.get(LEFT_OUT))
    if not portions or record.verdict is not Verdict.PASS or get_findings(record):
        return False
    if check := find_check(record.gate):
        return check.may_measure_nothing and not record.facts.get(VALUES)
    return WHOLE_CHECK in portions


def get_measurements(record: GateRecord) -> list[Measurement]:
    """Return the measurements stored in the logged result of a health check."""
    return _decode(record.facts.get(VALUES), Measurement)


def _decode[T](rows: Any, kind: type[T]) -> list[T]:
    """Convert the rows that have the expected form; a log may come from another release."""
    decoded = []
    for row in list_or_empty(rows):
        try:
            decoded.append(msgspec.convert(row, kind))
        except msgspec.ValidationError:
            continue
    return decoded
