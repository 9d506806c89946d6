"""The history that the HTML pages show: earlier verdicts, drills, attestations and deviations."""

from __future__ import annotations

from itertools import groupby
from typing import TYPE_CHECKING, Final

from rke2_acceptance import gates
from rke2_acceptance.applylog.canonical_json import parse_timestamp
from rke2_acceptance.applylog.describe import Attestation, format_utc
from rke2_acceptance.applylog.record import LineKind
from rke2_acceptance.inventory.verdicts import Verdict

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from rke2_acceptance.applylog.record import GateRecord, LogLine
    from rke2_acceptance.applylog.state.history import LoggedRun

_RECENT_VERDICT_COUNT: Final = 10


class RunHistory:
    """All runs of a cluster.

    Attributes:
        reports: The file name of each existing report, by run id.
        records: The records of each run in order, by run id.
        records_by_key: The records of all runs in the log's order, by gate key. Of the gates of
            rolls, it has only those of the roll `roll_id`.
    """

    def __init__(
        self, runs: Sequence[LoggedRun], reports: Mapping[str, str], roll_id: str | None = None
    ) -> None:
        self.runs, self.reports = {run.id: run for run in runs}, reports
        self.records = {run.id: run.records for run in runs}
        self.operators = {run.id: run.start.fields.get("operator") for run in runs if run.start}
        self._all_records = sorted(
            (logged for records in self.records.values() for logged in records),
            key=lambda logged: logged.seq or 0,
        )
        self.records_by_key: dict[str, list[GateRecord]] = {}
        for record in self._all_records:
            if record.roll_id in {None, roll_id}:
                self.records_by_key.setdefault(record.key, []).append(record)

    def get_run_lines(self, record: GateRecord) -> Sequence[LogLine]:
        """Return the log lines of the record's run, or nothing if the gate is read-only."""
        run, gate = self.runs.get(record.run or ""), gates.find_gate(record.gate)
        return (
            run.lines
            if run and gate and (gate.needs_authorization or gate.creates or gate.has_cleanup_stop)
            else ()
        )

    def list_recent_records(self, key: str) -> list[GateRecord]:
        """Return the gate's last ten records, oldest first, without those where it did not run."""
        return [
            record
            for record in self.records_by_key.get(key, ())
            if record.verdict.supersedes_earlier
        ][-_RECENT_VERDICT_COUNT:]

    def list_verdict_changes(
        self, records: Iterable[GateRecord]
    ) -> list[tuple[GateRecord, Verdict]]:
        """Return each record whose verdict differs from the previous run's, with that verdict."""
        earlier = (
            (
                record,
                [
                    other
                    for other in self.list_recent_records(record.key)
                    if other.run != record.run
                ],
            )
            for record in records
            if record.verdict.supersedes_earlier
        )
        return [
            (record, previous[-1].verdict)
            for record, previous in earlier
            if previous and previous[-1].verdict != record.verdict
        ]

    def group_other_records(self, record: GateRecord) -> list[list[GateRecord]]:
        """Return the gate's other records, newest first, grouping consecutive equal ones."""
        others = (
            other
            for other in reversed(self.records_by_key.get(record.key, ()))
            if other.seq != record.seq
        )
        return [
            list(group)
            for _, group in groupby(others, lambda other: (other.verdict, other.summary))
        ]

    def list_drills(self) -> tuple[list[GateRecord], list[GateRecord]]:
        """Return the latest record of each drill, and separately all earlier ones."""
        drills = {gate.id for gate in gates.GATES if gate.drill}
        return _split_latest_and_earlier(
            [
                record
                for record in self._all_records
                if record.gate in drills and record.verdict.supersedes_earlier
            ]
        )

    def list_attestations(self) -> tuple[list[GateRecord], list[GateRecord]]:
        """Return the latest attestation of each gate, and separately the distinct earlier ones."""
        distinct = {
            (record.key, Attestation.from_facts(record.facts)): record
            for record in reversed(self._all_records)
            if record.verdict is Verdict.ATTESTED
        }
        return _split_latest_and_earlier(
            sorted(distinct.values(), key=lambda record: record.seq or 0)
        )

    def collect_deviations(self) -> dict[str, dict[str, str]]:
        """Return each deviation from the runbook with its gates and when each last recorded it."""
        deviations: dict[str, dict[str, str]] = {}
        for record in self._all_records:
            if record.deviation:
                deviations.setdefault(record.deviation, {})[record.gate] = format_utc(
                    record.started
                )
        for line in (
            entry
            for run in self.runs.values()
            for entry in run.lines
            if entry.kind is LineKind.DEVIATION
        ):
            text, gate = (str(line.fields.get(name) or "") for name in ("deviation", "gate"))
            deviations.setdefault(text, {})[gate] = format_utc(parse_timestamp(line.at))
        return deviations


def _split_latest_and_earlier(
    records: list[GateRecord],
) -> tuple[list[GateRecord], list[GateRecord]]:
    """Return the last record of each gate key and all the others, both newest first."""
    latest, newest_first = {record.key: record for record in records}, records[::-1]
    return [record for record in newest_first if latest[record.key] is record], [
        record for record in newest_first if latest[record.key] is not record
    ]
