"""Generates the log of many scheduled health runs, through the product's own writer."""

from __future__ import annotations

import random
import shutil
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any, Final
from unittest.mock import patch

from rke2_acceptance.applylog.canonical_json import format_timestamp
from rke2_acceptance.applylog.health import compact
from rke2_acceptance.applylog.health.results import RESULTS, serialize_finding
from rke2_acceptance.applylog.ledger import Ledger
from rke2_acceptance.applylog.record import LineKind, dict_or_empty, list_or_empty
from rke2_acceptance.applylog.redaction.redact import REDACTOR
from rke2_acceptance.queries.context import VALUES
from rke2_acceptance.queries.findings import Finding, Level

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

    from rke2_acceptance.applylog.record import GateRecord

RUNS_PER_DAY: Final = 96
_FIRST_DAY: Final = datetime(2026, 1, 1, tzinfo=UTC)


def generate_health_log(
    reports: Path,
    cluster: str,
    records: Sequence[GateRecord],
    runs: int,
    *,
    runs_per_day: int = RUNS_PER_DAY,
    first_day: datetime = _FIRST_DAY,
    lines: Mapping[LineKind, Mapping[str, Any]] | None = None,
    report: Path | None = None,
) -> None:
    """Append runs in which every value drifts and one finding changes daily.

    Args:
        reports: The directory that holds the cluster's directory.
        cluster: The name of the cluster.
        records: The checks of a real run, which each generated run repeats.
        runs: How many runs to append.
        runs_per_day: How many runs have the same findings.
        first_day: When the first run starts.
        lines: The fields of a real run's `run-start` and `identity` lines.
        report: A real report, which is copied for each changed run.
    """
    ledger, generator = Ledger.open(reports, cluster), random.Random(0)  # noqa: S311
    previous: dict[str, GateRecord] = {}
    # Syncing and redacting again what is already redacted would only make this slower.
    with patch("os.fsync"), patch.object(REDACTOR, "redact_fields", dict):
        for number in range(runs):
            now = first_day + timedelta(days=number / runs_per_day)
            ledger.run = f"{now:%Y%m%dT%H%M%SZ}-{number:06x}"
            current = [_randomize_values(record, now, generator) for record in records]
            current[0] = _add_daily_finding(current[0], now)
            for kind in (LineKind.RUN_START, LineKind.IDENTITY):
                ledger.append(kind, **(lines or {}).get(kind, {}))
            end: dict[str, Any] = {"status": 0, "verdicts": {"PASS": len(current)}}
            if all(compact.is_unchanged(previous.get(row.key), row) for row in current):
                end[compact.UNCHANGED_FIELD] = compact.encode_unchanged(current, previous)
            else:
                for row in current:
                    ledger.append(LineKind.CHECK, identity=row.identity, **row.to_fields())
                if report:
                    shutil.copy(report, ledger.folder / f"{ledger.run}-health.html")
            ledger.append(LineKind.RUN_END, **end)
            previous = {row.key: row for row in current}
    Ledger.open(reports, cluster).save_checkpoint()


def _randomize_values(record: GateRecord, now: datetime, generator: random.Random) -> GateRecord:
    """Return a copy of the record with a new start time and random measurements."""
    values = [
        row | {"value": round(generator.uniform(20, 80), 4), "trend": row.get("trend", not index)}
        for index, row in enumerate(map(dict_or_empty, list_or_empty(record.facts.get(VALUES))))
    ]
    facts = {**record.facts, VALUES: values}
    return replace(record, started=now, seconds=round(generator.random(), 3), facts=facts)


def _add_daily_finding(record: GateRecord, now: datetime) -> GateRecord:
    """Return a copy of the record with one warning whose subject is the current date."""
    since = format_timestamp(now.replace(hour=0, minute=0, second=0, microsecond=0))
    finding = Finding(
        "it changed", code=f"{record.gate}.daily", where=f"{now:%F}", level=Level.WARN, since=since
    )
    return replace(record, facts={**record.facts, RESULTS: [serialize_finding(finding)]})
