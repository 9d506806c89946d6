"""Builds one card for each cause of failure, worst first, for the console and the HTML pages."""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from enum import IntEnum, StrEnum
from typing import Final

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import get_hint_label
from rke2_acceptance.common.findings.causes import HOST_OUTAGES, Cause
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.messages.text import join_abbreviated, shorten
from rke2_acceptance.common.workstation.installation import COMMAND_NAME
from rke2_acceptance.procedures import gates
from rke2_acceptance.procedures.model.rules import Rules
from rke2_acceptance.procedures.model.run_kinds import find_run_kind
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.explanations import (
    CAUSES,
    attach_drill_explanations,
    get_explanations,
)
from rke2_acceptance.records.applylog.findings import format_finding_headline, get_record_findings
from rke2_acceptance.records.applylog.legacy_text import list_finding_entries
from rke2_acceptance.records.applylog.state import acceptances, history
from rke2_acceptance.records.applylog.state.drills import UNDO_SUFFIX, build_drill_history
from rke2_acceptance.records.report.evidence_order import (
    Evidence,
    Start,
    classify_evidence,
    order_by_evidence,
    put_prerequisites_first,
)
from rke2_acceptance.records.report.explanations import NO_SUSPECT, explain_gate_rows
from rke2_acceptance.records.report.findings import (
    HINT_LABELS,
    SameElsewhereRow,
    summarize_findings,
    unique_nonempty,
)
from rke2_acceptance.records.report.gate_problems import GateProblem, group_gate_failures
from rke2_acceptance.records.report.impact import describe_impact
from rke2_acceptance.records.report.related_warnings import list_gate_warnings
from rke2_acceptance.records.standing import advice, drill_advice
from rke2_acceptance.records.standing.attestations import describe_attestations
from rke2_acceptance.records.standing.commands import (
    add_target_options,
    get_last_target_options,
    is_suite_command,
    make_command_formatter,
)
from rke2_acceptance.records.standing.decision import compute_standing
from rke2_acceptance.records.standing.remaining import find_waiting_phase
from rke2_acceptance.records.standing.reruns import build_options_to_repeat
lazy from rke2_acceptance.records.applylog.record import GateRecord
lazy from rke2_acceptance.records.applylog.state.log_state import LogState

FAILING_VERDICTS: Final = frozenset({Verdict.FAIL, Verdict.UNKNOWN})
_MAX_STATE_LENGTH: Final = 90
_LEADING_LABELS: Final = ("as of", "suspect", "fix", "logged", "examined")
_CAUSE_LABELS: Final = ("suspect", "observed", "fix", "logged", "examined", "explains", "effects")
_MAX_NAMED_GATES: Final = 2
_FAILED_JOINS: Final = frozenset(
    {Cause.RKE2_DOWN, Cause.ETCD_DOWN, Cause.API_DOWN, Cause.UNREGISTERED, Cause.RENAMED}
)
_SEAL_DIR: Final = "/var/lib/rancher/rke2-acceptance/seal"
"""The directory of `components.restore_drill.seal`, which this layer may not import."""


class CardStatus(StrEnum):
    """The outcome that a card reports. The members are in order of severity, worst first."""

    FROZEN = "FROZEN"
    """A restore stopped after its reset was sent."""
    UNDO_FAILED = "UNDO FAILED"
    """What a drill changed is known not to have been undone."""
    UNDO_NOT_CONFIRMED = "UNDO NOT CONFIRMED"
    """It is not known whether what a drill changed has been undone."""
    STOP = "STOP"
    """A gate of the runbook failed."""
    FAIL = "FAIL"
    """A health check or a custom check failed."""
    UNKNOWN = "UNKNOWN"
    BLOCKED = "BLOCKED"
    INCOMPLETE = "INCOMPLETE"
    """The run ended before all selected gates had a verdict."""
    PAUSED = "PAUSED"
    """The authorization of `watch` expired. The roll is intact and can be continued."""
    UNAUTHORIZED = "UNAUTHORIZED"
    ACCEPTED = "ACCEPTED"
    """The only gates that did not pass are those whose failures a person has accepted."""
    WITHDRAWN = "WITHDRAWN"
    """A person has withdrawn an acceptance."""
    NOTED = "NOTED"
    """A person has added a note to the log."""
    WARN = "WARN"
    GREEN = "GREEN"
    """The selected gates passed, but they are only part of their phases."""
    ALL_PASSED = "ALL PASSED"
    """Entire phases, all health checks or the custom checks passed."""
    ADOPTED = "ADOPTED"

    @property
    def is_about_undo(self) -> bool:
        """Return whether this is the status of an undo that failed or is not confirmed."""
        return self in {CardStatus.UNDO_FAILED, CardStatus.UNDO_NOT_CONFIRMED}


