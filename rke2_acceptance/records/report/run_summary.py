"""Summarizes a run: a card for each problem, or one that says it passed."""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import datetime
from typing import Any, Final

from rke2_acceptance.cluster.inventory.access import API_ONLY, Access
from rke2_acceptance.cluster.inventory.health_checks import CHECKS, find_check
from rke2_acceptance.cluster.queries.context import WARNINGS
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.messages.text import (
    format_count,
    format_duration,
    format_times,
)
from rke2_acceptance.procedures import gates
from rke2_acceptance.procedures.model.run_kinds import find_run_kind, load_function
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.health.results import is_left_out
from rke2_acceptance.records.applylog.legacy_text import get_finding_codes
from rke2_acceptance.records.applylog.state.history import LoggedRun
from rke2_acceptance.records.report import rolls as roll_cards
from rke2_acceptance.records.report.cards import (
    Card,
    CardStatus,
    build_advice_rows,
    format_gate_names,
)
from rke2_acceptance.records.report.findings import as_list
from rke2_acceptance.records.report.health.values import get_status
from rke2_acceptance.records.report.left_out import format_unchecked
from rke2_acceptance.records.report.open_cards import build_failure_cards
from rke2_acceptance.records.standing import advice
from rke2_acceptance.records.standing.commands import (
    make_command_formatter,
)
from rke2_acceptance.records.standing.decision import compute_standing
from rke2_acceptance.records.standing.remaining import find_waiting_phase
lazy from rke2_acceptance.procedures.model.gate import Step
lazy from rke2_acceptance.procedures.model.procedure import TaskGraph
lazy from rke2_acceptance.records.applylog.record import GateRecord
lazy from rke2_acceptance.records.applylog.state.gate_status import GateStatus
lazy from rke2_acceptance.records.applylog.state.log_state import LogState

VERDICT_ORDER: Final = tuple(
    map(
        Verdict,
        ("FAIL", "UNKNOWN", "BLOCKED", "UNAUTHORIZED", "ACCEPTED", "PASS", "ATTESTED", "DEFERRED"),
    )
)
NOT_DUE: Final = "NOT DUE"
"""Shown in place of a verdict for a drill that is already done."""
_HEALTH_SELECTION: Final = "health"
_STATUSES_TO_GO_ON: Final = frozenset(
    {CardStatus.ACCEPTED, CardStatus.GREEN, CardStatus.ALL_PASSED, CardStatus.ADOPTED}
)


def format_verdict_counts(verdicts: Iterable[str]) -> str:
    """Return how often each verdict occurs, worst first, such as `1 FAIL, 7 PASS, 2 NOT DUE`."""
    counts = Counter(verdicts)
    order = (*VERDICT_ORDER, CardStatus.WARN, NOT_DUE)
    return ", ".join(f"{counts[verdict]} {verdict}" for verdict in order if counts[verdict])


def get_counted_result(record: GateRecord) -> str:
    """Return the record's verdict, or WARN for a health check that passed with a warning."""
    has_warning = find_check(record.gate) and get_status(record) == CardStatus.WARN
    return CardStatus.WARN.value if has_warning else record.verdict


def _list_results(records: Sequence[GateRecord], run: LoggedRun) -> tuple[list[str], list[str]]:
    """Return one result for each selected gate, and the ids of the gates that the run has added."""
    selected = _list_gate_ids(map(str, as_list(run.start and run.start.fields.get("gates"))))
    results: list[str] = []
    added_ids = []
    for record in list_worst_records(records):
        if selected and record.gate not in selected and gates.is_built_in(record.gate):
            added_ids.append(record.gate)
        else:
            results.append(get_counted_result(record))
    return [*results, *(NOT_DUE for _ in _list_gate_ids(run.not_due))], added_ids


def format_result_counts(records: Sequence[GateRecord], run: LoggedRun) -> str:
    """Count the results of the selected gates as the console does, and name the other gates."""
    results, added_ids = _list_results(records, run)
    counts = format_verdict_counts(results)
    return f"{counts}; checked again: {', '.join(added_ids)}" if added_ids else counts


def describe_selection(ids: Iterable[str]) -> tuple[str, str]:
    """Return a name for the selected gates and a noun for one of them: `phase C` and `gate`."""
    selected = {key: gates.find_gate(key.partition("[")[0]) for key in ids}
    phases = [phase.value for phase in _list_phases(selected)]
    if kind := find_run_kind(selected):
        return kind.name, "check"
    if not phases:
        return "custom checks" if are_custom_checks(selected) else _HEALTH_SELECTION, "check"
    # A user's gate can send any command, even if it is not marked as a drill.
    may_make_changes = any(
        gate and (gate.needs_authorization or gate.creates or gate.is_declared)
        for gate in selected.values()
    )
    noun = "gate" if may_make_changes else "read-only gate"
    return f"phase{'s' if phases[1:] else ''} {', '.join(phases)}", noun


