"""What is not green, a card for each cause, the worst first: for console, status and pages."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from rke2_acceptance import gates
from rke2_acceptance.applylog.counting import history
from rke2_acceptance.applylog.counting.standing import standings
from rke2_acceptance.applylog.counting.undos import UNDO
from rke2_acceptance.applylog.visible import one_line
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.report import advice, drill_advice
from rke2_acceptance.report.command_line import add_target
from rke2_acceptance.report.findings import findings_of, once, some, stated, told

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from rke2_acceptance.applylog.counting.log import Log
    from rke2_acceptance.applylog.record import GateRecord

RED: Final = frozenset({Verdict.FAIL, Verdict.UNKNOWN})
_WORST_FIRST: Final = ("FROZEN", "NOT UNDONE", "STOP", "FAIL", "UNKNOWN", "BLOCKED")


@dataclass(slots=True)
class Card:
    """One thing that is wrong, or the answer of a green run.

    Attributes:
        word: the verdict, which is the first word.
        about: which gates.
        rows: by label (`seen`, `look`, `then`), its lines.
        last: what follows from it.
    """

    word: str
    about: str
    headline: str
    rows: dict[str, list[str]] = field(default_factory=dict)
    last: str = ""
    records: Sequence[GateRecord] = ()

    @property
    def urgent(self) -> bool:
        """Whether it is about an undo or a credential: somebody must act on each of its lines."""
        exposed = all(getattr(gates.find(e.gate), "remedied", False) for e in self.records)
        return (exposed and bool(self.records)) or self.word == "NOT UNDONE"


def named(records: Iterable[GateRecord], *, nodes: bool = True) -> str:
    """`C.1 and C.3 x 3`; without the nodes, `C.1 and C.3`."""
    by_gate: dict[str, list[str]] = {}
    for each in records:
        by_gate.setdefault(each.gate, []).append(each.key)
    names = [f"{gate} x {len(keys)}" if keys[1:] else keys[0] for gate, keys in by_gate.items()]
    return some(names if nodes else list(by_gate))


def cards(records: Sequence[GateRecord], log: Log) -> list[Card]:
    """Of these records, and of every undo that the log has open."""
    owed = drill_advice.open_undos(log)
    undos = {each.gate: each for each in (*owed, *records) if each.gate.endswith(UNDO)}
    frozen = {each.gate for each in log.owed.frozen if each in owed}
    found = [(_frozen if key in frozen else _not_undone)(each, log) for key, each in undos.items()]
    # An undo's card stands for its own drill, and for no later verdict of that gate.
    covered = {(key.removesuffix(UNDO), each.run) for key, each in undos.items()}
    rest = [each for each in records if (each.gate.removesuffix(UNDO), each.run) not in covered]
    groups: dict[object, list[GateRecord]] = {}
    for each in rest:
        if each.verdict in RED:
            groups.setdefault(_cause(each), []).append(each)
    typed, passed = advice.typing_for(log), _passes(log) if groups else {}
    found += [_red(e, log, typed, passed.get((e[0].gate, e[0].node), "")) for e in groups.values()]
    blocked = [each for each in rest if each.verdict is Verdict.BLOCKED]
    if blocked and not found:
        found.append(_blocked(blocked, log))
    target = advice.last_target(log)
    for card in found:
        if frozen and card.word != "FROZEN":
            # Advice that fits a gate is wrong now.
            card.rows = {"seen": card.rows.get("seen", [])}
        for label in card.rows.keys() & {"look", "next"}:
            card.rows[label] = [add_target(row, target) for row in card.rows[label]]
        card.rows = {label: [*filter(None, e)] for label, e in card.rows.items() if any(e)}
    return sorted(
        found,
        key=lambda e: (
            _WORST_FIRST.index(e.word),
            not e.urgent,
            not gates.about_cluster(e.records[0].gate),
        ),
    )


def _blocked(records: Sequence[GateRecord], log: Log) -> Card:
    finding, leftover = findings_of(records[0])[0], log.owed.leftover_locks
    rows = {"seen": list(finding.rows), "next": finding.look.split("\n")}
    # The lock's own advice has to guess whether its holder is alive. The log may know.
    locked = "--release-lock" in finding.look or "--clear-latch" in finding.look
    if locked and leftover:
        rows["seen"].append(drill_advice.describe_leftover(leftover))
    if not finding.look or (locked and (leftover or log.owed.running_drills)):
        rows |= advice_rows(advice.advise(standings(log), log))
    return Card("BLOCKED", named(records), stated(finding), rows, "", records)


def advice_rows(step: advice.Advice | None) -> dict[str, list[str]]:
    """Return the row that shows a next step, below whatever has to be done before it."""
    return {"next": [*step.first, step.step]} if step else {}


def _cause(record: GateRecord) -> object:
    """Records that have the same one share a card."""
    found, gate = findings_of(record), gates.find(record.gate)
    if gate and (gate.drill or record.found.get("consequence")):
        return record.gate, record.verdict
    if found[0].cause and (record.verdict is Verdict.UNKNOWN or all(e.cause for e in found)):
        return found[0].cause, record.verdict
    return record.gate if record.node else stated(found[0]), record.verdict


def _red(records: Sequence[GateRecord], log: Log, typed: Callable[..., str], passed: str) -> Card:
    first, (headline, rows) = records[0], told(records)
    gate, cause = gates.find(first.gate), findings_of(first)[0].cause
    word = "UNKNOWN" if first.verdict is Verdict.UNKNOWN else "STOP" if gate else "FAIL"
    card = Card(
        word, named(records, nodes=not records[1:]), headline, rows, _barred(gate, log), records
    )
    if cause and word == "UNKNOWN":
        card.about, card.headline = "", f"{cause}: {named(records)} not decided"
        rows["seen"].insert(0, headline if headline != cause else "")
    nodes = once(each.node or "" for each in records)
    if nodes[1:] and not cause and not any(each.where for each in findings_of(first)):
        rows["seen"].append(f"on {some(nodes)}")
    when = passed[:16].removeprefix(f"{first.started:%Y-%m-%d}T").replace("T", " ")
    rows["since"] = ["; ".join(once([*rows["since"], when and f"last PASS {when}Z"]))]
    rows["means"] = [one_line(str(first.found.get("consequence", "")))]
    stating = advice.needs_statement(first)
    if headline.startswith(advice.YOUR_WORD):
        rows["look"] = [advice.ATTEST_FIRST]
    lists_repair_steps = any(row.startswith("1. ") for row in rows["look"])
    command = _again(records, typed, stating=stating)
    if log.owed.running_drills:
        rows["first"] = [f"{drill_advice.wait_for_drill(log)}: it may be the cause"]
    elif advice.is_command(command) and not (stating or lists_repair_steps):
        rows["first"] = [advice.REPAIR_FIRST]
    rows["then"] = [command]
    return card


def _again(records: Sequence[GateRecord], typed: Callable[..., str], *, stating: bool) -> str:
    """What decides them once more."""
    ids = once(each.gate for each in records)
    known = [gate for gate in map(gates.find, ids) if gate]
    if not known:
        own = once(each.partition("(")[0] for each in ids if "::" in each)
        return typed(*own or ("-m", "health"))
    if stating:
        return typed(*advice.again(known[:1], ids))
    if any(advice.for_the_lead(each, records[0].verdict) for each in known):
        return advice.LEAD
    return typed(*advice.again(known))


def _passes(log: Log) -> dict[tuple[str, str | None], str]:
    """By gate and node, when it last passed on the cluster that runs now."""
    return {
        (str(line.fields.get("gate")), str(line.fields.get("node") or "") or None): line.at
        for line in log.lines
        if line.fields.get("verdict") == "PASS"
        and line.fields.get("identity") in (None, log.now.bound)
    }


def _barred(gate: gates.Gate | None, log: Log) -> str:
    """What this gate holds up."""
    if gate is None or (log.now.running and gate.phase is gates.Phase.ZERO):
        return ""
    later = (each for each in gates.Phase if gate in gates.barrier(each))
    phase = next(later, None)
    if phase is None or (log.now.running and phase.position <= gates.Phase.D.position):
        return "Do not go on with the runbook."
    return f"Do not start phase {phase.value}."


def _frozen(undo: GateRecord, log: Log) -> Card:
    drill = undo.gate.removesuffix(UNDO)
    own = log.dated.records.get(drill)
    record = own if own and own.run == undo.run else undo
    servers = history.nodes(log.lines, log.said).get("control-plane") or ["the control planes"]
    rows = {
        "why": [stated(findings_of(record)[0])],
        "danger": ["a normal start can come up as an empty cluster that says ok; do NOT retry"],
        "now": [f"call the lead; give them the report. Runbook {drill}, recovery options 1 to 4"],
        "locked": ["every drill, until the lead has recovered the cluster (guide, FREEZE)"],
    }
    headline = f"Touch nothing on {one_line(', '.join(servers))}. The restore stopped half way."
    return Card("FROZEN", drill, headline, rows, "", [record])


def _not_undone(undo: GateRecord, log: Log) -> Card:
    headline, rows = told([undo])
    # What a gate would advise speaks against the undo.
    rows["look"] = [each for each in rows["look"] if not each.startswith("change nothing")]
    *first, command = drill_advice.undo_steps(undo, log, advice.typing_for(log))
    rows |= {"first": first, "then": [command]}
    return Card("NOT UNDONE", undo.gate.removesuffix(UNDO), headline, rows, "", [undo])