class CardRank(IntEnum):
    """The order of cards that have the same status."""

    HAZARD = 1
    """There is a second etcd cluster or an exposed credential."""
    UNREACHABLE_HOST = 2
    OTHER = 3


@dataclass(slots=True)
class Card:
    """One problem, or the summary of a run that passed.

    Attributes:
        status: The outcome.
        gate_names: The gates that the card is about.
        rows: The lines under each label, such as `observed`, `diagnose` or `fix`.
        footer: What the problem means for the runbook.
        follow_up: The rows after those: what to do first, and what to run afterwards.
        selection: For ALL_PASSED, what has passed, such as `phase C`.
        is_health: Whether it is a health check's card, whose hints have one command per line.
        is_unabridged: Whether it has instructions, of which no line may be left out.
        is_deferred: Whether its repair is withheld until that of an earlier card is done.
        failed_nodes: The nodes on which a gate's card has found its cause.
    """

    status: CardStatus
    gate_names: str
    headline: str
    rows: dict[str, list[str]] = field(default_factory=dict)
    footer: str = ""
    records: Sequence[GateRecord] = ()
    follow_up: dict[str, list[str]] = field(default_factory=dict)
    selection: str = ""
    is_health: bool = False
    is_unabridged: bool = False
    is_deferred: bool = False
    rank: CardRank = CardRank.OTHER
    evidence: Evidence = Evidence.STATE
    start: Start = Start.NOTHING
    failed_nodes: set[str] = field(default_factory=set)

    @property
    def label(self) -> str:
        """Return the words that start the card, such as `STOP`, `PHASE C:` or `ADOPTED:`."""
        if self.status is CardStatus.ALL_PASSED:
            return f"{self.selection.upper()}:"
        return f"{self.status}:" if self.status is CardStatus.ADOPTED else self.status.value

    @property
    def all_rows(self) -> list[tuple[str, list[str]]]:
        """Return each label with its lines. The cause and its repair come first, if known.

        A row with a disruptive command is preceded by one that says what the command disrupts.
        """
        leading = _LEADING_LABELS if self.is_health or "suspect" in self.rows else ()
        rows = {label: self.rows[label] for label in leading if label in self.rows} | self.rows
        all_rows = []
        for label, lines in (*rows.items(), *self.follow_up.items()):
            if impact := describe_impact(lines):
                all_rows.append(("impact", [f"the command below {impact}"]))
            all_rows.append((label, lines))
        return all_rows

    @property
    def is_urgent(self) -> bool:
        """Return whether every line matters, as for a FREEZE, an undo or an exposed credential."""
        is_about_credential = bool(self.records) and all(
            getattr(gates.find_gate(record.gate), "has_cleanup_stop", False)
            for record in self.records
        )
        return is_about_credential or self.status.is_about_undo or self.status is CardStatus.FROZEN


def format_gate_names(records: Iterable[GateRecord], *, include_nodes: bool = True) -> str:
    """Return the records' gates as `C.1 and C.3 x 3`, or without nodes as `C.1 and C.3`."""
    by_gate: dict[str, list[str]] = {}
    for record in records:
        by_gate.setdefault(record.gate, []).append(record.key)
    names = [f"{gate} x {len(keys)}" if keys[1:] else keys[0] for gate, keys in by_gate.items()]
    return join_abbreviated(names if include_nodes else list(by_gate))


