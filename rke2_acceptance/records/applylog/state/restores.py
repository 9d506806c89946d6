"""Combines the runs of each restore into one summary, for its report and its JSON output."""

import re
from contextlib import suppress
from copy import copy
from dataclasses import dataclass, field
from datetime import datetime
from typing import Annotated, Final, Literal

import msgspec

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.records.applylog.legacy_text import infer_attempt_fields, infer_progress
from rke2_acceptance.records.applylog.record import (
    GateRecord,
    LineKind,
    LogLine,
    list_or_empty,
)
from rke2_acceptance.records.applylog.restore import (
    ACCEPTED,
    COMMANDS,
    HEADLINE,
    OPEN_RESTORE,
    OUTCOME,
    PROGRESS,
    RESTORE_ID,
    list_rows,
)
from rke2_acceptance.records.applylog.state.history import parse_gate_record
from rke2_acceptance.records.applylog.state.valid_records import get_line_identity

Time = Annotated[datetime, msgspec.Meta(tz=True)]
RestoreState = Literal["open", "restored", "abandoned", "replaced", "ended"]
_STEP_OF_GATE: Final = re.compile(r"restore\.(\w+)\.[\w-]+")
_STATES_BY_OUTCOME: Final[dict[str, RestoreState]] = {
    "restored": "restored",
    "abandoned": "abandoned",
}
_INTERRUPTING_MILESTONES: Final = frozenset({"stopping", "stopped", "reset"})


class Statement(msgspec.Struct):
    """A decision about a risk or a node. `text` has the person's name and the reason."""

    kind: Literal["accepted", "off", "destroyed"]
    subject: str
    text: str


class AttemptSummary(msgspec.Struct):
    """What is being restored, and on whose authority. What is not known is null."""

    id: str
    server: str | None = None
    rollback_version: str | None = None
    snapshot_file: str | None = None
    snapshot_sha256: str | None = None
    snapshot_taken_at: Time | None = None
    began_by: str | None = None
    authorized_by: str | None = None
    authorized_until: Time | None = None
    replaces: list[str] = []
    statements: list[Statement] = []
    keeps_data: bool = False
    restart_round: int = 0


class NodeProgress(msgspec.Struct):
    """A node. `milestones` has the time of each main step, by the workstation's clock."""

    name: str
    role: Literal["server", "agent"]
    state: Literal["observed", "off", "unknown"]
    version: str | None = None
    unit_state: str | None = None
    is_guarded: bool | None = None
    has_database: bool | None = None
    has_reset_flag: bool | None = None
    is_api_ready: bool | None = None
    etcd_voters: list[str] = []
    milestones: dict[str, Time] = {}


class NextStep(msgspec.Struct):
    """What a restore or a FREEZE needs next. Only `restore next` prints a restore's commands."""

    kind: Literal["action", "wait", "stop", "done"]
    description: str
    nodes: list[str] = []


class Progress(msgspec.Struct):
    """What one step has observed.

    Attributes:
        is_api_ready: It is None if no server has answered.
        is_over: Whether the attempt has ended, from this workstation or from another.
        outcomes: How each earlier restore has ended according to the servers, by its id.
    """

    attempt: AttemptSummary | None = None
    observed_at: Time | None = None
    is_api_ready: bool | None = None
    nodes: list[NodeProgress] = []
    kept: list[str] = []
    next: NextStep | None = None
    is_over: bool = False
    outcomes: dict[str, Literal["restored", "abandoned"]] = {}


class RestoreEvent(msgspec.Struct):
    """A decision of a person, or the result of a step."""

    at: datetime
    operator: str
    run: str
    text: str
    is_problem: bool = False


@dataclass(slots=True)
class Outage:
    """The times between which the API may have been down.

    Attributes:
        ready_before: The latest time before the outage at which it was known to be ready.
        noticed_at: When a step first found it down, or found that a server had been stopped.
        ready_again: Since when every step has found it ready.
    """

    ready_before: datetime | None = None
    noticed_at: datetime | None = None
    ready_again: datetime | None = None


