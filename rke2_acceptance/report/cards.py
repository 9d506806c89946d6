"""What is not green, a card for each cause, the worst first: for console, status and pages."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance import gates
from rke2_acceptance.applylog.counting import history
from rke2_acceptance.applylog.counting.undos import UNDO
from rke2_acceptance.applylog.visible import one_line, visible
from rke2_acceptance.asking.findings import Finding, names
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.report import advice

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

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
        """Whether somebody must act on each of its lines, so that none may be left out."""
        exposed = any("CLEANUP STOP" in each.summary for each in self.records)
        return exposed or self.word == "NOT UNDONE"


def findings_of(record: GateRecord) -> list[Finding]:
    """Its findings, safe to show; of a record without parts, its summary as one."""
    found = [
        Finding(
            **{
                part: one_line(str(each.get(part, "")))
                for part in ("seen", "where", "right", "look", "cause")
            },
            rows=(visible(str(row)).replace("\n", " ").strip() for row in listed(each.get("rows"))),
        )
        for each in listed(record.found.get("findings"))
        if isinstance(each, dict)
    ]
    return found or [Finding(one_line(record.summary))]


def listed(value: object) -> list[Any]:
    """What a log has where a list belongs, if it is one."""
    return value if isinstance(value, list) else []


def stated(found: Finding) -> str:
    """Where, what is seen and what is right, without details and advice."""
    in_rows = names(" ".join(found.rows), found.where)
    return Finding(found.seen, where="" if in_rows else found.where, right=found.right)


def named(records: Iterable[GateRecord]) -> str:
    """`C.1 and C.3 x 3`."""
    by_gate: dict[str, list[str]] = {}
    for each in records:
        by_gate.setdefault(each.gate, []).append(each.key)
    names = [f"{gate} x {len(keys)}" if keys[1:] else keys[0] for gate, keys in by_gate.items()]
    *first, last = [*names[:4], f"{len(names) - 4} more"] if names[5:] else names
    return f"{', '.join(first)} and {last}" if first else last


def cards(records: Sequence[GateRecord], log: Log) -> list[Card]:
    """Of these records, and of every undo that the log has open."""
    undos = {each.gate: each for each in (*log.undos, *records) if each.gate.endswith(UNDO)}
    frozen = {each.gate for each in log.owed.frozen}
    found = [(_frozen if key in frozen else _not_undone)(each, log) for key, each in undos.items()]
    # An undo's card stands for its own drill, and for no later verdict of that gate.
    told = {(key.removesuffix(UNDO), each.run) for key, each in undos.items()}
    rest = [each for each in records if (each.gate.removesuffix(UNDO), each.run) not in told]
    groups: dict[object, list[GateRecord]] = {}
    for each in rest:
        if each.verdict in RED:
            groups.setdefault(_cause(each), []).append(each)
    found += [_red(group, log) for group in groups.values()]
    blocked = [each for each in rest if each.verdict is Verdict.BLOCKED]
    if blocked and not found:
        first = findings_of(blocked[0])[0]
        found.append(
            Card("BLOCKED", named(blocked), stated(first), {"next": [first.look]}, "", blocked)
        )
    for card in found:
        if frozen and card.word != "FROZEN":
            # Advice that fits a gate is wrong now.
            card.rows = {"seen": card.rows.get("seen", [])}
        card.rows = {label: kept for label, rows in card.rows.items() if (kept := _once(rows))}
    return sorted(
        found,
        key=lambda e: (
            _WORST_FIRST.index(e.word),
            not e.urgent,
            not gates.about_cluster(e.records[0].gate),
        ),
    )


def _once(texts: Iterable[str]) -> list[str]:
    return list(filter(None, dict.fromkeys(texts)))


def _cause(record: GateRecord) -> object:
    """Records that have the same one share a card."""
    found, gate = findings_of(record), gates.find(record.gate)
    if gate and (gate.drill or record.found.get("consequence")):
        return record.gate, record.verdict
    if all(each.cause for each in found):
        return found[0].cause, record.verdict
    return record.gate if record.node else stated(found[0]), record.verdict


def _told(records: Sequence[GateRecord]) -> tuple[str, dict[str, list[str]]]:
    """The first finding as a headline; its details, the other findings, and where to look."""
    by_cause: dict[str, Finding] = {}
    for record in records:
        for each in findings_of(record):
            by_cause.setdefault(
                each.cause if each.cause and record.verdict is Verdict.UNKNOWN else each, each
            )
    first, *others = by_cause.values()
    seen = [*first.rows, *(row for each in others for row in (stated(each), *each.rows))]
    if more := records[0].found.get("more"):
        seen.append(f"and {one_line(str(more))} more")
    since = one_line(str(records[0].found.get("since", "")))
    return stated(first), {
        "seen": seen,
        "since": [since],
        "look": [each.look for each in (first, *others)],
    }


def _red(records: Sequence[GateRecord], log: Log) -> Card:
    first, (headline, rows) = records[0], _told(records)
    gate, cause = gates.find(first.gate), findings_of(first)[0].cause
    word = "UNKNOWN" if first.verdict is Verdict.UNKNOWN else "STOP" if gate else "FAIL"
    card = Card(word, named(records), headline, rows, _barred(gate, log), records)
    if cause and word == "UNKNOWN":
        card.about, card.headline = "", f"{cause}: {card.about} not decided"
        rows["seen"].insert(0, headline if headline != cause else "")
    nodes = _once(each.node or "" for each in records)
    if nodes[1:] and not any(each.where for each in findings_of(first)):
        rows["seen"].append(f"on {', '.join(nodes)}")
    rows["since"] = [
        "; ".join(
            _once([rows["since"][0].partition(", waiting until ")[0], _last_pass(first, log)])
        )
    ]
    rows["means"] = [one_line(str(first.found.get("consequence", "")))]
    if headline.startswith(advice.YOUR_WORD):
        rows["look"] = ["see for yourself, then say what you saw in place of TEXT"]
    rows["then"] = [_again(records, log, stating=headline.startswith(advice.YOUR_WORD))]
    return card


def _again(records: Sequence[GateRecord], log: Log, *, stating: bool) -> str:
    """What decides them once more."""
    typed, ids = advice.typing_for(log), _once(each.gate for each in records)
    known = [gate for gate in map(gates.find, ids) if gate]
    if not known:
        own = _once(each.partition("(")[0] for each in ids if "::" in each)
        return typed(*own or ("-m", "health"))
    if stating:
        return typed(f"--gate={ids[0]}", f"--attest={ids[0]}=TEXT", "--operator=NAME")
    if any(
        each.authorized or (each.recalled and records[0].verdict is Verdict.FAIL) for each in known
    ):
        return "call the lead, who decides whether it is done again"
    if len(known) > 5 and len({each.phase for each in known}) == 1:
        return typed("-m", f"{known[0].phase.marker} and not drill")
    return typed(*advice.options(known, whole=False))


def _last_pass(record: GateRecord, log: Log) -> str:
    for line in reversed(log.lines):
        said = line.fields.get
        if (said("gate"), said("node"), said("verdict")) == (record.gate, record.node, "PASS"):
            today = line.at.startswith(f"{record.started:%Y-%m-%d}")
            return f"last PASS {line.at[11 if today else 0 : 16].replace('T', ' ')}Z"
    return ""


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
    headline, rows = _told([undo])
    # What a gate would advise speaks against the undo.
    rows["look"] = [each for each in rows["look"] if not each.startswith("change nothing")]
    rows["then"] = [advice.typing_for(log)("-m", gates.Phase.B.marker)]
    if undo not in log.owed.untold:
        rows["locked"] = [
            "further drills, until it is brought back and --clear-latch has seen that"
        ]
    return Card("NOT UNDONE", undo.gate.removesuffix(UNDO), headline, rows, "", [undo])


def is_command(text: str) -> bool:
    """Whether that line of a card is to be typed as it stands."""
    return text.startswith((f"{COMMAND.gates} ", f"{COMMAND.log} "))