def build_problem_cards(
    records: Sequence[GateRecord], log: LogState, *, warnings_from: Sequence[GateRecord] = ()
) -> list[Card]:
    """Return cards for the problems in these records and for the log's open undos, worst first.

    A gate's card lists the warnings about its nodes that the records in `warnings_from` have.
    """
    due_undos = drill_advice.list_due_undos(log)
    undos = {
        record.gate: record
        for record in (*due_undos, *records)
        if record.gate.endswith(UNDO_SUFFIX)
    }
    frozen = {undo.gate for undo in log.undo_tracker.frozen if undo in due_undos}
    cards = [
        (_build_frozen_card if key in frozen else _build_undo_card)(undo, log)
        for key, undo in undos.items()
    ]
    # An undo's card replaces the card of its own drill, but not that of a later run of the gate.
    covered = {(key.removesuffix(UNDO_SUFFIX), undo.run) for key, undo in undos.items()}
    remaining = [
        record
        for record in records
        if (record.gate.removesuffix(UNDO_SUFFIX), record.run) not in covered
    ]
    cards += _build_failure_cards(
        attach_drill_explanations(remaining, log.lines), log, warnings_from
    )
    blocked = [record for record in remaining if record.verdict is Verdict.BLOCKED]
    if blocked and not cards:
        cards.append(_build_blocked_card(blocked, log))
    target = get_last_target_options(log, with_faults=True)
    for card in cards:
        if frozen and card.status is not CardStatus.FROZEN:
            # The usual advice for a gate is dangerous while a restore is frozen.
            card.rows, card.follow_up = {"observed": card.rows.get("observed", [])}, {}
        for label in card.rows:
            card.rows[label] = [add_target_options(row, target) for row in card.rows[label]]
        card.rows, card.follow_up = _drop_empty_rows(card.rows), _drop_empty_rows(card.follow_up)
    return sort_cards(cards)


def sort_cards(cards: Iterable[Card]) -> list[Card]:
    """Return the cards of gates worst first, and equally bad ones by their evidence.

    Among the cards of one node, those that start something come last.
    """

    def get_severity(card: Card) -> tuple[int, bool, int, bool]:
        return (
            list(CardStatus).index(card.status),
            not card.is_urgent,
            card.rank,
            not gates.is_about_cluster(card.records[0].gate),
        )

    def waits_for(card: Card, other: Card) -> bool:
        is_same_node = not card.failed_nodes.isdisjoint(other.failed_nodes)
        return is_same_node and other.start < card.start and card.rank is CardRank.OTHER

    by_evidence = order_by_evidence(
        sorted(cards, key=get_severity), severity=get_severity, evidence=lambda card: card.evidence
    )
    return put_prerequisites_first(by_evidence, waits_for)


def _drop_empty_rows(rows: dict[str, list[str]]) -> dict[str, list[str]]:
    """Return the labeled rows without empty lines, omitting rows that have no text."""
    return {label: list(filter(None, lines)) for label, lines in rows.items() if any(lines)}


def _build_blocked_card(records: Sequence[GateRecord], log: LogState) -> Card:
    """Return one card for all the blocked gates, with the reason of the first."""
    finding, leftover = get_record_findings(records[0])[0], log.undo_tracker.leftover_locks
    observed = list(finding.details)
    hint_rows = {get_hint_label(finding.hint): finding.hint.split("\n")}
    # The lock's own hint has to guess whether its holder is alive, but the log may know.
    is_locked = finding.code == FindingCode.LOCKED
    if is_locked and leftover:
        observed.append(drill_advice.describe_leftover(leftover))
    knows_holder = is_locked and (leftover or log.undo_tracker.running_drills)
    # Only the standing's step warns that going on would replace a wiped cluster for good.
    if not finding.hint or knows_holder or log.current.wiped_line:
        hint_rows = build_advice_rows(compute_standing(log).next_step) or hint_rows
    return Card(
        CardStatus.BLOCKED,
        format_gate_names(records),
        format_finding_headline(finding),
        {"observed": observed, **hint_rows},
        records=records,
    )