@dataclass(slots=True)
class LoggedRestore:
    """What this log knows about one restore. A colleague's steps show only in the milestones.

    Attributes:
        state: It is `ended` if the restore is no longer open and this log does not show why.
        problems: What the latest step has found, unless that step was only a `status`.
    """

    attempt: AttemptSummary
    first_seen: datetime
    last_seen: datetime
    state: RestoreState = "open"
    ended_at: datetime | None = None
    replaced_by: str | None = None
    has_reset: bool = False
    loss: list[str] = field(default_factory=list)
    kept: list[str] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    nodes: dict[str, NodeProgress] = field(default_factory=dict)
    events: list[RestoreEvent] = field(default_factory=list)
    outage: Outage = field(default_factory=Outage)

    @property
    def stopped_at(self) -> datetime | None:
        """Return when the first server began to stop, or None if that is not known."""
        servers = [node.milestones for node in self.nodes.values() if node.role == "server"]
        # The script of release 0.4.0 marks only the end of a stop.
        if any("stopped" in times and "stopping" not in times for times in servers):
            return None
        return min((times["stopping"] for times in servers if "stopping" in times), default=None)

    @property
    def has_restarted_containers(self) -> bool:
        """Return whether it has stopped or reset a server, and so has disrupted the cluster."""
        return self.has_reset or self.stopped_at is not None

    def end(self, state: RestoreState, at: datetime) -> None:
        """Record how the restore has ended, unless that is known already."""
        if self.state in {"open", "ended"}:
            self.state = state
            self.ended_at = self.ended_at or at
            self.has_reset |= state == "restored"
            # The last problem of a replaced restore is the reason for replacing it.
            if state != "replaced":
                self.problems = []

    def add_event(self, event: RestoreEvent) -> None:
        """Add an event, unless it only repeats the previous one."""
        previous = [(last.operator, last.text) for last in self.events[-1:]]
        if (event.operator, event.text) not in previous:
            self.events.append(event)

    def add_progress(self, progress: Progress, at: datetime) -> None:
        """Add an observation, and keep what only the earlier ones knew."""
        if progress.attempt and progress.attempt.id != self.attempt.id:
            return
        if progress.attempt:
            fields = msgspec.structs.asdict(progress.attempt)
            known = {name: value for name, value in fields.items() if value}
            # A statement can be withdrawn, but only a step that has the whole attempt shows that.
            if progress.attempt.authorized_by:
                known["statements"] = progress.attempt.statements
            self.attempt = msgspec.structs.replace(self.attempt, **known)
        new_milestones: set[str] = set()
        for node in progress.nodes:
            earlier = self.nodes[node.name].milestones if node.name in self.nodes else {}
            if node.role == "server":
                new_milestones |= node.milestones.keys() - earlier.keys()
            node.milestones |= earlier
            self.nodes[node.name] = node
        self.has_reset |= "reset" in new_milestones
        if progress.nodes:
            # Only a node that was observed can show that a copy is gone.
            observed = {node.name for node in progress.nodes if node.state == "observed"}
            unchecked = [text for text in self.kept if text.partition(":")[0] not in observed]
            self.kept = list(dict.fromkeys([*progress.kept, *unchecked]))
        if self.state == "open":
            self._update_outage(progress, new_milestones, at)

    def _update_outage(self, progress: Progress, new_milestones: set[str], at: datetime) -> None:
        """Move the bounds of the outage, which may have begun and ended between two steps."""
        outage = self.outage
        if progress.is_api_ready is False or new_milestones & _INTERRUPTING_MILESTONES:
            if outage.ready_before and self.stopped_at and not outage.noticed_at:
                outage.ready_before = max(outage.ready_before, self.stopped_at)
            outage.noticed_at = outage.noticed_at or at
            outage.ready_again = None
        if progress.is_api_ready and outage.noticed_at:
            outage.ready_again = outage.ready_again or at
        elif progress.nodes and not progress.attempt and not outage.noticed_at:
            # A colleague has ended the restore, and may have stopped the servers before that.
            outage.ready_before = None
        elif progress.is_api_ready:
            outage.ready_before = progress.observed_at or at


@dataclass(slots=True)
class _StepRun:
    """A run of one step, with the lines that have not been assigned to a restore yet."""

    step: str
    operator: str
    lines: list[LogLine] = field(default_factory=list)


