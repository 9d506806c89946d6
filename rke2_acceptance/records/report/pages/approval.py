"""What is open and who has decided what, for the summary at the top of the log's page."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import accumulate
from typing import Final

from rke2_acceptance.cluster.queries.context import WARNINGS
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.common.messages.times import parse_utc
from rke2_acceptance.procedures.gates import STEPS, get_rules
from rke2_acceptance.procedures.model.procedure import TaskGraph
from rke2_acceptance.records.applylog.describe import (
    ATTESTATION_FACT,
    Attestation,
    omit_unstated_details,
)
from rke2_acceptance.records.applylog.record import (
    GateRecord,
    LineKind,
    Statement,
)
from rke2_acceptance.records.applylog.restore import NORMAL_START_OF
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.report.cards import Card
from rke2_acceptance.records.report.findings import as_list
from rke2_acceptance.records.report.pages.phases import PhaseEntry
from rke2_acceptance.records.report.pages.sections import RunHistory
from rke2_acceptance.records.standing.approvals import Approval
from rke2_acceptance.records.standing.decision import Standing
from rke2_acceptance.records.standing.deviations import Deviation, describe_edits

_MAX_NAMED_GATES: Final = 6
_VARIABLE_LINES: Final = 9
"""What a screen of 1280 by 900 pixels has for open items, deviations, notes and an approval."""
_MIN_FREE_LINES: Final = 3
_MAX_CHANGE_LINES: Final = 3
_LINE_LENGTH: Final = 130
_LATCH_ACTIONS: Final = {"cleared": "cleared the latch", "lock released": "released the drill lock"}


@dataclass(slots=True)
class Decision:
    """What a named person has decided, about any number of gates."""

    name: str
    action: str
    times: list[datetime]
    records: Sequence[GateRecord] = ()
    reason: str = ""

    @property
    def dates(self) -> str:
        """Return the day of the decision, or the first and the last day if it has several."""
        days = {f"{time:%Y-%m-%d}" for time in (min(self.times), max(self.times))}
        return " to ".join(sorted(days))

    @property
    def gate_keys(self) -> dict[str, str]:
        """Return the id of each of its gates, with the key of one of that gate's records."""
        return {record.gate: record.key for record in self.records}


def describe_missing_evidence(
    standing: Standing, cards: Iterable[Card], graph: TaskGraph
) -> Iterator[str]:
    """Yield a sentence for each reason why gates without a card are not done."""
    done = standing.progress
    shown_keys = {record.key for card in cards for record in card.records}
    by_reason: dict[str, list[str]] = {}
    accepted = [proof for proof in done.unsatisfied if proof.is_accepted]
    for proof in (*accepted, *done.unsatisfied):
        if proof.key in shown_keys or proof.gate in graph.optional_gate_ids:
            continue
        if proof.record and proof.is_accepted:
            reason = f"{proof.record.measured_verdict}, ACCEPTED but not repaired"
        else:
            reason = proof.note or ("did not pass" if proof.has_failed else "not run yet")
        by_reason.setdefault(reason, []).append(proof.gate)
    for reason, gate_ids in by_reason.items():
        yield f"{format_first_names(list(dict.fromkeys(gate_ids)), _MAX_NAMED_GATES)}: {reason}."


def describe_own_runbook(standing: Standing, phases: Iterable[PhaseEntry]) -> list[str]:
    """Return a sentence for the site's edits of the runbook, and one for its own phases."""
    own_phases = ", ".join(
        f"{entry.phase.value} ({entry.format_done_count()})"
        for entry in phases
        if entry.phase not in STEPS
    )
    texts = (describe_edits(standing), own_phases and f"own phases: {own_phases}")
    return [f"{text[0].upper()}{text[1:]}." for text in texts if text]


def count_free_lines(
    cards: Sequence[Card],
    open_texts: Sequence[str],
    approval: Approval | None,
    standing: Standing,
    runbook_texts: Sequence[str],
) -> int:
    """Return how many lines the other parts of the summary leave for deviations and notes."""
    taken = sum(
        _count_lines(card.label, card.gate_names, card.headline[:160]) for card in cards[:3]
    )
    taken = max(1, taken + len(cards[3:4]) + sum(map(_count_lines, open_texts)))
    if runbook_texts:
        rows = (item.criterion for item in standing.progress.items)
        own_rows = sum(bool(row.own_gates) and not row.attest_as for row in rows)
        taken += _count_lines(*runbook_texts) + own_rows
    if approval:
        changes = shorten_changes(approval.changes)
        taken += 1 + (_count_lines("Changed since", *changes) if changes else 0)
    return max(_VARIABLE_LINES - taken, _MIN_FREE_LINES)