def are_custom_checks(keys: Collection[str]) -> bool:
    """Return whether the keys include a custom check's node id, and no gate or health check."""
    has_others = any(gates.find_gate(key) or find_check(key) for key in _list_gate_ids(keys))
    return not has_others and any("::" in key for key in keys)


def count_warnings(records: Iterable[GateRecord]) -> int:
    """Return the number of warnings. One that a gate repeats on several nodes counts once."""
    return len(
        {
            (record.gate, str(warning))
            for record in records
            for warning in as_list(record.facts.get(WARNINGS))
        }
    )


def _list_gate_ids(keys: Iterable[str]) -> list[str]:
    """Return the IDs in these keys, with that of a per-node gate only once."""
    return list(dict.fromkeys(key.partition("[")[0] for key in keys))


def _list_phases(keys: Iterable[str]) -> list[Step]:
    """Return the phases that the gates with these keys belong to, in the runbook's order."""
    selected = (gates.find_gate(key.partition("[")[0]) for key in keys)
    phases = {gate.phase for gate in selected if gate}
    return [phase for phase in gates.list_steps() if phase in phases]


def build_run_cards(
    records: Sequence[GateRecord],
    log: LogState,
    *,
    selected_count: int,
    abort_reason: str = "",
    run_id: str = "",
) -> list[Card]:
    """Return the cards that summarize a run; there is always at least one.

    `abort_reason` says what ended the run early, if anything did.
    """
    run = LoggedRun(run_id, [line for line in log.lines if line.run == run_id])
    cards = _build_cards_from_verdicts(records, log, run, selected_count, abort_reason)
    if _has_failure_status(run) and cards[0].status in _STATUSES_TO_GO_ON:
        # The cause is `--fail-on=warning` or an error that only pytest reports.
        has_warnings = any(record.facts.get("remarks") for record in records)
        cards[0].status = CardStatus.WARN if has_warnings else CardStatus.INCOMPLETE
    return cards


def _build_cards_from_verdicts(
    records: Sequence[GateRecord],
    log: LogState,
    run: LoggedRun,
    selected_count: int,
    abort_reason: str,
) -> list[Card]:
    """Return a card for each of the run's problems, or else one that says what has passed."""
    roll_run = log.rolls.runs.get(run.id)
    kind = find_run_kind(record.key for record in records)
    if kind and kind.build_cards and not abort_reason and len(records) >= selected_count:
        return list(load_function(kind.build_cards)(records, log))
    cards = (
        roll_cards.build_roll_problem_cards(roll_run, records, log)
        if roll_run
        else build_failure_cards(records, log)
    )
    missed = max(0, selected_count - len(run.not_due) - len({record.key for record in records}))
    if run.not_due and not (records or abort_reason or missed):
        cards.append(_build_nothing_measured_card(_list_gate_ids(run.not_due), log))
    elif abort_reason or missed or not (records or roll_run):
        has_gates = roll_run or not records or _list_phases(record.key for record in records)
        noun = "gate" if has_gates else "check"
        missed -= _count_further_missed_nodes(run, records) if missed else 0
        reasons = [abort_reason, missed and f"{format_count(missed, noun)} not reached"]
        cards.append(
            Card(
                CardStatus.INCOMPLETE,
                "",
                "; ".join(reason for reason in reasons if reason) or "no gate was run",
            )
        )
    if roll_run and not cards:
        verdicts = list({record.key: record.verdict for record in records}.values())
        summary = (
            _format_pass_summary(records, verdicts, "gate", roll_run.started) if records else ""
        )
        is_complete = not (format_unchecked(records) or _has_failure_status(run))
        return [roll_cards.build_roll_success_card(roll_run, log, summary, is_complete=is_complete)]
    return cards or [_build_success_card(records, log, run)]


def _has_failure_status(run: LoggedRun) -> bool:
    """Return whether the run has ended with an exit status other than 0."""
    return bool(run.end and run.end.fields.get("status"))


def _count_further_missed_nodes(run: LoggedRun, records: Sequence[GateRecord]) -> int:
    """Return how many of the tests without a verdict only repeat a gate for another node."""
    selected = as_list(run.start and run.start.fields.get("gates"))
    missed = set(map(str, selected)) - {record.key for record in records} - run.not_due.keys()
    gate_ids = [key.partition("[")[0] for key in missed if "::" not in key]
    return len(gate_ids) - len(set(gate_ids))


