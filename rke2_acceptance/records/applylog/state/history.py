"""Groups log lines into runs, and parses their records."""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures import gates
from rke2_acceptance.procedures.model.gate import Step
from rke2_acceptance.procedures.model.procedure import TaskGraph
from rke2_acceptance.records.applylog.anchors import read_report_anchors
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.record import (
    GateRecord,
    LineKind,
    LogLine,
    dict_or_empty,
    list_or_empty,
    parse_name_set,
)

LOG_PAGE_FILE: Final = "apply-log.html"
_REPORT_FILE_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._+-]{0,180}\.html")


@dataclass(slots=True)
class LoggedRun:
    """The lines that one run has written to the log."""

    id: str
    lines: list[LogLine] = field(default_factory=list)

    @property
    def start(self) -> LogLine | None:
        """Return the run's `run-start` line, or None."""
        return next((line for line in self.lines if line.kind is LineKind.RUN_START), None)

    @property
    def end(self) -> LogLine | None:
        """Return the run's `run-end` line, or None if it was killed or is still running."""
        return next((line for line in self.lines if line.kind is LineKind.RUN_END), None)

    @property
    def not_due(self) -> dict[str, str]:
        """Return the earlier verdict and its date for each selected drill that was not due."""
        logged = dict_or_empty(self.end.fields.get("not_due")) if self.end else {}
        return {to_single_line(gate): to_single_line(str(text)) for gate, text in logged.items()}

    @property
    def records(self) -> list[GateRecord]:
        """Return the run's records of gates and checks, in order."""
        return [
            record
            for line in self.lines
            if (record := parse_gate_record(line) or parse_check_record(line))
        ]


def parse_gate_record(line: LogLine, kind: LineKind = LineKind.GATE) -> GateRecord | None:
    """Return the gate record in a line, or None if it is another kind of line."""
    has_record = line.kind is kind and isinstance(line.fields.get("gate"), str)
    return GateRecord.from_line(line) if has_record else None


def parse_check_record(line: LogLine) -> GateRecord | None:
    """Return the record of a health check or custom check in a line, or None.

    No gate depends on such a check.
    """
    return parse_gate_record(line, LineKind.CHECK)


def list_gate_records(lines: Iterable[LogLine], gate_id: str) -> list[GateRecord]:
    """Return the gate's records, oldest first, without the attestations that were withdrawn."""
    gate_lines = (line for line in lines if line.fields.get("gate") == gate_id)
    records = list(filter(None, map(parse_gate_record, gate_lines)))
    withdrawn_at = {record.key: record.seq or 0 for record in records if record.is_withdrawal}
    return [
        record
        for record in records
        if record.verdict is not Verdict.ATTESTED
        or (record.seq or 0) > withdrawn_at.get(record.key, 0)
    ]


def group_by_run(lines: Iterable[LogLine]) -> list[LoggedRun]:
    """Group log lines into runs, in the order in which the runs started."""
    runs: dict[str, LoggedRun] = {}
    for line in lines:
        runs.setdefault(line.run, LoggedRun(line.run)).lines.append(line)
    return list(runs.values())


def list_unfinished_runs(lines: Iterable[LogLine]) -> list[LoggedRun]:
    """Return the runs that have a start but no end, because they were killed or are running."""
    return [run for run in group_by_run(lines) if run.start and not run.end]


def get_report_name(run: LoggedRun) -> str:
    """Return the file name of a run's report, from its `run-start` line or else its id."""
    announced = run.start.fields.get("report") if run.start else None
    if (
        isinstance(announced, str)
        and _REPORT_FILE_NAME.fullmatch(announced)
        and announced != LOG_PAGE_FILE
    ):
        return announced
    return f"{re.sub(r'[^A-Za-z0-9._-]', '_', run.id)[:120]}.html"


def list_unreported_runs(folder: Path, lines: Iterable[LogLine], after_seq: int) -> list[LoggedRun]:
    """Return the unfinished runs that have written after that line and have no complete report."""
    return [
        run
        for run in list_unfinished_runs(lines)
        if run.lines[-1].seq > after_seq
        and not read_report_anchors(folder, get_report_name(run))[0]
    ]


def is_phase_satisfied(phase: Step, records: Mapping[str, GateRecord], graph: TaskGraph) -> bool:
    """Return whether every gate of the phase is satisfied.

    A per-node gate must be satisfied on every node, and there must be at least one.
    """
    required = [
        (gate, key)
        for gate in graph.list_step_gates(phase)
        for key in graph.list_keys(gate) or [""]
    ]
    return bool(required) and all(
        key in records and gate.is_satisfied_by(records[key].verdict) for gate, key in required
    )


def get_nodes_by_role(
    lines: Sequence[LogLine], latest_records: Mapping[str, GateRecord]
) -> dict[str, list[str]]:
    """Return the node names by role, as the last run logged them.

    If no run logged them, they are inferred from the keys of the selected and recorded gates.
    """
    keys = list(latest_records)
    for start in (line.fields for line in reversed(lines) if line.kind is LineKind.RUN_START):
        if isinstance(nodes := start.get("nodes"), dict):
            return {role: sorted(parse_name_set(names)) for role, names in nodes.items()}
        keys += [key for key in list_or_empty(start.get("gates")) if isinstance(key, str)]
    by_role: dict[str, set[str]] = {}
    for gate_id, bracket, rest in (key.partition("[") for key in keys):
        if bracket and (gate := gates.find_gate(gate_id)):
            by_role.setdefault(gate.scope.value, set()).add(rest.removesuffix("]"))
    return {role: sorted(names) for role, names in by_role.items()}
