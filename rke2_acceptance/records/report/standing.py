"""Decides where the work on a cluster stands: what is open, in a few words, and what comes next.

The end of a run, `status`, its overview, `log dod` and the pages only format the result.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from rke2_acceptance.common.messages.text import format_count, format_first_names
from rke2_acceptance.common.workstation.installation import COMMAND_NAME
from rke2_acceptance.procedures.model.run_kinds import ALL_RUN_KINDS, load_function
from rke2_acceptance.procedures.rolls.events import EventType
from rke2_acceptance.records.applylog.canonical_json import parse_timestamp
from rke2_acceptance.records.applylog.holder import find_logged_difference
from rke2_acceptance.records.applylog.state.done_progress import (
    CriterionState,
    DoneProgress,
    compute_done_progress,
)
from rke2_acceptance.records.applylog.state.drills import UNDO_SUFFIX
from rke2_acceptance.records.applylog.state.gate_status import GateStatus, list_gate_statuses
from rke2_acceptance.records.report import advice
from rke2_acceptance.records.report.cards import Card, CardStatus, build_problem_cards
from rke2_acceptance.records.report.drill_advice import describe_leftover
from rke2_acceptance.records.report.health.cards import build_health_cards, has_health_cards
from rke2_acceptance.records.report.open_items import OpenItem
from rke2_acceptance.records.report.rolls import describe_roll
from rke2_acceptance.records.report.stored_repairs import withhold_outdated_repairs

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rke2_acceptance.records.applylog.record import GateRecord, LogLine
    from rke2_acceptance.records.applylog.state.log_state import LogState


@dataclass(frozen=True, slots=True)
class Standing:
    """Where the work on a cluster stands, according to its log.

    Attributes:
        statuses: The status of every gate.
        progress: The rows of the Definition of Done. They can all be met while something is open.
        open_items: Everything that is open, most urgent first. A gate that is only due is not.
        cards: The dated cards of the open items that have records.
        next_step: What to do next, or None if no command is due.
        label: The answer in a few words.
        is_complete: Whether nothing is open, and nothing remains to be done.
    """

    statuses: Sequence[GateStatus]
    progress: DoneProgress
    open_items: Sequence[OpenItem]
    cards: Sequence[Card]
    next_step: advice.Advice | None
    label: str
    is_complete: bool

    @property
    def leading_card(self) -> Card | None:
        """Return the card that says more than the label, if the most urgent problem has one."""
        if self.cards and (self.cards[0].is_urgent or not self.open_items[0].outranks_cards):
            return self.cards[0]
        return None

    @property
    def done_label(self) -> str:
        """Return the words that sum up the Definition of Done."""
        if not self.progress.complete:
            return f"NOT complete: {len(self.progress.unsatisfied)} open"
        return "complete" if self.is_complete else "see what is open above"

    def format_closing_line(self) -> str:
        """Return the last line of `status` and of a run, once no command is due."""
        if self.open_items:
            return f"still open: {self.name_open_items('{0.gate}')}; no other gate is due"
        return f"nothing remains: {self.label}" if self.is_complete else self.label

    def format_summary(self, *, is_brief: bool = False) -> str:
        """Return what is open, how many rows are met, and when all were first met."""
        parts = [
            self.name_open_items(),
            format_row_counts(self.progress, is_brief=is_brief),
        ]
        if first_met_at := self.progress.first_met_at:
            parts.append(f"first met on {first_met_at:%Y-%m-%d %H:%M}Z")
        return "; ".join(filter(None, parts))

    def name_open_items(self, record_format: str = "{0.gate} is {0.verdict}") -> str:
        """Return the names of the first open items, or an empty string if there are none."""
        names = dict.fromkeys(
            name
            for item in self.open_items
            for name in list(map(record_format.format, item.records)) or [item.name]
        )
        return format_first_names(list(names), 3) if names else ""


def compute_standing(log: LogState) -> Standing:
    """Return where the work on the log's cluster stands."""
    statuses = list_gate_statuses(log)
    progress = compute_done_progress(log)
    items = [
        OpenItem(str(proof), records=[proof.record]) for proof in progress.failing if proof.record
    ]
    for kind in ALL_RUN_KINDS:
        if kind.list_open_items:
            items += load_function(kind.list_open_items)(log)
    items += _list_unfinished_drills(log)
    items += _list_doubts_about_log(log)
    items.sort(key=lambda item: (not item.outranks_cards, not item.records))

    next_step = next((item.advice for item in items if item.advice), None)
    if next_step is None or advice.get_drill_advice(log):
        next_step = advice.get_advice(statuses, log)
    if log.current.unidentified_line and not advice.get_drill_advice(log):
        next_step = _advise_on_unidentified_cluster(next_step, log)
    if items:
        label, is_complete = items[0].text.removesuffix("."), False
    else:
        label, is_complete = _describe_progress(progress, log, is_due=next_step is not None)
    cards = _build_dated_cards(items, progress, statuses, log)
    return Standing(statuses, progress, items, cards, next_step, label, is_complete)


