"""What a run, or the whole log, comes to: its cards, or in one sentence that it is green."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance import gates
from rke2_acceptance.applylog.counting.done import State
from rke2_acceptance.applylog.counting.standing import standings
from rke2_acceptance.applylog.visible import one_line
from rke2_acceptance.gates.done import Kind
from rke2_acceptance.inventory.health.catalog import CHECKS
from rke2_acceptance.inventory.text import several, times
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.report import advice
from rke2_acceptance.report.cards import RED, Card, advice_rows, cards, named
from rke2_acceptance.report.findings import listed
from rke2_acceptance.report.freshness import describe_date, split_checks
from rke2_acceptance.report.health.cards import has_cards, make_cards

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from rke2_acceptance.applylog.counting.done import Done
    from rke2_acceptance.applylog.counting.log import Log
    from rke2_acceptance.applylog.counting.standing import Standing
    from rke2_acceptance.applylog.record import GateRecord

ORDER: Final = tuple(
    map(Verdict, ("FAIL", "UNKNOWN", "BLOCKED", "UNAUTHORIZED", "PASS", "ATTESTED", "DEFERRED"))
)
HEALTH_CHECKS: Final = len(CHECKS)
"""With fewer than all of them, health is not called green."""


def counts(verdicts: Iterable[Verdict]) -> str:
    """`1 FAIL, 7 PASS`."""
    found = Counter(verdicts)
    return ", ".join(f"{found[each]} {each}" for each in ORDER if found[each])


def subject(ids: Iterable[str]) -> tuple[str, str]:
    """What these are together, and each: `phase C`, `gate`."""
    found = {each: gates.find(each.partition("[")[0]) for each in ids}
    phases = [
        each.value for each in gates.Phase if any(e and e.phase is each for e in found.values())
    ]
    if not phases:
        return "your checks" if any("::" in each for each in found) else "health", "check"
    noun = (
        "gate"
        if any(e and (e.authorized or e.creates) for e in found.values())
        else "read-only gate"
    )
    return f"phase{'s' if phases[1:] else ''} {', '.join(phases)}", noun


def of_run(
    records: Sequence[GateRecord], log: Log, *, selected: int, ended: str = ""
) -> list[Card]:
    """At least one card; `ended` is what ended the run early, if anything did."""
    found = _make_red_cards(records, log)
    missed = max(0, selected - len({each.key for each in records}))
    if ended or missed or not records:
        said = [ended, missed and f"{several(missed, 'gate')} not reached"]
        found.append(
            Card(
                "INCOMPLETE", "", "; ".join(each for each in said if each) or "no gate was decided"
            )
        )
    return found or [_green(records, log)]


def _make_red_cards(records: Sequence[GateRecord], log: Log) -> list[Card]:
    """Return the cards of gates and undos, with those of health checks in order of urgency."""
    found = cards([record for record in records if not has_cards(record)], log)
    found += [card for card in make_cards(records, log) if card.word != "WARN"]
    return sorted(found, key=lambda card: card.word in {"UNKNOWN", "BLOCKED"})


def _green(records: Sequence[GateRecord], log: Log) -> Card:
    due = {each.gate: each for each in records if each.verdict is Verdict.UNAUTHORIZED}
    held = {each.key: each.verdict for each in records if each.gate not in due}
    (what, noun), found = subject(gates.without_repeats(held) or due), standings(log)
    passed = sum(each is Verdict.PASS for each in held.values())
    others = counts(each for each in held.values() if each is not Verdict.PASS)
    seconds = max(1, round(sum(each.seconds for each in records)))
    said = f"{passed} of {several(len(held), noun)} PASS in {seconds} s"
    adopted = any(each.adopted for each in records) and what.startswith("phases")
    card = Card(
        "ADOPTED:" if adopted else f"{what.upper()}:",
        "",
        f"{said}, {others}." if others else f"{said}.",
    )
    whole = _whole({each.key for each in records}, found)
    if held and not adopted and not (len(held) >= HEALTH_CHECKS if what == "health" else whole):
        card.word, card.about = "GREEN", named(each for each in records if each.key in held)
    if remarks := sum(len(listed(each.facts.get("remarks"))) for each in records):
        card.headline += f" {several(remarks, 'warning' if what == 'health' else 'remark')}."
    step = advice.advise(found, log) if noun != "check" else None
    if due:
        shown = {each.gate.id for each in found if each.shown or each.caveat}
        drills = [
            e
            for e in map(gates.find, due)
            if e and e.id not in shown and advice.possible(e, running=log.now.running)
        ]
        card.headline += f" {_due(drills) if drills else several(len(due), 'drill') + ' not run.'}"
        if drills and not (advice.worst(found, log) or advice.after_drills(log)):
            step = advice.Advice(advice.typing_for(log)(*advice.options(drills)))
        why = [one_line(each.summary) for each in due.values()]
        if not held:
            card = Card("UNAUTHORIZED", ", ".join(due), why[0])
        elif "--authorize=NAME" not in why[0]:
            card.rows["why"] = why[:1]
    card.rows |= advice_rows(step)
    return card


def _whole(keys: set[str], found: Sequence[Standing]) -> bool:
    """Whether all of their phases was asked, drills apart: else no phase is called green."""
    own = gates.without_repeats(keys)
    phases = {each.gate.phase for each in found if each.key in own}
    return all(e.key in keys for e in found if e.gate.phase in phases and not e.gate.drill)


def _due(drills: Sequence[gates.Gate]) -> str:
    before = [f" before {e.value}" for e in gates.Phase if drills[0] in gates.barrier(e)]
    are = "are" if drills[1:] else "is"
    return f"{several(len(drills), 'drill')} {are} still due{''.join(before[:1])}."


def of_log(log: Log, found: Sequence[Standing]) -> list[Card]:
    """Return a dated card for everything that is open on the cluster that runs now."""
    checks, _ = split_checks(log)
    red = [*advice.worst(found, log), *(check for check in checks if check.verdict in RED)]
    open_cards = _make_red_cards(red, log)
    for card in open_cards:
        # The card of an undo states its own times.
        for record in card.records[:1] if card.word not in {"FROZEN", "NOT UNDONE"} else ():
            card.rows = {"as of": [describe_date(record, log)]} | card.rows
    return open_cards


def rows_met(found: Done) -> str:
    """`12 of 16 rows met, 1 explicit gap`; rows that no gate can meet are not among the 16."""
    states = Counter(item.state for item in found.items)
    possible = sum(item.row.kind is Kind.GATES for item in found.items)
    others = (
        f"{states[e]} {e}" for e in (State.DEFERRED, State.GAP, State.DOCUMENTED) if states[e]
    )
    return ", ".join([f"{states[State.MET]} of {possible} rows met", *others])


def part(value: object, *path: str) -> Any:
    """What a log has at that path of a fact; None if it has nothing there."""
    for key in path:
        value = value.get(key) if isinstance(value, dict) else None
    return value


def number(value: object, *path: str) -> float:
    """The seconds at that path; 0 for what is none."""
    found = part(value, *path)
    return float(found) if isinstance(found, int | float) and 0 <= found < 1e9 else 0.0


def outage(facts: Mapping[str, Any]) -> str:
    """`API away 0.4 s twice, allowed 10 s`; empty if the API was not sampled."""
    lane = part(facts.get("availability"), "combined")
    if lane is None:
        return ""
    if not (gaps := listed(part(lane, "gaps"))):
        return "no outage of the API seen"
    often = f" {times(len(gaps))}" if gaps[1:] else ""
    alike = len({f"{max(0.1, number(each, 'seconds')):.1f}" for each in gaps}) == 1
    allowed = max((number(each, "longest") for each in listed(facts.get("allowed"))), default=0)
    longest = f"{max(0.1, number(lane, 'longest')):.1f} s"
    said = f"API away {longest}{often}" if alike else f"API away{often}, at most {longest}"
    return f"{said}, allowed {allowed:g} s" if allowed else said


def holders(record: GateRecord) -> list[str]:
    """The nodes on which it saw the VIP."""
    places = (str(each).partition(": ") for each in listed(record.facts.get("vip")))
    return list(dict.fromkeys(one_line(node) for node, _, where in places if where != "unknown"))
