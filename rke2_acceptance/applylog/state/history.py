"""The runs of a log, its records, and the keys that they are filed under."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from rke2_acceptance import gates
from rke2_acceptance.applylog.record import (
    GateRecord,
    LineKind,
    LogLine,
    list_or_empty,
    parse_name_set,
)
from rke2_acceptance.gates import Gate, Phase


@dataclass(slots=True)
class LoggedRun:
    """One run, as far as the log has it."""

    id: str
    lines: list[LogLine] = field(default_factory=list)

    @property
    def start(self) -> LogLine | None:
        """Its `run-start`."""
        return next((line for line in self.lines if line.kind is LineKind.RUN_START), None)

    @property
    def end(self) -> LogLine | None:
        """Its `run-end`; None if it was killed, or is still running."""
        return next((line for line in self.lines if line.kind is LineKind.RUN_END), None)

    @property
    def records(self) -> list[GateRecord]:
        """What it said of gates and checks, in order."""
        return [
            record
            for line in self.lines
            if (record := parse_gate_record(line) or parse_check_record(line))
        ]


def parse_gate_record(line: LogLine, kind: LineKind = LineKind.GATE) -> GateRecord | None:
    """What the line says of a gate; None if it is no gate's line."""
    named = line.kind is kind and isinstance(line.fields.get("gate"), str)
    return GateRecord.from_line(line) if named else None


def parse_check_record(line: LogLine) -> GateRecord | None:
    """The same of a check, on which nothing stands: one of health, or an operator's own."""
    return parse_gate_record(line, LineKind.CHECK)


def group_by_run(lines: Iterable[LogLine]) -> list[LoggedRun]:
    """The runs in the order they began."""
    found: dict[str, LoggedRun] = {}
    for line in lines:
        found.setdefault(line.run, LoggedRun(line.run)).lines.append(line)
    return list(found.values())


def list_unfinished_runs(lines: Iterable[LogLine]) -> list[LoggedRun]:
    """The runs that began and did not end: killed, or running now."""
    return [run for run in group_by_run(lines) if run.start and not run.end]


def list_gate_keys(gate: Gate, nodes: Mapping[str, Sequence[str]]) -> tuple[str, ...]:
    """The keys under which a gate is recorded, with the inventory's node names by role."""
    if gate.scope is gates.GateScope.CLUSTER:
        return (gate.id,)
    return tuple(f"{gate.id}[{node}]" for node in nodes.get(gate.scope.value, ()))


def is_phase_satisfied(
    phase: Phase, records: Mapping[str, GateRecord], nodes: Mapping[str, Sequence[str]]
) -> bool:
    """Whether every gate of the phase holds: a per-node one on each node, and on one at least."""
    wanted = [
        (gate, key)
        for gate in gates.list_phase_gates(phase)
        for key in list_gate_keys(gate, nodes) or [None]
    ]
    return bool(wanted) and all(
        key and key in records and gate.is_satisfied_by(records[key].verdict)
        for gate, key in wanted
    )


def get_nodes_by_role(
    lines: Sequence[LogLine], latest_records: Mapping[str, GateRecord]
) -> dict[str, list[str]]:
    """The node names by role, as the last run wrote them; else from what was planned and said."""
    named = list(latest_records)
    for start in (line.fields for line in reversed(lines) if line.kind is LineKind.RUN_START):
        if isinstance(told := start.get("nodes"), dict):
            return {role: sorted(parse_name_set(names)) for role, names in told.items()}
        named += [key for key in list_or_empty(start.get("gates")) if isinstance(key, str)]
    by_role: dict[str, set[str]] = {}
    for gate_id, bracket, rest in (key.partition("[") for key in named):
        if bracket and (gate := gates.find_gate(gate_id)):
            by_role.setdefault(gate.scope.value, set()).add(rest.removesuffix("]"))
    return {role: sorted(names) for role, names in by_role.items()}