def get_restore_step(run_start: LogLine) -> str | None:
    """Return the step of a restore that a `run-start` line begins, or None for any other run."""
    first_gate = next(iter(list_or_empty(run_start.fields.get("gates"))), "")
    match = _STEP_OF_GATE.fullmatch(str(first_gate))
    return match[1] if match else None


class RestoreHistory:
    """The restores of a log.

    Attributes:
        by_id: The restores, in the order in which the log first mentions them.
        by_run: The restore to which each run belongs.
        latest: The restore of the latest such run.
    """

    def __init__(self) -> None:
        self.by_id: dict[str, LoggedRestore] = {}
        self.by_run: dict[str, LoggedRestore] = {}
        self.latest: LoggedRestore | None = None
        self._unfinished: dict[str, _StepRun] = {}
        self._identity: str | None = None
        self._ids_of_earlier_clusters: set[str] = set()

    def find_restored_snapshot(self) -> LoggedRestore | None:
        """Return the latest restore that has brought a snapshot back on the present cluster."""
        restored = [
            restore
            for restore in self.by_id.values()
            if restore.state == "restored" and not restore.attempt.keeps_data
            if restore.attempt.id not in self._ids_of_earlier_clusters
        ]
        return restored[-1] if restored else None

    def add_line(self, line: LogLine) -> None:
        """Add the next line of the log. Only its end shows to which restore a run belongs."""
        if identity := get_line_identity(line):
            if self._identity not in {None, identity}:
                self._ids_of_earlier_clusters = set(self.by_id)
            self._identity = identity
        if line.kind is LineKind.RUN_START:
            self._start_run(line)
        elif self.latest and (outcome := line.fields.get(OUTCOME)):
            state = _STATES_BY_OUTCOME.get(str(outcome), "ended")
            self.latest.end(state, line.time)
        elif run := self._unfinished.get(line.run):
            run.lines.append(line)
            if line.kind is LineKind.RUN_END:
                self._assign_lines(self._unfinished.pop(line.run))

    def _start_run(self, line: LogLine) -> None:
        """Begin to collect the lines of a run, if it is a step of a restore."""
        if step := get_restore_step(line):
            # What a killed run has accepted still counts, unless that run was a `before`.
            for earlier in self._unfinished.values():
                has_opened = any(OPEN_RESTORE in other.fields for other in earlier.lines)
                if earlier.lines and (earlier.step != "before" or has_opened):
                    self._assign_lines(earlier)
            self._unfinished[line.run] = _StepRun(step, str(line.fields.get("operator")))

    def _assign_lines(self, run: _StepRun) -> None:
        """Add the run's lines to the restore that they name, or else to the open one."""
        at = run.lines[-1].time
        records = list(filter(None, map(parse_gate_record, run.lines)))
        observations = list(filter(None, map(get_progress, records)))
        attempts = [progress.attempt for progress in observations if progress.attempt]
        restore = self.latest if self.latest and self.latest.state == "open" else None
        if attempts:
            is_over = any(progress.is_over for progress in observations)
            restore = self._find_or_open(attempts[-1], run, is_over=is_over)
        if restore:
            self.latest = restore
            self.by_run[run.lines[0].run] = restore
            if restore.state == "open":
                restore.last_seen = at
            for line in run.lines:
                _add_run_line(restore, run, line)
            if outcome := _find_outcome(restore, run, records, observations):
                restore.end(outcome, at)
            _add_result(restore, run, records, at)
        run.lines.clear()

    def _find_or_open(
        self, attempt: AttemptSummary, run: _StepRun, *, is_over: bool
    ) -> LoggedRestore:
        """Return the attempt's restore. One that opens ends those that were open."""
        at = run.lines[0].time
        restore = self.by_id.get(attempt.id)
        if restore is None:
            restore = LoggedRestore(attempt, at, at)
            self.by_id[attempt.id] = restore
        elif restore.state == "replaced" and run.step == "status":
            # The nodes keep the replaced restore until its successor has guarded them.
            return self.latest or restore
        elif is_over or restore.state not in {"replaced", "ended"}:
            return restore
        restore.state = "open"
        restore.ended_at = None
        restore.replaced_by = None
        for other in self.by_id.values():
            if other is restore:
                continue
            if other.attempt.id in attempt.replaces:
                if other.state == "open" and not other.outage.ready_again:
                    restore.outage = copy(other.outage)
                other.replaced_by = other.replaced_by or attempt.id
                other.end("replaced", at)
            elif other.state == "open":
                other.end("ended", at)
        return restore