def _build_nothing_measured_card(drill_ids: Sequence[str], log: LogState) -> Card:
    """Return the card of a run that selected only drills, none of which was due."""
    command = make_command_formatter(log)(f"--gate={','.join(drill_ids)}", "--authorize=NAME")
    step = advice.Advice(command, ["only if you want to repeat these drills:"])
    headline = "nothing was measured, because none of the selected drills is due"
    return Card(CardStatus.INCOMPLETE, "", headline, build_advice_rows(step))


def _build_success_card(records: Sequence[GateRecord], log: LogState, run: LoggedRun) -> Card:
    """Return the card of a run in which nothing failed, although drills may be unauthorized."""
    skipped = {record.gate: record for record in records if record.verdict is Verdict.UNAUTHORIZED}
    verdicts = {record.key: record.verdict for record in records if record.gate not in skipped}
    graph = log.build_graph()
    selection, noun = describe_selection(graph.exclude_repeated_gates(verdicts) or skipped)
    gate_verdicts, added_ids = _list_results(records, run)
    noun = "gate" if run.not_due or (skipped and noun != "check") else noun
    card = Card(
        CardStatus.ALL_PASSED,
        "",
        _format_pass_summary(records, gate_verdicts, noun, records[0].started),
        selection=selection,
    )
    covered = set(verdicts)
    if any(record.is_api_only for record in records):
        card.headline = f"{API_ONLY}. {card.headline}"
        covered |= {check.id for check in CHECKS if check.access > Access.OBJECTS}
    is_complete = (
        _covers_all_checks(covered, graph)
        if selection == _HEALTH_SELECTION
        else _covers_entire_phases({record.key for record in records}.union(run.not_due), graph)
    )
    phases = _list_phases(graph.exclude_repeated_gates(verdicts) or skipped)
    if (kind := find_run_kind(verdicts)) and kind.summarize:
        card.headline, card.rows = load_function(kind.summarize)(list(records))
    earlier = (log.current.records[key] for key in run.not_due if key in log.current.records)
    if accepted := [record for record in (*records, *earlier) if record.acceptance]:
        card.status = CardStatus.ACCEPTED
        card.gate_names = format_gate_names(accepted)
    elif len(phases) > 1 and _is_adoption(run, records):
        card.status = CardStatus.ADOPTED
    elif verdicts and not is_complete:
        card.status = CardStatus.GREEN
        card.gate_names = format_gate_names(record for record in records if record.key in verdicts)
    if all(map(is_left_out, records)):
        card.status = CardStatus.INCOMPLETE
    warning_count = count_warnings(records)
    if warning_count and CardStatus.WARN not in gate_verdicts:
        card.headline += f" {format_count(warning_count, 'warning')}."
    card.headline += f" Checked again: {', '.join(added_ids)}." if added_ids else ""
    standing = compute_standing(log) if phases else None
    step = standing.next_step if standing else None
    if skipped:
        drills = _list_due_drills(skipped, standing.statuses, log) if standing else []
        not_run = f"{format_count(len(skipped), 'drill')} not run without --authorize=NAME."
        if any(FindingCode.NOT_AUTHORIZED not in get_finding_codes(r) for r in skipped.values()):
            not_run = f"{format_count(len(skipped), 'test')} not run."
        card.status = CardStatus.UNAUTHORIZED
        card.gate_names = ", ".join(skipped)
        card.headline = f"{_format_due_drills(drills, log) if drills else not_run} {card.headline}"
        first = next(iter(skipped.values()))
        # The next step shows how to authorize a drill only if nothing else has to come first.
        is_later = bool(drills) and not (step and drills[0].id in step.gate_ids)
        if not verdicts:
            card.headline = to_single_line(first.summary)
        elif is_later or FindingCode.NOT_AUTHORIZED not in get_finding_codes(first):
            card.rows["why"] = [to_single_line(first.summary)]
    card.rows |= build_advice_rows(step)
    if standing and not (step or skipped or graph.optional_gate_ids):
        card.rows["status"] = [standing.format_closing_line()]
    return card


def _is_adoption(run: LoggedRun, records: Sequence[GateRecord]) -> bool:
    """Return whether the run has adopted a gate, and not just reused an adoption's statement."""
    adopting = as_list(run.start and run.start.fields.get("adopting"))
    return any(
        record.adopted and (record.gate in adopting or record.verdict is Verdict.DEFERRED)
        for record in records
    )


def list_worst_records(records: Iterable[GateRecord]) -> list[GateRecord]:
    """Return one record for each gate, worst first. Of a gate's nodes, the worst one counts."""
    latest = {record.key: record for record in records}
    by_gate: dict[str, GateRecord] = {}
    for record in sorted(latest.values(), key=lambda record: VERDICT_ORDER.index(record.verdict)):
        by_gate.setdefault(record.gate, record)
    return list(by_gate.values())


