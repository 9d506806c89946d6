"""The compact record of a scheduled run in which nothing has changed.

Such a run writes no `check` lines. Its `run-end` line has the field `unchanged`, which gives each
check's verdict and the differences from the check's previous record.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Final

from rke2_acceptance.records.applylog.canonical_json import JSON
from rke2_acceptance.records.applylog.health.results import RESULTS, get_findings
from rke2_acceptance.records.applylog.record import (
    GateRecord,
    LineKind,
    LogLine,
    dict_or_empty,
    list_or_empty,
)
from rke2_acceptance.records.applylog.state.history import parse_check_record

UNCHANGED_FIELD: Final = "unchanged"


def is_unchanged(previous: GateRecord | None, record: GateRecord) -> bool:
    """Return whether a check has the same verdict and findings as before, whatever its values."""
    return previous is not None and _summarize(previous) == _summarize(record)


def _summarize(record: GateRecord) -> object:
    """Return the parts of a record that must be equal for it to count as unchanged."""
    findings = {(finding.id, finding.level) for finding in get_findings(record)}
    summary = "" if RESULTS in record.facts else re.sub(r"\d+", "0", record.summary)
    return record.identity, record.verdict, findings, summary


def encode_unchanged(
    records: Iterable[GateRecord], previous: Mapping[str, GateRecord]
) -> list[JSON]:
    """Return the field `unchanged` for redacted records, given the log's latest ones."""
    return [
        {
            "check": record.key,
            "verdict": record.verdict.value,
            "changes": diff_json(_get_fields(previous[record.key]), _get_fields(record)),
        }
        for record in records
    ]


def expand_compact_line(line: LogLine, previous: Mapping[str, GateRecord]) -> list[LogLine]:
    """Return the `check` lines that a compact line stands for. They have no evidence."""
    rows = list_or_empty(line.fields.get(UNCHANGED_FIELD)) if line.kind is LineKind.RUN_END else []
    return [
        replace(
            line,
            kind=LineKind.CHECK,
            fields=dict_or_empty(patch_json(_get_fields(base), row.get("changes"))),
        )
        for row in map(dict_or_empty, rows)
        if (base := previous.get(str(row.get("check"))))
    ]


def expand_compact_lines(lines: Iterable[LogLine]) -> Iterator[LogLine]:
    """Yield all lines of a log as if no run had been recorded compactly."""
    previous: dict[str, GateRecord] = {}
    for stored in lines:
        for line in (*expand_compact_line(stored, previous), strip_compact_line(stored)):
            if record := parse_check_record(line):
                previous[record.key] = record
            yield line


def strip_compact_line(line: LogLine) -> LogLine:
    """Return the line with `unchanged` reduced to a flag."""
    return replace(line, fields=line.fields | {UNCHANGED_FIELD: True}) if is_compact(line) else line


def is_compact(line: LogLine) -> bool:
    """Return whether this is the end of a run that was recorded compactly."""
    return line.kind is LineKind.RUN_END and UNCHANGED_FIELD in line.fields


def diff_json(old: JSON, new: JSON) -> JSON:
    """Return what `patch_json` needs to turn `old` into `new`.

    If both are objects with the same keys or lists of the same length, that is an object with the
    differences by key or index. Otherwise it is `new`, inside a list if it is a list or an object.
    """
    if isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        old, new = ({str(index): item for index, item in enumerate(side)} for side in (old, new))
    if isinstance(old, dict) and isinstance(new, dict) and old.keys() == new.keys():
        return {key: diff_json(old[key], item) for key, item in new.items() if item != old[key]}
    return [new] if isinstance(new, dict | list) else new


def patch_json(old: JSON, changes: JSON) -> JSON:
    """Return a copy of `old` with the changes that `diff_json` described."""
    if not isinstance(changes, dict):
        return next(iter(changes), None) if isinstance(changes, list) else changes
    if isinstance(old, list):
        return [
            patch_json(item, changes[key]) if (key := str(index)) in changes else item
            for index, item in enumerate(old)
        ]
    if isinstance(old, dict):
        return old | {
            key: patch_json(old[key], item) for key, item in changes.items() if key in old
        }
    return old


def _get_fields(record: GateRecord) -> dict[str, JSON]:
    """Return the fields of a record's log line, without its evidence."""
    return record.to_fields() | {"evidence": [], "identity": record.identity}
