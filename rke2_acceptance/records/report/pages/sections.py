"""The data for the sections of the HTML pages: the cluster diagram, drills, and history."""

import base64
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import timedelta
from itertools import groupby
from typing import Any, Final

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures import gates
from rke2_acceptance.records.applylog.describe import Attestation, format_authorization, format_utc
from rke2_acceptance.records.applylog.findings import get_record_findings
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.report.cards import FAILING_VERDICTS, CardStatus
from rke2_acceptance.records.report.findings import as_list
from rke2_acceptance.records.report.run_summary import (
    format_api_outage,
    get_nested,
    get_nested_number,
    list_vip_holders,
)
lazy from rke2_acceptance.procedures.model.procedure import TaskGraph
lazy from rke2_acceptance.procedures.model.recovery import Rollback
lazy from rke2_acceptance.records.applylog.canonical_json import JSON
lazy from rke2_acceptance.records.applylog.record import GateRecord, LogLine
lazy from rke2_acceptance.records.applylog.state.drills import DrillHistory, LoggedStep
lazy from rke2_acceptance.records.applylog.state.history import LoggedRun
lazy from rke2_acceptance.records.applylog.state.log_state import LogState
lazy from rke2_acceptance.records.report.cards import Card

_MAX_NODE_BOXES: Final = 18
NodeBox = tuple[str, str, str, bool]
"""A node's name, its state as a CSS class and as text, and whether it holds the VIP."""

DRILL_FACTS: Final = frozenset({"timeline", "availability", "authorization", "allowed"})
"""The facts of a gate that the drill's section shows instead of the general list."""
_MAX_SVG_LENGTH: Final = 200_000
_CONNECTION_LABELS: Final = {
    "new": "a new connection each time",
    "reused": "one persistent connection",
    "combined": "either of them (decides the verdict)",
}

_RECENT_VERDICT_COUNT: Final = 10


def build_node_boxes(
    nodes: Mapping[str, Sequence[str]], records: Sequence[GateRecord], cards: Sequence[Card]
) -> Iterator[tuple[str, list[NodeBox]]]:
    """Yield each role with the boxes of its nodes.

    If a role has very many nodes, the unhealthy ones come first and the rest are only counted.
    """
    states: dict[str, tuple[str, str]] = {}
    vip: list[str] = []
    for record in sorted(records, key=lambda candidate: candidate.started):
        vip = list_vip_holders(record) if "vip" in record.facts else vip
        reachable = {
            str(entry.get("host")) for entry in record.evidence if not entry.get("unanswered")
        }
        for host in (str(entry.get("host")) for entry in record.evidence):
            states[host] = (
                ("ok", "reachable") if host in reachable else ("unreachable", "unreachable")
            )
    for card in reversed(cards):
        if card.status is CardStatus.FROZEN:
            vip = []
            states |= dict.fromkeys(nodes.get("control-plane", ()), ("FAIL", "FROZEN"))
            continue
        for record in (
            candidate for candidate in card.records if candidate.verdict in FAILING_VERDICTS
        ):
            locations = " ".join(
                finding.where or f"{record.node} {finding.observed}"
                for finding in get_record_findings(record)
            )
            for name in re.findall(r"[\w.-]*\w", locations):
                if states.get(name, ("",))[0] != "unreachable":
                    outcome = "failed" if record.verdict is Verdict.FAIL else "inconclusive"
                    states[name] = (
                        record.verdict,
                        f"{'a check' if '::' in record.gate else record.gate} {outcome}",
                    )
    for role, names in nodes.items():
        boxes = [(name, *states.get(name, ("none", "not queried")), name in vip) for name in names]
        if boxes[_MAX_NODE_BOXES:]:
            boxes.sort(key=lambda box: box[1] in {"ok", "none"})
            omitted = Counter(box[1:3] for box in boxes[_MAX_NODE_BOXES:])
            boxes[_MAX_NODE_BOXES:] = [
                (f"{count} more", *state, False) for state, count in omitted.items()
            ]
        yield role, boxes