def _list_unfinished_drills(log: LogState) -> Iterator[OpenItem]:
    """Yield an item for each drill that has not ended, unless its undo is open."""
    reported_ids = {undo.gate.removesuffix(UNDO_SUFFIX) for undo in log.open_undos}
    if leftover := log.undo_tracker.leftover_locks:
        reported_ids.add(leftover.gate)
        text = f"{leftover.gate} was not finished: {describe_leftover(leftover)}."
        yield OpenItem(text, "drills are locked")
    if log.current.has_drill_guard:
        text = "A server has the guard of a restore drill that has not finished."
        yield OpenItem(text, "a restore drill has not finished")
    for gate in log.build_graph().gates:
        if (
            gate.drill
            and gate.id not in reported_ids
            and log.current.find_unfinished_attempt(gate.id)
            and log.rules.can_still_run(gate, has_workers=log.current.has_workers)
        ):
            text = f"The latest attempt at {gate.id} has not finished."
            yield OpenItem(text, f"{gate.id} has not finished")


def _list_doubts_about_log(log: LogState) -> Iterator[OpenItem]:
    """Yield an item for each reason why the log may not describe the cluster as it is now."""
    if line := log.current.wiped_line:
        text = (
            f"The cluster's data is gone: on {_format_time(line)} every server answered, "
            "and none had a CA."
        )
        yield OpenItem(text, "the cluster's data is gone", outranks_cards=True)
    elif line := log.current.unidentified_line:
        text = f"The run of {_format_time(line)} could not identify the cluster."
        yield OpenItem(text, "the cluster is unidentified")
    if difference := find_logged_difference(log.lines):
        yield OpenItem(f"{difference[0]}.", "someone else has the current log")


def _format_time(line: LogLine) -> str:
    """Format the time of a log line in UTC, to the minute."""
    return f"{parse_timestamp(line.at):%Y-%m-%d %H:%M}Z"


def _advise_on_unidentified_cluster(step: advice.Advice | None, log: LogState) -> advice.Advice:
    """Return the next step, which identifies the cluster again, with what has to come first."""
    if step is None:
        line = log.current.unidentified_line
        was_health = any(line and check.run == line.run for check in log.checks.values())
        marker = f"{log.build_graph().recheck_step.marker} and not drill"
        marker = "health" if was_health or not log.latest_records else marker
        step = advice.Advice(advice.make_command_formatter(log)("-m", marker))
    if log.current.wiped_line:
        first = (
            f"to get the data back, start nothing, and see `{COMMAND_NAME} restore before --help`; "
            "go on below only to build a new cluster"
        )
    else:
        first = (
            "make sure that the servers can be reached; until then, gates and drills are blocked"
        )
    return replace(step, preparation=[first, *step.preparation])