def build_advice_rows(step: advice.Advice | None) -> dict[str, list[str]]:
    """Return the rows that show a next step, below whatever has to be done before it."""
    if step is None:
        return {}
    return _drop_empty_rows({"first": [*step.instructions], "next": [*step.preparation, step.step]})


def _build_failure_cards(
    records: Sequence[GateRecord], log: LogState, warnings_from: Sequence[GateRecord]
) -> list[Card]:
    """Return a card for each cause among the FAIL and UNKNOWN records."""
    failing = [record for record in records if record.verdict in FAILING_VERDICTS]
    # A fault that has kept gates from starting gets the same card as one that hid their results.
    failing += [
        replace(record, verdict=Verdict.UNKNOWN)
        for record in records
        if record.verdict is Verdict.BLOCKED and record.facts.get(CAUSES)
    ]
    # A failure outranks a refused login in the same gate, but repairing it leaves the refusal.
    failing += [
        replace(record, verdict=Verdict.UNKNOWN, found={"findings": refusals}, facts={})
        for record in failing
        if (refusals := record.found.get("refusals"))
    ]
    modes = {record.is_api_only for record in failing}
    formatters = {mode: make_command_formatter(log, api_only=mode) for mode in modes}
    pass_times = _find_last_pass_times(log) if failing else {}
    cards = []
    problems = group_gate_failures(failing)
    failed_nodes = [
        problem.main.where for problem in problems if problem.main.code in _FAILED_JOINS
    ]
    for problem in problems:
        first = problem.records[0]
        last_passed_at = pass_times.get((first.gate, first.node, first.roll_id), "")
        formatter = formatters[first.is_api_only]
        card = _build_failure_card(problem, log, formatter, last_passed_at)
        card.rank = _rank_problem(problem)
        card.start, card.failed_nodes = problem.start, problem.failed_nodes
        card.evidence = classify_evidence(
            problem.main,
            get_explanations(problem.statements),
            is_unknown=problem.statements[0].verdict is Verdict.UNKNOWN,
        )
        if failed_nodes and problem.main.code == Cause.RKE2_ABSENT and card.rows.get("fix"):
            names = join_abbreviated(unique_nonempty(failed_nodes))
            card.rows["fix"].insert(0, f"Repair {names} first: the setup may have stopped there.")
        card.rows["warnings"] = list_gate_warnings(problem.statements, warnings_from)
        cards.append(card)
    stops = [card for card in cards if card.status is CardStatus.STOP]
    if any(card.evidence is Evidence.ABSENCE or card.start > Start.NOTHING for card in stops):
        # A measured fault must not follow such a card just because its gates were inconclusive.
        for card, problem in zip(cards, problems, strict=True):
            if problem.is_measured and card.status is CardStatus.UNKNOWN:
                card.status = CardStatus.STOP
    if any(card.status is CardStatus.STOP and card.rank is CardRank.OTHER for card in cards):
        # An unreachable host goes before such a card, and must not make the run's status milder.
        for card in cards:
            if card.rank is CardRank.UNREACHABLE_HOST:
                card.status = CardStatus.STOP
    return cards


def _rank_problem(problem: GateProblem) -> CardRank:
    """Return how early the problem's card has to be read."""
    records = problem.statements
    if _shows_cause(records, Cause.ETCD_SPLIT) or _shows_cause(records, Cause.EXPOSED_KEY):
        return CardRank.HAZARD
    code = str(list_finding_entries(records[0])[0].get("code"))
    # A roll takes hosts down on purpose.
    if code in {*HOST_OUTAGES, FindingCode.SSH_UNREACHABLE} and not records[0].roll_id:
        return CardRank.UNREACHABLE_HOST
    return CardRank.OTHER


