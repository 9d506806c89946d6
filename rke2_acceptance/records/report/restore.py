"""Builds the result of a step of a restore from the records of its gates."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.records.applylog.escaping import escape_invisible_and_newlines, to_single_line
from rke2_acceptance.records.applylog.restore import ACCEPTED, COMMANDS, HEADLINE, ROWS
from rke2_acceptance.records.report.cards import FAILING_VERDICTS, Card, CardStatus
from rke2_acceptance.records.report.findings import HINT_LABELS, as_list, summarize_findings
from rke2_acceptance.records.standing.commands import add_target_options, get_restore_options
from rke2_acceptance.records.standing.open_items import OpenItem
lazy from rke2_acceptance.records.applylog.record import GateRecord
lazy from rke2_acceptance.records.applylog.state.log_state import LogState

# A failure of these gates is no STOP, because the restored cluster is running.
_MILD_FAILURES: Final = {
    "restore.after.complete": (CardStatus.INCOMPLETE, ""),
    "restore.after.workloads": (CardStatus.FAIL, "restored, with findings: "),
}


def list_open_items(log: LogState) -> Iterator[OpenItem]:
    """Yield an item for an open restore, which replaces the data of earlier results."""
    if log.open_restore:
        text = to_single_line(f"Restore {log.open_restore} is open.")
        yield OpenItem(text, "a restore is open", outranks_cards=True)


def build_restore_cards(records: Sequence[GateRecord], log: LogState) -> list[Card]:
    """Return a card for each problem that was not accepted, or else one that says what to do."""
    failed = [
        record
        for record in records
        if record.verdict in FAILING_VERDICTS and ACCEPTED not in record.facts
    ]
    if not failed:
        return [_build_permission_card(records)]
    options = get_restore_options(log)
    cards = [_build_problem_card(record, options, is_alone=len(failed) == 1) for record in failed]
    # Whoever is asked to accept or authorize something must see what would be lost.
    _add_rows(cards[-1].rows, (record for record in records if record not in failed))
    return cards


def _build_permission_card(records: Sequence[GateRecord]) -> Card:
    """Return the card of a step after which the operator may go on."""
    rows: dict[str, list[str]] = {}
    _add_rows(rows, records)
    for record in records:
        if ACCEPTED in record.facts:
            text = f"{record.gate} stays {record.verdict}, accepted by {record.facts[ACCEPTED]}"
            rows.setdefault("risk", []).append(to_single_line(text))
        if commands := as_list(record.facts.get(COMMANDS)):
            rows["run"] = [
                "on this workstation:",
                *(escape_invisible_and_newlines(str(line)) for line in commands),
            ]
    if "next" in rows:
        rows["next"] = rows.pop("next")
    headline = to_single_line("".join(str(record.facts.get(HEADLINE, "")) for record in records))
    step = " ".join(records[0].gate.split(".")[:2])
    return Card(CardStatus.ALL_PASSED, "", headline, rows, selection=step, is_unabridged=True)


def _build_problem_card(
    record: GateRecord, target_options: Sequence[str], *, is_alone: bool
) -> Card:
    """Return the card of a gate that is FAIL or UNKNOWN."""
    headline, found = summarize_findings([record])
    rows = {label: list(filter(None, lines)) for label, lines in found.items() if any(lines)}
    for label in rows.keys() & HINT_LABELS:
        rows[label] = [add_target_options(line, target_options) for line in rows[label]]
    status = CardStatus.UNKNOWN
    if record.verdict is Verdict.FAIL:
        status, prefix = _MILD_FAILURES.get(record.gate, (CardStatus.STOP, ""))
        if is_alone:
            # Beside an incomplete restore, no card may say that the cluster is restored.
            headline = prefix + headline
        rows["means"] = [to_single_line(record.stop or "")]
    _add_rows(rows, [record])
    is_unabridged = status is not CardStatus.FAIL
    return Card(status, record.gate, headline, rows, records=[record], is_unabridged=is_unabridged)


def _add_rows(rows: dict[str, list[str]], records: Iterable[GateRecord]) -> None:
    """Add the lines that these gates have recorded for the result."""
    for record in records:
        for entry in as_list(record.facts.get(ROWS)):
            match entry:
                case ["next", str(command)]:
                    # A path in a command may have several spaces in a row.
                    rows.setdefault("next", []).append(escape_invisible_and_newlines(command))
                case [str(label), str(line)]:
                    rows.setdefault(to_single_line(label), []).append(to_single_line(line))