def _describe_progress(progress: DoneProgress, log: LogState, *, is_due: bool) -> tuple[str, bool]:
    """Return the label of a log in which nothing is open, and whether its work is complete."""
    if log.has_only_rolls:
        for _, roll in log.rolls.list_opened()[-1:]:
            return f"the {describe_roll(roll)}", roll.events[-1].type is EventType.COMPLETED
        return "no upgrade or maintenance has been opened, as far as this log knows", False
    if progress.complete:
        return "the Definition of Done is complete", True
    if is_due:
        remaining = (
            f"no STOP is open. {format_count(len(progress.unsatisfied), 'verdict')} still to come"
        )
        return (
            "the Definition of Done is no longer met" if progress.first_met_at else remaining,
            False,
        )
    open_ids = list(dict.fromkeys(proof.gate for proof in progress.unsatisfied))
    optional_ids = log.build_graph().optional_gate_ids
    if optional_ids and optional_ids.issuperset(open_ids):
        return "every gate of your runbook is done", True
    missing = f" without a PASS of {format_first_names(open_ids, 3)}" if open_ids else ""
    return f"nothing is due, but the Definition of Done stays unmet{missing}", False


def _build_dated_cards(
    items: Sequence[OpenItem], progress: DoneProgress, statuses: Sequence[GateStatus], log: LogState
) -> list[Card]:
    """Return the cards of the open items, each with the date of its result."""
    # The advice has the gates in order of urgency, and without the undos of running drills.
    gate_keys = {proof.key for proof in progress.failing}
    records = advice.list_open_problems(statuses, log)
    for item in items:
        if not item.cards:
            records += (record for record in item.records if record.key not in gate_keys)
    cards = build_failure_cards(records, log) + [card for item in items for card in item.cards]
    for card in cards:
        # The card of an undo states its own times.
        has_times = card.status is CardStatus.FROZEN or card.status.is_about_undo
        for record in () if has_times else card.records[:1]:
            card.rows = {"as of": [_format_record_date(record, log)]} | card.rows
    return withhold_outdated_repairs(cards, lambda current: build_failure_cards(current, log))


def build_failure_cards(records: Sequence[GateRecord], log: LogState) -> list[Card]:
    """Return the cards of gates and undos, with those of health checks in order of urgency."""
    gate_records = [record for record in records if not has_health_cards(record)]
    cards = build_problem_cards(gate_records, log, warnings_from=records)
    cards += [
        card for card in build_health_cards(records, log) if card.status is not CardStatus.WARN
    ]
    return sorted(cards, key=lambda card: card.status in {CardStatus.UNKNOWN, CardStatus.BLOCKED})


def _format_record_date(record: GateRecord, log: LogState) -> str:
    """Return when a result was recorded, and whether etcd has been restored since."""
    restores = [
        line.seq for line in (log.current.restore_line, log.current.manual_restore_line) if line
    ]
    restored = max(restores, default=0) > (record.seq or 0)
    return f"{record.started:%Y-%m-%d %H:%M}Z{', before the restore' if restored else ''}"


def format_row_counts(progress: DoneProgress, *, is_brief: bool = False) -> str:
    """Return the progress of the Definition of Done, such as `12 of 16 rows met`.

    Rows that no gate can meet on this cluster are not among the 16. They are named after it, as
    in `not counted: 1 explicit gap`, unless the text is to be brief.
    """
    states = Counter(item.state for item in progress.items)
    uncounted = (CriterionState.GAP, CriterionState.DOCUMENTED, CriterionState.LEFT_OUT)
    possible = sum(item.state not in uncounted for item in progress.items)
    summary = f"{states[CriterionState.MET]} of {possible} rows met"
    if deferred := states[CriterionState.DEFERRED]:
        summary += f", {deferred} deferred"
    others = [f"{states[state]} {state}" for state in uncounted if states[state]]
    if others and not is_brief:
        summary += f"; not counted: {', '.join(others)}"
    return summary