def _shows_cause(records: Iterable[GateRecord], cause: Cause) -> bool:
    """Return whether a finding in one of the records shows this cause."""
    entries = (entry for record in records for entry in list_finding_entries(record))
    return any(entry.get("shows") == cause for entry in entries)


def _build_failure_card(
    problem: GateProblem, log: LogState, format_command: Callable[..., str], last_passed_at: str
) -> Card:
    """Return the card for one cause, with the gates that it explains."""
    records = problem.statements
    first = records[0]
    headline, rows = summarize_findings(records)
    gate = gates.find_gate(first.gate)
    findings = get_record_findings(first)
    cause = findings[0].cause
    listed_records = problem.records if problem.is_measured else records
    gate_names = format_gate_names(listed_records, include_nodes=not listed_records[1:])
    status = CardStatus.STOP if gate else CardStatus.FAIL
    if all(record.verdict is Verdict.UNKNOWN for record in problem.records):
        status = CardStatus.UNKNOWN
    if first.verdict is Verdict.UNKNOWN and cause:
        rows["observed"].insert(0, headline if headline != cause else "")
        gate_names = ""
        headline = f"{cause}: {format_gate_names(records)} inconclusive"
    nodes = unique_nonempty(record.node or "" for record in records)
    if nodes[1:] and not cause and not any(finding.where for finding in findings):
        rows["observed"].append(f"on {join_abbreviated(nodes)}")
    if problem.is_measured and nodes[1:] and headline.startswith(f"{nodes[0]}: "):
        headline = join_abbreviated(nodes) + headline.removeprefix(nodes[0])
        rows["observed"] = [
            row
            for row in rows["observed"]
            if not (isinstance(row, SameElsewhereRow) and row.hosts == nodes[1:])
        ]
    time = last_passed_at[:16].removeprefix(f"{first.started:%Y-%m-%d}T").replace("T", " ")
    rows["since"] = ["; ".join(unique_nonempty([*rows["since"], time and f"last PASS {time}Z"]))]
    if findings[0].code == FindingCode.SIGN_OFF_REQUIRED:
        rows = {label: lines for label, lines in rows.items() if label not in HINT_LABELS}
        rows["next"] = [advice.ATTEST_FIRST, *describe_attestations([first.gate], log)]
    rows = explain_gate_rows(rows, records)
    if _shows_cause(records, Cause.ENDPOINT_DOWN) and not any(map(rows.get, HINT_LABELS)):
        rows["diagnose"] = ["on each server: sudo journalctl -u rke2-server -n 50"]
    has_lead = rows.get("fix") or rows.get("suspect", [NO_SUSPECT]) not in ([], [NO_SUSPECT])
    # A server's API is the symptom of another measured fault only if etcd has lost its quorum.
    symptoms = (entry for record in problem.symptoms for entry in list_finding_entries(record))
    has_no_quorum = any(entry.get("code") == Cause.API_DOWN for entry in symptoms)
    if has_no_quorum or (first.facts.get(CAUSES) == [] and not has_lead):
        rows["diagnose"] = [*rows.get("diagnose", []), format_command("-m", "health")]
    if problem.symptoms:
        gate_count = len({record.gate for record in listed_records})
        gate_names = f"{gate_count} gates" if gate_count > _MAX_NAMED_GATES else gate_names
        rows = _add_symptoms(rows, problem, headline, gate_names)
    if gate and gate.is_declared and len({record.gate for record in records}) == 1:
        rows = {"claim": [to_single_line(first.title or "")], **rows}
    rows["means"] = [to_single_line(str(first.found.get("consequence", "")))]
    follow_up = {}
    if log.undo_tracker.running_drills:
        follow_up["first"] = [f"{drill_advice.format_wait_advice(log)}: it may be the cause"]
    step = _format_rerun_advice(problem.records, log, format_command)
    follow_up["re-run" if is_suite_command(step) else "next"] = [step]
    if options := _list_accept_options(problem.records, log):
        follow_up["accept"] = [format_command(*options, "--operator=NAME")]
    footer = "" if first.was_cancelled else _format_stop_instruction(gate, log)
    return Card(status, gate_names, headline, rows, footer, problem.records, follow_up)


