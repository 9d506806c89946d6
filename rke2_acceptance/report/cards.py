"""What is not green, a card for each cause, the worst first: for console, status and pages."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from rke2_acceptance import gates
from rke2_acceptance.applylog.escaping import to_single_line
from rke2_acceptance.applylog.state import history
from rke2_acceptance.applylog.state.gate_status import list_gate_statuses
from rke2_acceptance.applylog.state.undos import UNDO_SUFFIX
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.report import advice, drill_advice
from rke2_acceptance.report.findings import (
    format_finding_headline,
    get_record_findings,
    join_abbreviated,
    summarize_findings,
    unique_nonempty,
)
from rke2_acceptance.report.target_options import add_target_options

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.applylog.state.log_state import LogState

FAILING_VERDICTS: Final = frozenset({Verdict.FAIL, Verdict.UNKNOWN})
_WORST_FIRST: Final = ("FROZEN", "NOT UNDONE", "STOP", "FAIL", "UNKNOWN", "BLOCKED")


@dataclass(slots=True)
class Card:
    """One thing that is wrong, or the answer of a green run.

    Attributes:
        status: the verdict, which is the first word.
        gate_names: which gates.
        rows: by label (`seen`, `look`, `then`), its lines.
        footer: what follows from it.
    """

    status: str
    gate_names: str
    headline: str
    rows: dict[str, list[str]] = field(default_factory=dict)
    footer: str = ""
    records: Sequence[GateRecord] = ()

    @property
    def is_urgent(self) -> bool:
        """Whether it is about an undo or a credential: somebody must act on each of its lines."""
        exposed = all(
            getattr(gates.find_gate(e.gate), "has_cleanup_stop", False) for e in self.records
        )
        return (exposed and bool(self.records)) or self.status == "NOT UNDONE"


def format_gate_names(records: Iterable[GateRecord], *, include_nodes: bool = True) -> str:
    """`C.1 and C.3 x 3`; without the nodes, `C.1 and C.3`."""
    by_gate: dict[str, list[str]] = {}
    for each in records:
        by_gate.setdefault(each.gate, []).append(each.key)
    names = [f"{gate} x {len(keys)}" if keys[1:] else keys[0] for gate, keys in by_gate.items()]
    return join_abbreviated(names if include_nodes else list(by_gate))


def build_problem_cards(records: Sequence[GateRecord], log: LogState) -> list[Card]:
    """Of these records, and of every undo that the log has open."""
    owed = drill_advice.list_due_undos(log)
    undos = {each.gate: each for each in (*owed, *records) if each.gate.endswith(UNDO_SUFFIX)}
    frozen = {each.gate for each in log.undo_tracker.frozen if each in owed}
    found = [
        (_build_frozen_card if key in frozen else _build_undo_card)(each, log)
        for key, each in undos.items()
    ]
    # An undo's card stands for its own drill, and for no later verdict of that gate.
    covered = {(key.removesuffix(UNDO_SUFFIX), each.run) for key, each in undos.items()}
    rest = [
        each for each in records if (each.gate.removesuffix(UNDO_SUFFIX), each.run) not in covered
    ]
    groups: dict[object, list[GateRecord]] = {}
    for each in rest:
        if each.verdict in FAILING_VERDICTS:
            groups.setdefault(_get_grouping_key(each), []).append(each)
    typed, passed = advice.make_command_formatter(log), _find_last_pass_times(log) if groups else {}
    found += [
        _build_failure_card(e, log, typed, passed.get((e[0].gate, e[0].node), ""))
        for e in groups.values()
    ]
    blocked = [each for each in rest if each.verdict is Verdict.BLOCKED]
    if blocked and not found:
        found.append(_build_blocked_card(blocked, log))
    target = advice.get_last_target_options(log)
    for card in found:
        if frozen and card.status != "FROZEN":
            # Advice that fits a gate is wrong now.
            card.rows = {"seen": card.rows.get("seen", [])}
        for label in card.rows.keys() & {"look", "next"}:
            card.rows[label] = [add_target_options(row, target) for row in card.rows[label]]
        card.rows = {label: [*filter(None, e)] for label, e in card.rows.items() if any(e)}
    return sorted(
        found,
        key=lambda e: (
            _WORST_FIRST.index(e.status),
            not e.is_urgent,
            not gates.is_about_cluster(e.records[0].gate),
        ),
    )


def _build_blocked_card(records: Sequence[GateRecord], log: LogState) -> Card:
    finding, leftover = get_record_findings(records[0])[0], log.undo_tracker.leftover_locks
    rows = {"seen": list(finding.details), "next": finding.hint.split("\n")}
    # The lock's own advice has to guess whether its holder is alive. The log may know.
    locked = "--release-lock" in finding.hint or "--clear-latch" in finding.hint
    if locked and leftover:
        rows["seen"].append(drill_advice.describe_leftover(leftover))
    if not finding.hint or (locked and (leftover or log.undo_tracker.running_drills)):
        rows |= build_advice_rows(advice.get_advice(list_gate_statuses(log), log))
    return Card(
        "BLOCKED", format_gate_names(records), format_finding_headline(finding), rows, "", records
    )


def build_advice_rows(step: advice.Advice | None) -> dict[str, list[str]]:
    """Return the row that shows a next step, below whatever has to be done before it."""
    return {"next": [*step.preparation, step.step]} if step else {}


def _get_grouping_key(record: GateRecord) -> object:
    """Records that have the same one share a card."""
    found, gate = get_record_findings(record), gates.find_gate(record.gate)
    if gate and (gate.drill or record.found.get("consequence")):
        return record.gate, record.verdict
    if found[0].cause and (record.verdict is Verdict.UNKNOWN or all(e.cause for e in found)):
        return found[0].cause, record.verdict
    return record.gate if record.node else format_finding_headline(found[0]), record.verdict


def _build_failure_card(
    records: Sequence[GateRecord],
    log: LogState,
    format_command: Callable[..., str],
    last_passed_at: str,
) -> Card:
    first, (headline, rows) = records[0], summarize_findings(records)
    gate, cause = gates.find_gate(first.gate), get_record_findings(first)[0].cause
    word = "UNKNOWN" if first.verdict is Verdict.UNKNOWN else "STOP" if gate else "FAIL"
    card = Card(
        word,
        format_gate_names(records, include_nodes=not records[1:]),
        headline,
        rows,
        _format_stop_instruction(gate, log),
        records,
    )
    if cause and word == "UNKNOWN":
        card.gate_names, card.headline = "", f"{cause}: {format_gate_names(records)} not decided"
        rows["seen"].insert(0, headline if headline != cause else "")
    nodes = unique_nonempty(each.node or "" for each in records)
    if nodes[1:] and not cause and not any(each.where for each in get_record_findings(first)):
        rows["seen"].append(f"on {join_abbreviated(nodes)}")
    when = last_passed_at[:16].removeprefix(f"{first.started:%Y-%m-%d}T").replace("T", " ")
    rows["since"] = ["; ".join(unique_nonempty([*rows["since"], when and f"last PASS {when}Z"]))]
    rows["means"] = [to_single_line(str(first.found.get("consequence", "")))]
    stating = advice.needs_attestation(first)
    if headline.startswith(advice.SIGN_OFF_REQUIRED):
        rows["look"] = [advice.ATTEST_FIRST]
    lists_repair_steps = any(row.startswith("1. ") for row in rows["look"])
    command = _format_rerun_advice(records, format_command, with_attestation=stating)
    if log.undo_tracker.running_drills:
        rows["first"] = [f"{drill_advice.format_wait_advice(log)}: it may be the cause"]
    elif advice.is_suite_command(command) and not (stating or lists_repair_steps):
        rows["first"] = [advice.REPAIR_FIRST]
    rows["then"] = [command]
    return card


def _format_rerun_advice(
    records: Sequence[GateRecord], format_command: Callable[..., str], *, with_attestation: bool
) -> str:
    """What decides them once more."""
    ids = unique_nonempty(each.gate for each in records)
    known = [gate for gate in map(gates.find_gate, ids) if gate]
    if not known:
        own = unique_nonempty(each.partition("(")[0] for each in ids if "::" in each)
        return format_command(*own or ("-m", "health"))
    if with_attestation:
        return format_command(*advice.build_rerun_options(known[:1], ids))
    if any(advice.needs_escalation(each, records[0].verdict) for each in known):
        return advice.CALL_LEAD_ADVICE
    return format_command(*advice.build_rerun_options(known))


def _find_last_pass_times(log: LogState) -> dict[tuple[str, str | None], str]:
    """By gate and node, when it last passed on the cluster that runs now."""
    return {
        (str(line.fields.get("gate")), str(line.fields.get("node") or "") or None): line.at
        for line in log.lines
        if line.fields.get("verdict") == "PASS"
        and line.fields.get("identity") in (None, log.current.identity)
    }


def _format_stop_instruction(gate: gates.Gate | None, log: LogState) -> str:
    """What this gate holds up."""
    if gate is None or (log.current.has_workers and gate.phase is gates.Phase.ZERO):
        return ""
    later = (each for each in gates.Phase if gate in gates.list_phase_prerequisites(each))
    phase = next(later, None)
    if phase is None or (log.current.has_workers and phase.position <= gates.Phase.D.position):
        return "Do not go on with the runbook."
    return f"Do not start phase {phase.value}."


def _build_frozen_card(undo: GateRecord, log: LogState) -> Card:
    drill = undo.gate.removesuffix(UNDO_SUFFIX)
    own = log.historical.records.get(drill)
    record = own if own and own.run == undo.run else undo
    servers = history.get_nodes_by_role(log.lines, log.latest_records).get("control-plane") or [
        "the control planes"
    ]
    rows = {
        "why": [format_finding_headline(get_record_findings(record)[0])],
        "danger": ["a normal start can come up as an empty cluster that says ok; do NOT retry"],
        "now": [f"call the lead; give them the report. Runbook {drill}, recovery options 1 to 4"],
        "locked": ["every drill, until the lead has recovered the cluster (guide, FREEZE)"],
    }
    headline = (
        f"Touch nothing on {to_single_line(', '.join(servers))}. The restore stopped half way."
    )
    return Card("FROZEN", drill, headline, rows, "", [record])


def _build_undo_card(undo: GateRecord, log: LogState) -> Card:
    headline, rows = summarize_findings([undo])
    # What a gate would advise speaks against the undo.
    rows["look"] = [each for each in rows["look"] if not each.startswith("change nothing")]
    *first, command = drill_advice.list_undo_steps(undo, log, advice.make_command_formatter(log))
    rows |= {"first": first, "then": [command]}
    return Card("NOT UNDONE", undo.gate.removesuffix(UNDO_SUFFIX), headline, rows, "", [undo])
