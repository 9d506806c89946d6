"""Generates the log of many scheduled health runs, and its checkpoint, in a fraction of their time.

The product's writer would lock, parse and sync the log for each line, and its reader would expand
every unchanged run. Together they need about ten minutes for the runs of a year.
"""

import random
import shutil
from collections.abc import Container, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

from rke2_acceptance.cluster.queries.context import VALUES
from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.records.applylog.canonical_json import JSON, format_timestamp
from rke2_acceptance.records.applylog.chain import HEAD_FILE, LOG_FILE, ChainVerifier
from rke2_acceptance.records.applylog.health import compact
from rke2_acceptance.records.applylog.health.results import RESULTS, serialize_finding
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.private_directory import PrivateDirectory
from rke2_acceptance.records.applylog.record import LineKind, LogLine, dict_or_empty, list_or_empty
from rke2_acceptance.records.applylog.state import checkpoint
from rke2_acceptance.records.applylog.state.log_state import LogState
lazy from rke2_acceptance.records.applylog.record import GateRecord

RUNS_PER_DAY: Final = 96
_DRIFT_PERIOD: Final = 24
_REMEMBERED_RUNS: Final = 2 * RUNS_PER_DAY
"""Of the runs before these last ones, a log's state keeps only the first of each day."""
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
    ledger = Ledger.open(reports, cluster)
    generator = random.Random(0)  # noqa: S311
    # The drift of the values repeats, because encoding it takes longer than writing a run.
    drifts = [_encode_drift(records, first_day, generator) for _ in range(_DRIFT_PERIOD)]
    end = {"status": 0, "verdicts": {"PASS": len(records)}}
    forgotten_runs = set()
    last_day = None
    with _LogWriter(ledger) as writer:
        for number in range(runs):
            now = first_day + timedelta(days=number / runs_per_day)
            run = f"{now:%Y%m%dT%H%M%SZ}-{number:06x}"
            for kind in (LineKind.RUN_START, LineKind.IDENTITY):
                writer.write(run, kind, (lines or {}).get(kind, {}))
            if now.date() == last_day:
                rows = _set_start(drifts[number % _DRIFT_PERIOD], now)
                writer.write(run, LineKind.RUN_END, {**end, compact.UNCHANGED_FIELD: rows})
                if runs - number > _REMEMBERED_RUNS:
                    forgotten_runs.add(run)
                continue
            last_day = now.date()
            current = [_randomize_values(record, now, generator) for record in records]
            current[0] = _add_daily_finding(current[0], now)
            for row in current:
                writer.write(run, LineKind.CHECK, {"identity": row.identity, **row.to_fields()})
            writer.write(run, LineKind.RUN_END, end)
            if report:
                shutil.copy(report, ledger.folder / f"{run}-health.html")
    _save_checkpoint(ledger.folder, forgotten_runs)


class _LogWriter(AbstractContextManager["_LogWriter"]):
    """Appends lines to a log's hash chain, and updates the head file only at the end."""

    def __init__(self, ledger: Ledger) -> None:
        self._folder = ledger.folder
        self._head = ledger.head
        self._file = (ledger.folder / LOG_FILE).open("ab")

    def write(self, run: str, kind: LineKind, fields: Mapping[str, Any]) -> None:
        """Append one line."""
        now = datetime.now(UTC)
        line = LogLine.from_previous(self._head, at=now, run=run, kind=kind, fields=fields)
        self._file.write(line.encode() + b"\n")
        self._head = line.head

    def __exit__(self, *_: object) -> None:
        self._file.close()
        PrivateDirectory(self._folder).replace(HEAD_FILE, self._head.encode())


def _save_checkpoint(folder: Path, forgotten_runs: Container[str]) -> None:
    """Verify the whole log and save its state, to which the forgotten runs contribute nothing."""
    chain = ChainVerifier()
    state = LogState()

    def add_line(line: LogLine) -> None:
        if line.run not in forgotten_runs:
            state.add_line(line)

    chain.read_new_lines(folder, add_line)
    assert not chain.problems, chain.problems
    checkpoint.save_checkpoint(folder, chain, state)


def _encode_drift(
    records: Sequence[GateRecord], now: datetime, generator: random.Random
) -> list[JSON]:
    """Return the compact form of a run in which only the values have changed."""
    previous = {record.key: _randomize_values(record, now, generator) for record in records}
    current = [_randomize_values(record, now, generator) for record in records]
    return compact.encode_unchanged(current, previous)


def _set_start(rows: Sequence[JSON], now: datetime) -> list[JSON]:
    """Return the compact form of a run with the time at which its checks started."""
    started = {"started": format_timestamp(now)}
    return [
        row | {"changes": dict_or_empty(row["changes"]) | started}
        for row in map(dict_or_empty, rows)
    ]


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
    code = f"{record.gate}.daily"
    finding = Finding("it changed", code=code, where=f"{now:%F}", level=Level.WARN)
    finding = finding.copy_with(since=since)
    return replace(record, facts={**record.facts, RESULTS: [serialize_finding(finding)]})
