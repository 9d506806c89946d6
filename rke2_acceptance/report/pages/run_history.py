"""What was said at other times: of one gate, by each run, by people."""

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
    """Every run of a cluster.

    Attributes:
        reports: by id of a run, the file of its report, of those that are there.
        records: by id, what the run said, in order.
        records_by_key: by key of a gate, what any run said of it, in the log's order.
    """

    def __init__(self, runs: Sequence[LoggedRun], reports: Mapping[str, str]) -> None:
        self.runs, self.reports = {run.id: run for run in runs}, reports
        self.records = {run.id: run.records for run in runs}
        self.operators = {run.id: run.start.fields.get("operator") for run in runs if run.start}
        self._all_records = sorted(
            (e for each in self.records.values() for e in each), key=lambda e: e.seq or 0
        )
        self.records_by_key: dict[str, list[GateRecord]] = {}
        for record in self._all_records:
            self.records_by_key.setdefault(record.key, []).append(record)

    def get_run_lines(self, record: GateRecord) -> Sequence[LogLine]:
        """The lines of the run that decided it, if it may have changed something."""
        run, gate = self.runs.get(record.run or ""), gates.find_gate(record.gate)
        return (
            run.lines
            if run and gate and (gate.needs_authorization or gate.creates or gate.has_cleanup_stop)
            else ()
        )

    def list_recent_records(self, key: str) -> list[GateRecord]:
        """The last ten times that it was decided, oldest first."""
        return [
            each for each in self.records_by_key.get(key, ()) if each.verdict.supersedes_earlier
        ][-_RECENT_VERDICT_COUNT:]

    def list_verdict_changes(
        self, records: Iterable[GateRecord]
    ) -> list[tuple[GateRecord, Verdict]]:
        """Those whose verdict was another one the time before, and which."""
        earlier = (
            (each, [e for e in self.list_recent_records(each.key) if e.run != each.run])
            for each in records
            if each.verdict.supersedes_earlier
        )
        return [
            (each, was[-1].verdict)
            for each, was in earlier
            if was and was[-1].verdict != each.verdict
        ]

    def group_other_records(self, record: GateRecord) -> list[list[GateRecord]]:
        """Every other verdict on its gate, newest first; those in the same words together."""
        rest = (
            each
            for each in reversed(self.records_by_key.get(record.key, ()))
            if each.seq != record.seq
        )
        return [list(each) for _, each in groupby(rest, lambda e: (e.verdict, e.summary))]

    def list_drills(self) -> tuple[list[GateRecord], list[GateRecord]]:
        """Each time that one was run: the last of each gate, and the earlier ones."""
        drills = {gate.id for gate in gates.GATES if gate.drill}
        return _split_latest_and_earlier(
            [e for e in self._all_records if e.gate in drills and e.verdict.supersedes_earlier]
        )

    def list_attestations(self) -> tuple[list[GateRecord], list[GateRecord]]:
        """The same of what people stated, each statement once."""
        once = {
            (e.key, Attestation.from_facts(e.facts)): e
            for e in reversed(self._all_records)
            if e.verdict is Verdict.ATTESTED
        }
        return _split_latest_and_earlier(sorted(once.values(), key=lambda each: each.seq or 0))

    def collect_deviations(self) -> dict[str, dict[str, str]]:
        """By deviation, the gates that deviate so and when each last did."""
        told: dict[str, dict[str, str]] = {}
        for each in self._all_records:
            if each.deviation:
                told.setdefault(each.deviation, {})[each.gate] = format_utc(each.started)
        for line in (
            e for run in self.runs.values() for e in run.lines if e.kind is LineKind.DEVIATION
        ):
            text, gate = (str(line.fields.get(name) or "") for name in ("deviation", "gate"))
            told.setdefault(text, {})[gate] = format_utc(parse_timestamp(line.at))
        return told


def _split_latest_and_earlier(
    records: list[GateRecord],
) -> tuple[list[GateRecord], list[GateRecord]]:
    last, newest = {each.key: each for each in records}, records[::-1]
    return [e for e in newest if last[e.key] is e], [e for e in newest if last[e.key] is not e]
