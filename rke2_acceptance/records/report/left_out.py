"""Says which gates and health checks do not apply to a cluster, and why."""

from collections.abc import Container, Iterable, Iterator, Mapping, Sequence

import msgspec

from rke2_acceptance.cluster.inventory.access import OUT_OF_REACH, Reason, ReasonCode
from rke2_acceptance.cluster.inventory.health_checks import find_check
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.common.messages.times import format_minute
from rke2_acceptance.procedures.model.run_kinds import find_run_kind
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.health.results import (
    WHOLE_CHECK,
    get_left_out,
    is_left_out,
)
from rke2_acceptance.records.applylog.state.gate_status import StatusEvaluator
from rke2_acceptance.records.report import layout
lazy from rke2_acceptance.procedures.model.procedure import TaskGraph
lazy from rke2_acceptance.records.applylog.record import GateRecord
lazy from rke2_acceptance.records.applylog.state.log_state import LogState

_CORRECT_INVENTORY = "correct the inventory"


def describe_left_out(graph: TaskGraph, gate_ids: Container[str] | None = None) -> list[str]:
    """Return a line for each reason, such as `C.3, C.5: this cluster has no keepalived`.

    `gate_ids` limits the lines to those gates. A whole phase is named instead of its gates.
    """
    by_reason: dict[str, list[str]] = {}
    for gate_id, reason in graph.left_out.items():
        if gate_ids is None or gate_id in gate_ids:
            by_reason.setdefault(reason, []).append(gate_id)
    return [f"{_format_names(graph, ids)}: {reason}" for reason, ids in by_reason.items()]


def format_left_out_lines(
    graph: TaskGraph, gate_ids: Container[str] | None = None
) -> Iterator[str]:
    """Yield the lines of `describe_left_out` for a terminal, with one label for all of them."""
    for index, text in enumerate(describe_left_out(graph, gate_ids)):
        yield from layout.wrap_text(" " * 10 if index else "left out: ", text)


def _format_names(graph: TaskGraph, gate_ids: list[str]) -> str:
    """Return the phases that consist entirely of these gates, followed by the other gates."""
    others = (gate for gate in graph.procedure.gates.values() if gate.id not in gate_ids)
    partial_phases = {gate.phase for gate in others}
    phases = [step.value for step in graph.procedure.step_titles if step not in partial_phases]
    names = [name for name in gate_ids if graph.get_gate(name).phase in partial_phases]
    whole = [f"phase{'s' if phases[1:] else ''} {', '.join(phases)}"] if phases else []
    return ", ".join([*whole, *names])


def describe_left_out_failures(log: LogState, graph: TaskGraph) -> dict[str, str]:
    """Return, by key, a warning for each gate that failed and has been left out since."""
    return {
        record.key: _format_warning(
            record,
            graph.left_out[record.gate],
            "restore its test" if record.gate in graph.procedure.removed else _CORRECT_INVENTORY,
        )
        for record in StatusEvaluator(log, graph).list_left_out_failures()
    }


def list_left_out_warnings(log: LogState, graph: TaskGraph) -> list[str]:
    """Return a warning for each gate or health check that failed and has been left out since."""
    return [
        *describe_left_out_failures(log, graph).values(),
        *(
            _format_warning(record, reason)
            for record in log.checks.values()
            if record.verdict is Verdict.FAIL and (reason := explain_left_out_check(record, graph))
        ),
    ]


def explain_left_out_check(record: GateRecord, graph: TaskGraph) -> str | None:
    """Return why the record's health check no longer applies, or None if it does."""
    check = find_check(record.gate)
    return graph.explain_missing_parts(frozenset(check.requires)) if check else None


def _format_warning(record: GateRecord, reason: str, remedy: str = _CORRECT_INVENTORY) -> str:
    """Return the warning about a failure that no run can clear as long as it is left out."""
    return (
        f"{record.key} was FAIL on {format_minute(record.started)} and has not passed since, but "
        f"it is now left out: {reason}. If that is a mistake, {remedy} and re-run it."
    )


class LeftOut(msgspec.Struct):
    """Something that was not checked. `portion` is empty if the whole check was left out."""

    check: str
    name: str
    portion: str
    reason: str
    code: str = ReasonCode.OTHER.value

    @property
    def lacks_access(self) -> bool:
        """Return whether the cluster may well have it, but the run could not reach it."""
        return self.code in OUT_OF_REACH


def list_left_out(reasons: Mapping[str, str], records: Iterable[GateRecord]) -> list[LeftOut]:
    """Return the whole checks that have a reason, and then the portions that the records name."""
    rows = [(check_id, WHOLE_CHECK, Reason(text)) for check_id, text in reasons.items()]
    rows += [(record.gate, *entry) for record in records for entry in get_left_out(record).items()]
    return [
        LeftOut(check_id, owner.name, to_single_line(portion), to_single_line(reason), reason.code)
        for check_id, portion, reason in rows
        if (owner := find_check(check_id) or find_run_kind([check_id]))
    ]


def explain_unmeasured(record: GateRecord) -> str:
    """Return why a check has left all its portions out. A run's lack of SSH is the last resort."""
    reason = min(get_left_out(record).values(), key=lambda text: text.code == ReasonCode.NO_ACCESS)
    return Reason(to_single_line(reason), reason.code)


def format_unchecked(records: Sequence[GateRecord]) -> str:
    """Return a sentence that names what a passing run has selected but not checked, or "".

    That is each check that measured nothing, and each portion of a roll's gate. The rows of health
    checks name their own portions.
    """
    names = []
    for record in records:
        if is_left_out(record):
            names.append(record.gate)
        elif not (find_check(record.gate) or find_run_kind([record.gate])):
            names += map(to_single_line, get_left_out(record))
    return f"Not checked: {', '.join(dict.fromkeys(names))}." if names else ""


def summarize_left_out(entries: Sequence[LeftOut], max_width: int) -> list[str]:
    """Return one line that names the parts the cluster lacks, and one for each other reason.

    A part whose check failed before it was removed has another reason, so it keeps its own line.
    What needs SSH or `nodes/proxy` is left to the line that says so.
    """
    entries = [entry for entry in entries if entry.code != ReasonCode.NO_ACCESS]
    reasons = {entry.reason for entry in entries}
    absent = {part.absence: part.description for part in Part if part.absence in reasons}
    if len(absent) < 2:
        return format_left_out(entries)
    # Products have the shortest names, and they are what a reader looks for.
    names = sorted(absent.values(), key=lambda name: len(name.split()) > 2)
    for count in range(len(names), 0, -1):
        line = f"not present: {format_first_names(names, count)} (see -v)"
        if len(line) <= max_width:
            break
    return [line, *format_left_out(entry for entry in entries if entry.reason not in absent)]


def format_left_out(entries: Iterable[LeftOut]) -> list[str]:
    """Return one line for each reason, with everything that was left out for that reason."""
    groups: dict[str, list[str]] = {}
    for entry in entries:
        name = (
            f"{entry.portion} in {entry.check}" if entry.portion else f"{entry.check} {entry.name}"
        )
        groups.setdefault(entry.reason, []).append(name)
    return [f"{', '.join(names)}: {reason}" for reason, names in groups.items()]
