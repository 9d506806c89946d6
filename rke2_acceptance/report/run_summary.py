"""What a run, or the whole log, comes to: its cards, or in one sentence that it is green."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance import gates
from rke2_acceptance.applylog.escaping import to_single_line
from rke2_acceptance.applylog.state.done_progress import CriterionState
from rke2_acceptance.applylog.state.gate_status import list_gate_statuses
from rke2_acceptance.gates.done_criteria import CriterionKind
from rke2_acceptance.inventory.health.catalog import CHECKS
from rke2_acceptance.inventory.text import format_count, format_times
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.report import advice
from rke2_acceptance.report.cards import (
    FAILING_VERDICTS,
    Card,
    build_advice_rows,
    build_problem_cards,
    format_gate_names,
)
from rke2_acceptance.report.findings import as_list
from rke2_acceptance.report.freshness import format_record_date, split_checks_by_cluster
from rke2_acceptance.report.health.cards import build_health_cards, has_health_cards

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.applylog.state.done_progress import DoneProgress
    from rke2_acceptance.applylog.state.gate_status import GateStatus
    from rke2_acceptance.applylog.state.log_state import LogState

VERDICT_ORDER: Final = tuple(
    map(Verdict, ("FAIL", "UNKNOWN", "BLOCKED", "UNAUTHORIZED", "PASS", "ATTESTED", "DEFERRED"))
)
HEALTH_CHECK_COUNT: Final = len(CHECKS)
"""With fewer than all of them, health is not called green."""


def format_verdict_counts(verdicts: Iterable[Verdict]) -> str:
    """`1 FAIL, 7 PASS`."""
    found = Counter(verdicts)
    return ", ".join(f"{found[each]} {each}" for each in VERDICT_ORDER if found[each])


def describe_selection(ids: Iterable[str]) -> tuple[str, str]:
    """What these are together, and each: `phase C`, `gate`."""
    found = {each: gates.find_gate(each.partition("[")[0]) for each in ids}
    phases = [
        each.value for each in gates.Phase if any(e and e.phase is each for e in found.values())
    ]
    if not phases:
        return "your checks" if any("::" in each for each in found) else "health", "check"
    noun = (
        "gate"
        if any(e and (e.needs_authorization or e.creates) for e in found.values())
        else "read-only gate"
    )
    return f"phase{'s' if phases[1:] else ''} {', '.join(phases)}", noun


def build_run_cards(
    records: Sequence[GateRecord], log: LogState, *, selected_count: int, abort_reason: str = ""
) -> list[Card]:
    """At least one card; `abort_reason` is what ended the run early, if anything did."""
    found = _build_failure_cards(records, log)
    missed = max(0, selected_count - len({each.key for each in records}))
    if abort_reason or missed or not records:
        said = [abort_reason, missed and f"{format_count(missed, 'gate')} not reached"]
        found.append(
            Card(
                "INCOMPLETE", "", "; ".join(each for each in said if each) or "no gate was decided"
            )
        )
    return found or [_build_success_card(records, log)]


def _build_failure_cards(records: Sequence[GateRecord], log: LogState) -> list[Card]:
    """Return the cards of gates and undos, with those of health checks in order of urgency."""
    found = build_problem_cards([record for record in records if not has_health_cards(record)], log)
    found += [card for card in build_health_cards(records, log) if card.status != "WARN"]
    return sorted(found, key=lambda card: card.status in {"UNKNOWN", "BLOCKED"})


def _build_success_card(records: Sequence[GateRecord], log: LogState) -> Card:
    due = {each.gate: each for each in records if each.verdict is Verdict.UNAUTHORIZED}
    held = {each.key: each.verdict for each in records if each.gate not in due}
    (what, noun), found = (
        describe_selection(gates.exclude_repeated_gates(held) or due),
        list_gate_statuses(log),
    )
    passed = sum(each is Verdict.PASS for each in held.values())
    others = format_verdict_counts(each for each in held.values() if each is not Verdict.PASS)
    seconds = max(1, round(sum(each.seconds for each in records)))
    said = f"{passed} of {format_count(len(held), noun)} PASS in {seconds} s"
    adopted = any(each.adopted for each in records) and what.startswith("phases")
    card = Card(
        "ADOPTED:" if adopted else f"{what.upper()}:",
        "",
        f"{said}, {others}." if others else f"{said}.",
    )
    whole = _covers_entire_phases({each.key for each in records}, found)
    if (
        held
        and not adopted
        and not (len(held) >= HEALTH_CHECK_COUNT if what == "health" else whole)
    ):
        card.status, card.gate_names = (
            "GREEN",
            format_gate_names(each for each in records if each.key in held),
        )
    if remarks := sum(len(as_list(each.facts.get("remarks"))) for each in records):
        card.headline += f" {format_count(remarks, 'warning' if what == 'health' else 'remark')}."
    step = advice.get_advice(found, log) if noun != "check" else None
    if due:
        shown = {each.gate.id for each in found if each.counts_as_done or each.caveat}
        drills = [
            e
            for e in map(gates.find_gate, due)
            if e
            and e.id not in shown
            and advice.can_still_run(e, has_workers=log.current.has_workers)
        ]
        card.headline += f" {_format_due_drills(drills) if drills else format_count(len(due), 'drill') + ' not run.'}"
        if drills and not (advice.list_open_problems(found, log) or advice.get_drill_advice(log)):
            step = advice.Advice(
                advice.make_command_formatter(log)(*advice.build_selection_options(drills))
            )
        why = [to_single_line(each.summary) for each in due.values()]
        if not held:
            card = Card("UNAUTHORIZED", ", ".join(due), why[0])
        elif "--authorize=NAME" not in why[0]:
            card.rows["why"] = why[:1]
    card.rows |= build_advice_rows(step)
    return card


def _covers_entire_phases(keys: set[str], statuses: Sequence[GateStatus]) -> bool:
    """Whether all of their phases was asked, drills apart: else no phase is called green."""
    own = gates.exclude_repeated_gates(keys)
    phases = {each.gate.phase for each in statuses if each.key in own}
    return all(e.key in keys for e in statuses if e.gate.phase in phases and not e.gate.drill)


def _format_due_drills(drills: Sequence[gates.Gate]) -> str:
    before = [
        f" before {e.value}" for e in gates.Phase if drills[0] in gates.list_phase_prerequisites(e)
    ]
    are = "are" if drills[1:] else "is"
    return f"{format_count(len(drills), 'drill')} {are} still due{''.join(before[:1])}."


def build_status_cards(log: LogState, statuses: Sequence[GateStatus]) -> list[Card]:
    """Return a dated card for everything that is open on the cluster that runs now."""
    checks, _ = split_checks_by_cluster(log)
    red = [
        *advice.list_open_problems(statuses, log),
        *(check for check in checks if check.verdict in FAILING_VERDICTS),
    ]
    open_cards = _build_failure_cards(red, log)
    for card in open_cards:
        # The card of an undo states its own times.
        for record in card.records[:1] if card.status not in {"FROZEN", "NOT UNDONE"} else ():
            card.rows = {"as of": [format_record_date(record, log)]} | card.rows
    return open_cards


def format_done_summary(progress: DoneProgress) -> str:
    """`12 of 16 rows met, 1 explicit gap`; rows that no gate can meet are not among the 16."""
    states = Counter(item.state for item in progress.items)
    possible = sum(item.criterion.kind is CriterionKind.GATES for item in progress.items)
    others = (
        f"{states[e]} {e}"
        for e in (CriterionState.DEFERRED, CriterionState.GAP, CriterionState.DOCUMENTED)
        if states[e]
    )
    return ", ".join([f"{states[CriterionState.MET]} of {possible} rows met", *others])


def get_nested(value: object, *path: str) -> Any:
    """What a log has at that path of a fact; None if it has nothing there."""
    for key in path:
        value = value.get(key) if isinstance(value, dict) else None
    return value


def get_nested_number(value: object, *path: str) -> float:
    """The seconds at that path; 0 for what is none."""
    found = get_nested(value, *path)
    return float(found) if isinstance(found, int | float) and 0 <= found < 1e9 else 0.0


def format_api_outage(facts: Mapping[str, Any]) -> str:
    """`API away 0.4 s twice, allowed 10 s`; empty if the API was not sampled."""
    lane = get_nested(facts.get("availability"), "combined")
    if lane is None:
        return ""
    if not (gaps := as_list(get_nested(lane, "gaps"))):
        return "no outage of the API seen"
    often = f" {format_times(len(gaps))}" if gaps[1:] else ""
    alike = len({f"{max(0.1, get_nested_number(each, 'seconds')):.1f}" for each in gaps}) == 1
    allowed = max(
        (get_nested_number(each, "longest") for each in as_list(facts.get("allowed"))), default=0
    )
    longest = f"{max(0.1, get_nested_number(lane, 'longest')):.1f} s"
    said = f"API away {longest}{often}" if alike else f"API away{often}, at most {longest}"
    return f"{said}, allowed {allowed:g} s" if allowed else said


def list_vip_holders(record: GateRecord) -> list[str]:
    """The nodes on which it saw the VIP."""
    places = (str(each).partition(": ") for each in as_list(record.facts.get("vip")))
    return list(
        dict.fromkeys(to_single_line(node) for node, _, where in places if where != "unknown")
    )