def _add_symptoms(
    rows: dict[str, list[str]], problem: GateProblem, headline: str, gate_names: str
) -> dict[str, list[str]]:
    """Return the rows with the gates that the cause explains, and with the repair near the top."""
    explained = problem.records if problem.is_measured else problem.symptoms
    gate_ids = unique_nonempty(record.gate for record in explained)
    # The error of a query that failed for this cause says nothing more about the cluster.
    failures = [record for record in problem.symptoms if record.verdict is Verdict.FAIL]
    # The console has room for only a few, so the first of each gate comes before any second.
    first_by_gate = {record.gate: record for record in reversed(failures)}
    failures.sort(key=lambda record: record is not first_by_gate[record.gate])
    effects = [format_finding_headline(get_record_findings(record)[0]) for record in failures]
    is_named = all(gate_id in gate_names for gate_id in gate_ids)
    labels = dict.fromkeys([*_CAUSE_LABELS, *rows])
    rows = rows | {
        "explains": [] if is_named else [", ".join(gate_ids)],
        "effects": [text for text in unique_nonempty(effects) if text != headline],
    }
    return {label: rows[label] for label in labels if label in rows}


def _format_rerun_advice(
    records: Sequence[GateRecord], log: LogState, format_command: Callable[..., str]
) -> str:
    """Return the command that runs these gates again, or the advice to call the lead."""
    ids = unique_nonempty(record.gate for record in records)
    runbook_gates = [gate for gate in map(gates.find_gate, ids) if gate]
    if not runbook_gates:
        custom_tests = unique_nonempty(name.partition("(")[0] for name in ids if "::" in name)
        kind = find_run_kind(ids)
        marker = kind.get_marker(ids[0]) if kind else "health"
        return format_command(*custom_tests or ("-m", marker))
    for record in records:
        gate = gates.find_gate(record.gate)
        if gate and drill_advice.needs_escalation(gate, record, log):
            return advice.CALL_LEAD_ADVICE
    return format_command(*build_options_to_repeat(records, runbook_gates, log.build_graph()))


def _list_accept_options(records: Sequence[GateRecord], log: LogState) -> list[str]:
    """Return `--accept` for each gate that has a tolerable fault, if the log would allow it now."""
    options = []
    for gate_id in unique_nonempty(
        record.gate
        for record in records
        if any(finding.code == FindingCode.TOLERABLE for finding in get_record_findings(record))
    ):
        if gates.find_gate(gate_id):
            with suppress(acceptances.AcceptanceRefusedError):
                acceptances.list_records_to_accept(gate_id, log, log.build_graph())
                options.append(f"--accept={gate_id}: REASON")
    return options


def _find_last_pass_times(log: LogState) -> dict[tuple[str | None, ...], str]:
    """Return when each gate last passed on the current cluster, by gate, node and roll."""
    names = ("gate", "node", "instance")
    return {
        tuple(str(line.fields.get(name) or "") or None for name in names): line.at
        for line in log.lines
        if line.fields.get("verdict") == "PASS"
        and line.fields.get("identity") in (None, log.current.identity)
    }


def _format_stop_instruction(gate: gates.Gate | None, log: LogState) -> str:
    """Return a sentence that says which part of the runbook the failed gate blocks."""
    has_workers = log.current.has_workers
    if gate is None or not log.rules.can_block(gate.phase, has_workers=has_workers):
        return ""
    if phase := find_waiting_phase(gate, log):
        return f"Do not start phase {phase.value}."
    if log.historical.done_at and not log.current.wiped_line:
        # The runbook is finished, so the words are those for any running cluster.
        return Rules.stop_instruction
    return log.rules.stop_instruction