def _find_outcome(
    restore: LoggedRestore, run: _StepRun, records: list[GateRecord], observations: list[Progress]
) -> RestoreState | None:
    """Return how the restore has ended according to this run, or None if it is still open."""
    passed_gates = {record.gate for record in records if record.verdict is Verdict.PASS}
    if "restore.after.complete" in passed_gates:
        return "restored"
    has_logged_end = any(line.fields.get(OPEN_RESTORE) == "" for line in run.lines)
    is_taken_back = run.step == "abandon" and not restore.has_reset
    progress = observations[-1] if observations else Progress()
    if not progress.nodes:
        # Release 0.4.0 logged an end only in the step that brought it about.
        return ("abandoned" if is_taken_back else "ended") if has_logged_end else None
    outcome = progress.outcomes.get(restore.attempt.id)
    if progress.attempt:
        default: RestoreState = "abandoned" if is_taken_back else "ended"
        return (outcome or default) if progress.is_over else None
    are_all_observed = all(node.state == "observed" for node in progress.nodes)
    return outcome or ("ended" if has_logged_end or are_all_observed else None)


def get_progress(record: GateRecord) -> Progress | None:
    """Return what a gate has observed, or None if it has nothing that this release can read."""
    with suppress(msgspec.ValidationError):
        return msgspec.convert(record.facts.get(PROGRESS) or infer_progress(record), Progress)
    return None


def _add_run_line(restore: LoggedRestore, run: _StepRun, line: LogLine) -> None:
    """Add an observation, an authorization or a decision to the restore."""
    at = line.time
    fields = line.fields
    text = ""
    if (record := parse_gate_record(line)) and (progress := get_progress(record)):
        restore.add_progress(progress, at)
    elif line.kind is LineKind.AUTHORIZATION:
        restore.attempt.authorized_by = str(fields.get("name"))
        text = f"{fields.get('name')} authorized the restore until {fields.get('until')}."
    elif line.kind is LineKind.STEP:
        restore.has_reset |= RESTORE_ID in fields
        if "name" in fields:
            text = f"{fields['name']} decided to {fields.get('step')}: {fields.get('why')}"
        elif OPEN_RESTORE not in fields:
            text = f"`{run.step}` recorded: {fields.get('step')}"
    if text:
        restore.add_event(RestoreEvent(at, run.operator, line.run, text))


def _add_result(
    restore: LoggedRestore, run: _StepRun, records: list[GateRecord], at: datetime
) -> None:
    """Add what the step has printed to the restore."""
    if run.step == "status" or not records:
        return
    problems = [
        f"{record.gate} {record.verdict}: {record.summary}"
        for record in records
        if record.verdict in {Verdict.FAIL, Verdict.UNKNOWN} and ACCEPTED not in record.facts
    ]
    headline = "".join(str(record.facts.get(HEADLINE, "")) for record in records)
    run_id = run.lines[0].run
    if headline:
        verb = "printed" if any(COMMANDS in record.facts for record in records) else "reported"
        text = f"`{run.step}` {verb}: {headline}"
        restore.add_event(RestoreEvent(at, run.operator, run_id, text))
    for problem in problems:
        restore.add_event(RestoreEvent(at, run.operator, run_id, problem, is_problem=True))
    if restore.state == "open" or run.step == "after":
        restore.problems = problems
    if not restore.nodes:
        restore.kept = list_rows(records, "kept") or restore.kept
    if run.step == "before" and headline:
        _add_before(restore, run, records)


def _add_before(restore: LoggedRestore, run: _StepRun, records: list[GateRecord]) -> None:
    """Add what only a `before` that has passed knows."""
    # After the stop, the loss can no longer be listed. After the reset, it would seem to be small.
    if not restore.has_reset and not (restore.loss and restore.outage.noticed_at):
        restore.loss = [*list_rows(records, "loss"), *list_rows(records, "pods")]
    fields = infer_attempt_fields(records, restore.attempt.began_by, run.operator)
    restore.attempt = msgspec.structs.replace(restore.attempt, **fields)
