"""Hides the stored steps that were safe only when they were measured.

`status` and the log's page contact no host, so they cannot know what has failed since. They print
the command that measures again instead, whose card has the steps that are safe then.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from rke2_acceptance.cluster.queries.context import WARNINGS
from rke2_acceptance.cluster.queries.finding_catalog import list_shown_repair_steps
from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.procedures import gates
from rke2_acceptance.procedures.model.run_kinds import find_run_kind
from rke2_acceptance.records.applylog.explanations import CAUSES, EXPLANATIONS
from rke2_acceptance.records.applylog.health.results import RESULTS
from rke2_acceptance.records.applylog.legacy_text import (
    get_finding_codes,
    has_step_in_stop_clause,
    list_finding_entries,
    shows_split_etcd,
)
from rke2_acceptance.records.applylog.record import GateRecord, dict_or_empty, list_or_empty
from rke2_acceptance.records.applylog.state.drills import UNDO_SUFFIX
from rke2_acceptance.records.applylog.step_effects import (
    AWAITS,
    EFFECTS,
    WARNING_EFFECTS,
    serialize_effects,
)
from rke2_acceptance.records.report.cards import FAILING_VERDICTS, Card
from rke2_acceptance.records.report.findings import HINT_LABELS
from rke2_acceptance.records.standing.commands import is_suite_command

# Any other effect hides its step, also one that only a later release knows.
_SHOWN_EFFECTS: Final = (Effect.HARMLESS, Effect.STOPS, Effect.CHANGES_ETCD)
_HIDDEN: Final = "Steps that may no longer be safe are hidden."
_CHANGE_NOTHING: Final = "Change nothing until you have chosen the etcd cluster to keep."


def hide_stored_steps(record: GateRecord) -> GateRecord:
    """Return a copy for display, in which a notice stands for each step that may be outdated."""
    if _decides_own_steps(record):
        return record
    facts = dict(record.facts)
    found = dict(record.found)
    for fields, key, hide in (
        (facts, RESULTS, _hide_in_repair),
        (facts, EXPLANATIONS, _hide_in_repair),
        (facts, CAUSES, _hide_in_hint),
        (found, "refusals", _hide_in_hint),
    ):
        if key in fields:
            fields[key] = [hide(dict_or_empty(row)) for row in list_or_empty(fields[key])]
    # The messages of a check repeat its results.
    if RESULTS not in facts or facts[RESULTS] != record.facts[RESULTS]:
        for key in facts.keys() & {"findings", WARNINGS}:
            effects = facts.get(WARNING_EFFECTS) if key == WARNINGS else None
            facts[key] = _omit_risky_hints(list_or_empty(facts[key]), list_or_empty(effects))
    summary = record.summary
    # The summary of a pass repeats its warnings.
    if record.measured_verdict in FAILING_VERDICTS or facts != record.facts:
        summary = _omit_hint(summary)
    if record.measured_verdict in FAILING_VERDICTS:
        # The code of an old finding may follow from its hint.
        entries = zip(list_finding_entries(record), get_finding_codes(record), strict=True)
        found["findings"] = [
            _hide_in_hint({**entry, "code": code} if code else entry) for entry, code in entries
        ]
        if has_step_in_stop_clause(record):
            record = replace(record, stop=None)
    return replace(record, summary=summary, facts=facts, found=found)


def list_stored_steps(finding: Finding) -> Sequence[str]:
    """Return the repair of a finding from `hide_stored_steps`, which may be the catalogue's."""
    steps = list_shown_repair_steps(finding)
    return steps if finding.fix else _hide(steps, serialize_effects(steps))


def finish_stored_cards(cards: Sequence[Card]) -> list[Card]:
    """Give each card with hidden steps one notice with its command, and put a split etcd first."""
    for card in cards:
        _merge_notices(card)
    if not any(map(_is_about_split, cards)):
        return list(cards)
    return sorted(cards, key=lambda card: (not card.is_urgent, not _is_about_split(card)))


def _is_about_split(card: Card) -> bool:
    """Return whether one of the card's records has found several etcd clusters."""
    return any(map(shows_split_etcd, card.records))


def _decides_own_steps(record: GateRecord) -> bool:
    """Return whether it is of an undo, a drill, the restore or the cleanup STOP."""
    gate = gates.find_gate(record.gate)
    kind = find_run_kind([record.gate])
    return (
        record.gate.endswith(UNDO_SUFFIX)
        or bool(gate and (gate.drill or gate.has_cleanup_stop))
        or bool(kind and kind.name == "restore")
    )


def _omit_hint(message: str) -> str:
    """Return the message of a finding without the steps at its end."""
    return message.partition("; next: ")[0]


def _omit_risky_hints(messages: Sequence[Any], effects: Sequence[Any]) -> list[str]:
    """Return the messages, each without its steps if their effects are risky or were not logged."""
    if len(effects) != len(messages):
        effects = [None] * len(messages)
    return [
        message if isinstance(names, list) and not _is_risky(names) else _omit_hint(message)
        for message, names in zip(map(str, messages), effects, strict=True)
    ]


def _is_risky(effects: Any) -> bool:
    """Return whether a step with these logged effects may have become unsafe."""
    names = (name for name in list_or_empty(effects) if not str(name).startswith(AWAITS))
    return any(name not in _SHOWN_EFFECTS for name in names)


def _hide_in_repair(row: Mapping[str, Any]) -> dict[str, Any]:
    """Return a health finding or an explanation with the steps of `fix` that may be shown."""
    steps = list_or_empty(row.get("steps") or row.get("fix"))
    shown = _hide(map(str, steps), row.get(EFFECTS))
    return {**row, "fix": shown} if _HIDDEN in shown else dict(row)


def _hide_in_hint(entry: Mapping[str, Any]) -> dict[str, Any]:
    """Return a gate's finding with the lines of its hint that may be shown."""
    if not entry.get("look") or entry.get("hint_label") == "diagnose":
        return dict(entry)
    lines = str(entry["look"]).split("\n")
    count = entry.get("diagnose_lines")
    count = count if isinstance(count, int) else 0
    shown = _hide(lines[count:], list_or_empty(entry.get(EFFECTS))[count:])
    return {**entry, "look": "\n".join([*lines[:count], *shown])}


def _hide(steps: Iterable[str], effects: object) -> list[str]:
    """Replace the steps with a risky effect, or all of them if their effects were not logged."""
    steps = list(steps)
    if not isinstance(effects, list) or len(effects) != len(steps):
        return [_HIDDEN] if steps else []
    risks = list(map(_is_risky, effects))
    # A step that declares nothing may be a part of the same procedure as a risky one.
    has_risk = any(risks)
    return [
        _HIDDEN if is_risky or (has_risk and row == []) else step
        for step, row, is_risky in zip(steps, effects, risks, strict=True)
    ]


def _merge_notices(card: Card) -> None:
    """Keep only the card's first notice, and add the command that measures again."""
    reruns = card.rows.get("re-run") or card.follow_up.get("re-run", [])
    command = next((f"`{line}`" for line in reruns if is_suite_command(line)), "this check")
    warning = f"{_CHANGE_NOTHING} " if _is_about_split(card) else ""
    notices = [f"{warning}{_HIDDEN} To measure again and see them, run {command}."]
    for label in [label for label in card.rows if label in HINT_LABELS]:
        lines = []
        for line in card.rows[label]:
            # The steps of an explanation begin with the names of its nodes.
            if not line.endswith(_HIDDEN):
                lines.append(line)
            elif notices:
                lines.append(notices.pop())
        card.rows[label] = lines
        if not lines:
            del card.rows[label]