def select_rollbacks(
    cards: Sequence[Card], log: LogState, graph: TaskGraph
) -> dict[Rollback, list[str]]:
    """Return the rollbacks that the failed gates may need, each with the ids of those gates.

    A FREEZE, an open undo and an exposed credential have their own instructions, which a rollback
    would contradict. A card that has a repair needs no rollback.
    """
    if log.open_undos:
        return {}
    stops = (card for card in cards if card.status is CardStatus.STOP and not card.is_urgent)
    return gates.group_by_rollback(
        (record.gate for card in stops if "fix" not in card.rows for record in card.records), graph
    )


def format_drill_outcome(history: DrillHistory, facts: Mapping[str, JSON]) -> str:
    """Return a summary such as `API unavailable 0.4 s, allowed 10 s. Undone: yes`."""
    recovery, undone = history.find_step("recovery"), ""
    if history.find_step("freeze"):
        undone = "FROZEN: nothing was undone"
    elif recovery or history.find_step("arm the undo"):
        undone = "Recovered: " if history.find_step("no undo") else "Undone: "
        undone += "yes" if recovery and recovery.outcome == "done" else "NO"
    return ". ".join(filter(None, (format_api_outage(facts), undone)))


def build_timeline(history: DrillHistory, facts: Mapping[str, JSON]) -> dict[str, Any] | None:
    """Return the positions of steps, outages and allowed outages, as percentages of the axis.

    The result is None if the drill has no steps.
    """
    steps = history.console_steps or [step for step in history.steps if step.command][:12]
    if not (steps and history.steps):
        return None
    first, sampled = steps[0].at, get_nested_number(facts.get("availability"), "seconds")
    sampling_start = (
        (history.sampled_until or first) - first - timedelta(seconds=sampled)
    ).total_seconds()
    span = max((history.steps[-1].at - first).total_seconds(), sampling_start + sampled, 0.1)

    def to_percent(seconds: float) -> float:
        return round(3 + 94 * min(1, max(0, seconds / span)), 2)

    def bar(start: float, length: float) -> tuple[float, float]:
        return to_percent(sampling_start + start), round(
            max(
                0.5,
                to_percent(sampling_start + start + length) - to_percent(sampling_start + start),
            ),
            2,
        )

    gaps = [
        (get_nested_number(gap, "start"), get_nested_number(gap, "seconds"))
        for gap in as_list(get_nested(facts.get("availability"), "combined", "gaps"))[:50]
    ]
    bands = []
    for allowance in as_list(facts.get("allowed"))[:10]:
        # The allowed length counts from where its outage begins.
        at = get_nested_number(allowance, "at")
        starts = (
            start
            for start, length in gaps
            if start + length >= at and start <= at + get_nested_number(allowance, "within")
        )
        bands.append(bar(next(starts, at), get_nested_number(allowance, "longest")))
    return {
        "steps": [(to_percent((step.at - first).total_seconds()), step) for step in steps],
        "sampled": [bar(0, sampled)] if sampled else [],
        "outage": [bar(*gap) for gap in gaps],
        "allowed": bands,
        "seconds": span,
    }


def list_summary_fields(
    history: DrillHistory, facts: Mapping[str, JSON]
) -> Iterator[tuple[str, str]]:
    """Yield the labels and texts that a reviewer needs to sign the drill off."""
    if isinstance(authorization := facts.get("authorization") or history.authorization, dict):
        yield "authorization", format_authorization(authorization)
    if begin_step := history.find_step("begin") or history.find_step("begin the restore"):
        yield "expected", "; ".join(map(str, as_list(begin_step.extra_fields.get("expected"))))
        yield "proof of the fault", _format_fault_confirmation(history)
        yield "undo", _format_undo(history)


def build_outage_rows(totals: JSON) -> Iterator[list[str]]:
    """Yield a table row of outage figures for each kind of connection."""
    for key, name in _CONNECTION_LABELS.items():
        times = [
            _format_seconds(get_nested(totals, key, figure))
            for figure in ("longest", "total", "first_failure", "last_failure")
        ]
        gaps = [
            _format_outage(gap)
            for gap in as_list(get_nested(totals, key, "gaps"))
            if isinstance(gap, dict)
        ]
        yield [name, *times[:2], "; ".join(gaps) or "none", *times[2:]]