def _build_frozen_card(undo: GateRecord, log: LogState) -> Card:
    """Return the card for a restore that stopped after its reset was sent."""
    drill = undo.gate.removesuffix(UNDO_SUFFIX)
    drill_record = log.historical.records.get(drill)
    record = drill_record if drill_record and drill_record.run == undo.run else undo
    servers = history.get_nodes_by_role(log.lines, log.latest_records).get("control-plane")
    rows = {
        "why": [format_finding_headline(get_record_findings(record)[0])],
        "logged": _explain_undo({}, undo, log).get("logged", [])[:1],
        "state": _describe_frozen_state(replace(undo, gate=drill), log),
        **gates.FREEZE_ADVICE.rows,
        "seal": [f"a server cannot start with sealed-* or reset-* in {_SEAL_DIR}"],
        "locked": [
            f"every drill; see `{COMMAND_NAME} explain FREEZE`, and the state of the servers:",
            f"{COMMAND_NAME} restore status",
        ],
    }
    names = to_single_line(", ".join(servers or ["the servers"]))
    headline = f"Touch nothing on {names}. The restore stopped half way."
    return Card(CardStatus.FROZEN, drill, headline, rows, records=[record])


def _describe_frozen_state(drill: GateRecord, log: LogState) -> list[str]:
    """Return the state of the reset flag, the database and the API when the restore stopped."""
    step = build_drill_history(drill, log.lines).find_step("the observed state")
    if step is None or not step.output:
        return ["not recorded: look for db/reset-flag and db/etcd-old-* on the first server"]
    first, *others = step.output
    lines = [f"on {step.host} at {step.at:%H:%M:%S}Z, {first}", *others]
    # Why a query failed is in parentheses, and is left to the gate's details.
    return [shorten(to_single_line(line).partition(" (")[0], _MAX_STATE_LENGTH) for line in lines]


def _build_undo_card(undo: GateRecord, log: LogState) -> Card:
    """Return the problem report for an undo that failed or is not confirmed."""
    # A gate's warning to change nothing would contradict the repair that the undo needs.
    headline, rows = summarize_findings([undo], omit_hints_for={FindingCode.CHANGE_NOTHING})
    if failures := _list_own_drill_failures(undo, log):
        failure_headline, failure_rows = summarize_findings(failures)
        failure_rows["observed"].insert(0, f"{failures[0].key}: {failure_headline}")
        rows = {"claim": [to_single_line(failures[0].title or "")], **rows}
        for label, lines in failure_rows.items():
            shown = rows.get(label, [])
            rows[label] = [*shown, *(line for line in lines if line not in shown)]
    *first, command = drill_advice.list_undo_steps(undo, log, make_command_formatter(log))
    return Card(
        CardStatus.UNDO_FAILED if undo.verdict is Verdict.FAIL else CardStatus.UNDO_NOT_CONFIRMED,
        undo.gate.removesuffix(UNDO_SUFFIX),
        headline,
        _explain_undo(rows, undo, log),
        records=[undo],
        follow_up={"first": first, "next": [command]},
    )


def _explain_undo(
    rows: dict[str, list[str]], undo: GateRecord, log: LogState
) -> dict[str, list[str]]:
    """Return the rows with what was examined. The undo's own steps remain the only repair."""
    records = attach_drill_explanations([undo], log.lines)
    return explain_gate_rows(rows, records) | {"fix": rows.get("fix", [])}


def _list_own_drill_failures(undo: GateRecord, log: LogState) -> list[GateRecord]:
    """Return the records that say why a user's drill did not pass, which its undo's does not."""
    drill = undo.gate.removesuffix(UNDO_SUFFIX)
    if gates.is_built_in(drill) or undo in log.undo_tracker.failed:
        return []
    return [
        record
        for record in (*log.latest_records.values(), *log.checks.values())
        if record.gate == drill and record.run == undo.run and record.verdict in FAILING_VERDICTS
    ]
