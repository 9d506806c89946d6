"""Reads the findings of logged records as printable text.

The log spells the findings of gates and of health differently, because stored logs have both
spellings.
"""

from collections.abc import Mapping
from typing import Any

from rke2_acceptance.cluster.queries.findings import (
    Finding,
)
from rke2_acceptance.common.messages.text import mentions_all
from rke2_acceptance.records.applylog.escaping import escape_invisible, to_single_line
from rke2_acceptance.records.applylog.health.results import decode_finding
from rke2_acceptance.records.applylog.legacy_text import get_finding_codes, list_finding_entries
from rke2_acceptance.records.applylog.record import list_or_empty
lazy from rke2_acceptance.records.applylog.record import GateRecord


def get_record_findings(record: GateRecord) -> list[Finding]:
    """Return a record's findings, escaped for display. If it has none, its summary is the one."""
    entries = zip(list_finding_entries(record), get_finding_codes(record), strict=True)
    return [decode_finding(_escape_entry(entry) | {"code": code or ""}) for entry, code in entries]


def _escape_entry(entry: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields that a card shows as printable text, whatever types the log has."""
    keys = ("seen", "where", "right", "cause", "hint_label")
    rows = list_or_empty(entry.get("rows"))
    return {
        **{key: to_single_line(str(entry.get(key, ""))) for key in keys},
        "look": "\n".join(map(to_single_line, str(entry.get("look", "")).split("\n"))),
        "rows": tuple(escape_invisible(str(row)).replace("\n", " ").strip() for row in rows),
        "diagnose_lines": entry.get("diagnose_lines"),
    }


def format_finding_headline(finding: Finding) -> str:
    """Return a finding's location, observation and expectation, without details or hint."""
    is_in_details = mentions_all(" ".join(finding.details), finding.where)
    return Finding(
        finding.observed, where="" if is_in_details else finding.where, expected=finding.expected
    )