def encode_svg_data_url(svg: JSON) -> str | None:
    """Return the sampler's SVG as a data URL, or None if it is not an SVG or is too large.

    Shown as an image, it cannot run scripts or fetch anything, whatever it contains.
    """
    if not isinstance(svg, str) or not svg.startswith("<svg ") or len(svg) > _MAX_SVG_LENGTH:
        return None
    return f"data:image/svg+xml;base64,{base64.b64encode(svg.encode('utf-8', 'replace')).decode()}"


def _format_fault_confirmation(history: DrillHistory) -> str:
    """Describe how and when a drill confirmed that its injected fault took effect."""
    proved = history.find_step("the fault is proved")
    if proved is None:
        return "none: the fault was not proved"
    return f"{proved.extra_fields.get('seen') or 'observed'}, at {_format_step_time(proved)}"


def _format_undo(history: DrillHistory) -> str:
    """Return a description of when the drill's undo was armed, disarmed and completed."""
    parts = []
    if (armed := history.find_step("arm the undo")) and armed.outcome == "done":
        after = armed.extra_fields.get("after")
        parts.append(
            (
                f"armed on {armed.host} at {_format_step_time(armed)}, to run automatically after "
                f"{after:g} s"
            )
            if isinstance(after, int | float)
            else f"armed on {armed.host}"
        )
        disarmed = history.find_step("disarm the undo")
        parts.append(
            f"disarmed and removed at {_format_step_time(disarmed)}"
            if disarmed and disarmed.outcome == "done"
            else "NOT DISARMED: the timer is still set, or has already fired"
        )
    if no_undo := history.find_step("no undo"):
        parts.append(f"none: {no_undo.reason}")
    if recovery := history.find_step("recovery"):
        parts.append(f"recovery {recovery.outcome} at {_format_step_time(recovery)}")
    if frozen := history.find_step("freeze"):
        parts.append(f"FROZEN at {_format_step_time(frozen)}: nothing was undone")
    return "; ".join(parts) or "none was needed"


def _format_outage(gap: Mapping[str, JSON]) -> str:
    """Format the start, end and failure types of a logged API outage."""
    end = gap.get("end")
    kinds = gap.get("kinds")
    description = ", ".join(map(str, kinds)) if isinstance(kinds, list) else str(kinds)
    until = "ongoing" if end is None else _format_seconds(end)
    return f"{_format_seconds(gap.get('start'))} to {until} ({description})"


def _format_seconds(value: JSON) -> str:
    """Format a number as seconds with two decimals, or return "-" for any other value."""
    return f"{value:.2f} s" if isinstance(value, int | float) else "-"


def _format_step_time(step: LoggedStep) -> str:
    """Format the time of day of a logged drill step in UTC."""
    return f"{step.at:%H:%M:%S}Z"