def _format_pass_summary(
    records: Sequence[GateRecord], verdicts: Sequence[str], noun: str, started: datetime
) -> str:
    """Return a sentence such as `7 of 8 gates PASS in 3 s, 1 ATTESTED.`."""
    # The card of a run with unauthorized drills begins with their names and their number.
    excluded = (Verdict.PASS, Verdict.UNAUTHORIZED)
    others = format_verdict_counts(verdict for verdict in verdicts if verdict not in excluded)
    # `watch` spends most of its time between gates, so the sum of their times would be too small.
    ends = ((record.started - started).total_seconds() + record.seconds for record in records)
    seconds = max(1, round(max(ends)))
    duration = f"{seconds} s" if seconds < 600 else format_duration(seconds)
    left_out = len({record.key for record in records if is_left_out(record)})
    total = format_count(len(verdicts) - left_out, noun)
    summary = f"{verdicts.count(Verdict.PASS) - left_out} of {total} PASS in {duration}"
    if left_out and left_out == len(verdicts):
        summary = "Nothing was measured"
    sentence = f"{summary}, {others}." if others else f"{summary}."
    return f"{sentence} {format_unchecked(records)}".rstrip()


def _list_due_drills(
    gate_ids: Iterable[str], statuses: Sequence[GateStatus], log: LogState
) -> list[gates.Gate]:
    """Return those of the gates that are not done yet and can still be run."""
    done = {status.gate.id for status in statuses if status.counts_as_done or status.caveat}
    optional = log.build_graph().optional_gate_ids
    return [
        gate
        for gate in map(gates.find_gate, gate_ids)
        if gate
        and gate.drill
        and gate.id not in optional
        and (gate.id not in done or log.current.find_unfinished_attempt(gate.id))
        and log.rules.can_still_run(gate, has_workers=log.current.has_workers)
    ]


def _covers_all_checks(keys: set[str], graph: TaskGraph) -> bool:
    """Return whether the keys include every health check that applies to the cluster."""
    return all(
        check.id in keys or graph.explain_missing_parts(frozenset(check.requires))
        for check in CHECKS
    )


def _covers_entire_phases(keys: set[str], graph: TaskGraph) -> bool:
    """Return whether the keys cover their phases, either with all drills or with none."""
    drill_phases = {task.gate.phase for task in graph.tasks if task.gate.drill and task.key in keys}
    phase_keys = graph.exclude_repeated_gates(keys)
    phases = {task.gate.phase for task in graph.tasks if task.key in phase_keys}
    return all(
        task.key in keys
        for task in graph.tasks
        if task.gate.phase in phases and (not task.gate.drill or task.gate.phase in drill_phases)
    )


def _format_due_drills(drills: Sequence[gates.Gate], log: LogState) -> str:
    """Return a sentence such as `2 drills are still due before F6.`."""
    phase = find_waiting_phase(drills[0], log)
    deadline = f" before {phase.value}" if phase else ""
    verb = "are" if drills[1:] else "is"
    return f"{format_count(len(drills), 'drill')} {verb} still due{deadline}."


def get_nested(value: object, *path: str) -> Any:
    """Return the value at a path of keys in nested dictionaries, or None if there is none."""
    for key in path:
        value = value.get(key) if isinstance(value, dict) else None
    return value


def get_nested_number(value: object, *path: str) -> float:
    """Return the number at a path of keys, or 0 if it is missing, negative or absurdly large."""
    number = get_nested(value, *path)
    return float(number) if isinstance(number, int | float) and 0 <= number < 1e9 else 0.0


def format_api_outage(facts: Mapping[str, Any]) -> str:
    """Return a summary such as `API unavailable 0.4 s twice, allowed 10 s`.

    It is empty if the API was not sampled.
    """
    totals = get_nested(facts.get("availability"), "combined")
    if totals is None:
        return ""
    if not (gaps := as_list(get_nested(totals, "gaps"))):
        return "no API outage observed"
    times = f" {format_times(len(gaps))}" if gaps[1:] else ""
    all_equal = len({f"{max(0.1, get_nested_number(gap, 'seconds')):.1f}" for gap in gaps}) == 1
    allowed = max(
        (get_nested_number(allowance, "longest") for allowance in as_list(facts.get("allowed"))),
        default=0,
    )
    longest = f"{max(0.1, get_nested_number(totals, 'longest')):.1f} s"
    summary = (
        f"API unavailable {longest}{times}"
        if all_equal
        else f"API unavailable{times}, at most {longest}"
    )
    return f"{summary}, allowed {allowed:g} s" if allowed else summary


def list_vip_holders(record: GateRecord) -> list[str]:
    """Return the nodes on which the gate observed the VIP."""
    locations = (str(entry).partition(": ") for entry in as_list(record.facts.get("vip")))
    return list(
        dict.fromkeys(
            to_single_line(node) for node, _, interface in locations if interface != "unknown"
        )
    )