def fit_on_first_screen(
    deviations: Sequence[Deviation], notes: Sequence[Statement], free_lines: int
) -> tuple[Sequence[Deviation], Sequence[Statement]]:
    """Return the first deviations and notes, as many as leave the signature line on the screen."""
    deviation_lines = [_count_lines(*entry.subjects[:8], entry.text) for entry in deviations]
    note_lines = [_count_lines(note.name, note.purpose, note.text, "YYYY-MM-DD") for note in notes]
    for_notes = min(sum(note_lines), max(free_lines - sum(deviation_lines), (free_lines + 1) // 2))
    # The other deviations are counted in a line that is always there, but other notes need one.
    has_more_notes = sum(note_lines) > for_notes
    return (
        deviations[: _count_fitting(deviation_lines, free_lines - for_notes)],
        notes[: _count_fitting(note_lines, for_notes - has_more_notes)],
    )


def shorten_changes(changes: Sequence[str]) -> list[str]:
    """Return as many of the changes since an approval as fit, and the number of the others."""
    count = len(changes)
    while count > 1 and _count_lines(*changes[:count]) > _MAX_CHANGE_LINES:
        count -= 1
    rest = len(changes) - count
    return [*changes[:count], *([f"{rest} more, which `log dod` lists"] if rest else [])]


def _count_lines(*texts: str) -> int:
    """Return how many lines of the screen the texts take together. Capitals are wider."""
    text = ", ".join(texts)
    return (len(text) + sum(map(str.isupper, text)) // 3) // _LINE_LENGTH + 1


def _count_fitting(heights: Sequence[int], limit: int) -> int:
    """Return how many of the first entries fit into that many lines."""
    return sum(total <= limit for total in accumulate(heights))


def group_warnings(
    records: Sequence[GateRecord], history: Mapping[str, Sequence[GateRecord]]
) -> dict[str, list[str]]:
    """Return each warning that is not settled yet, with the gates and checks that have it.

    `history` has every record of each key, oldest first.
    """
    passes = {record.gate: record for record in records if record.verdict is Verdict.PASS}
    gates_by_warning: dict[str, dict[str, None]] = {}
    for record in records:
        for warning in _list_warnings(record):
            if not _is_settled(warning, record, passes, history):
                gates_by_warning.setdefault(warning, {})[record.gate] = None
    return {warning: list(gate_ids) for warning, gate_ids in gates_by_warning.items()}


def _list_warnings(record: GateRecord) -> list[str]:
    """Return the texts of the record's warnings."""
    return list(map(str, as_list(record.facts.get(WARNINGS))))


def _is_settled(
    warning: str,
    record: GateRecord,
    passes: Mapping[str, GateRecord],
    history: Mapping[str, Sequence[GateRecord]],
) -> bool:
    """Return whether a gate that the warning waits for has passed since it first appeared."""
    settling_ids = get_rules(record.gate).settling_gates.get(record.gate, ())
    if not (passed_ids := passes.keys() & settling_ids & set(warning.split())):
        return False
    earlier = history.get(record.key, ())
    first = next((other for other in earlier if warning in _list_warnings(other)), record)
    return any((passes[gate_id].seq or 0) > (first.seq or 0) for gate_id in passed_ids)


def list_decisions(standing: Standing, log: LogState, past: RunHistory) -> list[Decision]:
    """Return the decisions behind the current verdicts, acceptances first, and the recoveries."""
    valid = log.historical
    current = (valid.get_displaced(record) or record for record in valid.records.values())
    records = sorted(current, key=lambda record: not record.acceptance)
    merged: dict[tuple[str, str, str], Decision] = {}
    for record in records:
        for decision in _list_gate_decisions(record, past):
            first = merged.setdefault((decision.name, decision.action, decision.reason), decision)
            if first is not decision:
                first.records = [*first.records, *decision.records]
                first.times += decision.times
    rows = [
        Decision(note.name, f"attested the row {note.row}", [note.at], reason=note.text)
        for item in standing.progress.items
        if (note := item.statement)
    ]
    latest_recoveries = {decision.action: decision for decision in _list_recovery_decisions(log)}
    return [*merged.values(), *rows, *latest_recoveries.values()]


def _list_gate_decisions(record: GateRecord, past: RunHistory) -> Iterator[Decision]:
    """Yield who has accepted, attested or authorized the record, or withdrawn a statement."""
    records = [record]
    if acceptance := record.acceptance:
        action = f"accepted the {acceptance.verdict} of"
        yield Decision(acceptance.name, action, [acceptance.at], records, acceptance.reason)
    if withdrawn := record.withdrawn_acceptance:
        action = "withdrew the acceptance of"
        yield Decision(withdrawn.name, action, [withdrawn.at], records, withdrawn.text)
    if withdrawal := Attestation.from_withdrawal(record):
        times = [parse_utc(withdrawal.at) or record.started]
        action = "withdrew the attestation of"
        yield Decision(withdrawal.name, action, times, records, withdrawal.text)
    attestation = Attestation.from_facts(record.facts)
    if attestation and ATTESTATION_FACT in record.facts:
        times = [parse_utc(attestation.at) or record.started]
        reason = omit_unstated_details(attestation.text) if record.adopted else attestation.text
        yield Decision(attestation.name, "attested", times, records, reason)
    elif record.verdict is not Verdict.DEFERRED and (name := past.find_authorizer(record)):
        yield Decision(name, "authorized", [record.started], records)


def _list_recovery_decisions(log: LogState) -> Iterator[Decision]:
    """Yield who has unlocked the drills, ended a FREEZE or authorized a restore, oldest first."""
    for line in log.lines:
        action = _LATCH_ACTIONS.get(str(line.fields.get("state")))
        is_decided = "by" in line.fields and not line.fields.get("refused")
        if line.kind is LineKind.LATCH and action and is_decided:
            name, _, reason = str(line.fields["by"]).partition(": ")
            yield Decision(name, action, [line.time], reason=reason)
        elif NORMAL_START_OF in line.fields:
            name = str(line.fields.get("name"))
            yield Decision(name, "chose a normal start after a FREEZE", [line.time])
    if (restore := log.restores.latest) and restore.attempt.authorized_by:
        action = f"authorized restore {restore.attempt.id}"
        yield Decision(restore.attempt.authorized_by, action, [restore.first_seen])