class RunHistory:
    """All runs of a cluster.

    Attributes:
        reports: The file name of each existing report, by run id.
        records: The records of each run in order, by run id.
        records_by_key: The records of all runs in the log's order, by gate key. Of the gates of
            rolls, it has only those of the roll `roll_id`.
    """

    def __init__(
        self, runs: Sequence[LoggedRun], reports: Mapping[str, str], roll_id: str | None = None
    ) -> None:
        self.runs, self.reports = {run.id: run for run in runs}, reports
        self.records = {run.id: run.records for run in runs}
        self.operators = {run.id: run.start.fields.get("operator") for run in runs if run.start}
        self._all_records = sorted(
            (logged for records in self.records.values() for logged in records),
            key=lambda logged: logged.seq or 0,
        )
        self.records_by_key: dict[str, list[GateRecord]] = {}
        for record in self._all_records:
            if record.roll_id in {None, roll_id}:
                self.records_by_key.setdefault(record.key, []).append(record)

    def get_run_lines(self, record: GateRecord) -> Sequence[LogLine]:
        """Return the log lines of the record's run, or nothing if the gate is read-only."""
        run, gate = self.runs.get(record.run or ""), gates.find_gate(record.gate)
        return (
            run.lines
            if run and gate and (gate.needs_authorization or gate.creates or gate.has_cleanup_stop)
            else ()
        )

    def find_authorizer(self, record: GateRecord) -> str:
        """Return who authorized the gate in the record's run, or an empty string."""
        for line in self.get_run_lines(record):
            scope = as_list(line.fields.get("scope"))
            if line.kind is LineKind.AUTHORIZATION and record.gate in scope:
                return str(line.fields.get("name"))
        # In a long log, the run's other lines are no longer in memory.
        return str(get_nested(record.facts.get("authorization"), "name") or "")

    def list_recent_records(self, key: str) -> list[GateRecord]:
        """Return the gate's last ten records, oldest first, without those where it did not run."""
        return [
            record
            for record in self.records_by_key.get(key, ())
            if record.verdict.supersedes_earlier
        ][-_RECENT_VERDICT_COUNT:]

    def list_verdict_changes(
        self, records: Iterable[GateRecord]
    ) -> list[tuple[GateRecord, Verdict]]:
        """Return each record whose verdict differs from the previous run's, with that verdict."""
        earlier = (
            (
                record,
                [
                    other
                    for other in self.list_recent_records(record.key)
                    if other.run != record.run
                ],
            )
            for record in records
            if record.verdict.supersedes_earlier
        )
        return [
            (record, previous[-1].verdict)
            for record, previous in earlier
            if previous and previous[-1].verdict != record.verdict
        ]

    def group_other_records(self, record: GateRecord) -> list[list[GateRecord]]:
        """Return the gate's other records, newest first, grouping consecutive equal ones."""
        others = (
            other
            for other in reversed(self.records_by_key.get(record.key, ()))
            if other.seq != record.seq
        )
        return [
            list(group)
            for _, group in groupby(others, lambda other: (other.verdict, other.summary))
        ]

    def list_drills(self) -> tuple[list[GateRecord], list[GateRecord]]:
        """Return the latest record of each drill, and separately all earlier ones."""
        drills = {gate.id for gate in gates.list_gates() if gate.drill}
        return _split_latest_and_earlier(
            [
                record
                for record in self._all_records
                if record.gate in drills and record.verdict.supersedes_earlier
            ]
        )

    def list_attestations(self) -> tuple[list[GateRecord], list[GateRecord]]:
        """Return each gate's latest attestation or withdrawal, and the distinct earlier ones."""
        distinct = {
            (
                record.key,
                Attestation.from_facts(record.facts),
                Attestation.from_withdrawal(record),
            ): record
            for record in reversed(self._all_records)
            if record.verdict is Verdict.ATTESTED or record.is_withdrawal
        }
        return _split_latest_and_earlier(
            sorted(distinct.values(), key=lambda record: record.seq or 0)
        )

    def collect_deviations(self) -> dict[str, dict[str, str]]:
        """Return each deviation from the runbook with its gates and when each last recorded it."""
        deviations: dict[str, dict[str, str]] = {}
        for record in self._all_records:
            if record.deviation:
                deviations.setdefault(record.deviation, {})[record.gate] = format_utc(
                    record.started
                )
        for line in (
            entry
            for run in self.runs.values()
            for entry in run.lines
            if entry.kind is LineKind.DEVIATION
        ):
            text, gate = (str(line.fields.get(name) or "") for name in ("deviation", "gate"))
            deviations.setdefault(text, {})[gate] = format_utc(line.time)
        return deviations


def _split_latest_and_earlier(
    records: list[GateRecord],
) -> tuple[list[GateRecord], list[GateRecord]]:
    """Return the last record of each gate key and all the others, both newest first."""
    latest, newest_first = {record.key: record for record in records}, records[::-1]
    return [record for record in newest_first if latest[record.key] is record], [
        record for record in newest_first if latest[record.key] is not record
    ]
