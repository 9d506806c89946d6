"""What the log says about drills: their steps, which are running or unfinished, and open undos.

In the log, a running drill looks like a killed one, because both have a start and no end. The
difference is whether the run still holds its lock file (see `liveness`).

A gate's verdict shows neither an undo that failed nor the undo of a drill whose run was killed. A
killed run never wrote one, and the gate may have passed on another day while the drill's changes
are still in place.

An attestation cannot settle an undo. Only a check can: a later run or `--clear-latch` finds the
cluster healthy, or the drill runs again and passes. `plain_drills` has the stricter rules for a
user's drills.
"""

import mmap
import os
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from pathlib import Path

from rke2_acceptance.cluster.queries import milestones
from rke2_acceptance.cluster.queries.milestones import INSPECTED_AFTERWARDS, LEFT_BEHIND, LOCKING
from rke2_acceptance.cluster.queries.requests import KUBERNETES
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures import gates
from rke2_acceptance.records.applylog.canonical_json import JSON, encode_canonical
from rke2_acceptance.records.applylog.chain import LOG_FILE
from rke2_acceptance.records.applylog.errors import LedgerError, RecordError
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.liveness import list_live_runs
from rke2_acceptance.records.applylog.private_directory import PrivateDirectory
from rke2_acceptance.records.applylog.record import GateRecord, LineKind, LogLine, list_or_empty

SENDING = "sending"
SUCCESS_OUTCOMES = frozenset({"done", "sent", "ready", "cleared"})
_TEXT_FIELDS = ("step", "host", "state", "command", "why")
_STANDARD_FIELDS = {*_TEXT_FIELDS, "gate", "output", "stales"}
_STEPS_ABOUT_TIMERS = (INSPECTED_AFTERWARDS, milestones.ARMING)

UNDO_SUFFIX = ".undo"  # appended to a drill's id to name the record of its undo
UNDO_TITLE = "the drill's changes are undone"


@dataclass(slots=True)
class LoggedStep:
    """One step, combined from the line written before it was sent and the line with its outcome."""

    at: datetime  # when it was started or observed
    title: str
    host: str
    outcome: str  # `sending` until the log has its outcome
    command: str  # empty for an observation
    reason: str  # what went wrong
    extra_fields: dict[str, JSON]
    output: tuple[str, ...]
    seconds: float | None = None


@dataclass(slots=True)
class DrillHistory:
    """The steps, authorization and samples that one run logged for one gate."""

    steps: tuple[LoggedStep, ...]  # in the order in which they were started
    console_steps: tuple[LoggedStep, ...]  # the lines that the screen showed
    authorization: dict[str, JSON] | None = None
    samples_file: str | None = None
    sha256: str | None = None
    sampled_until: datetime | None = None

    def find_step(self, title: str) -> LoggedStep | None:
        """Return the last step with that title, or None."""
        return next((step for step in reversed(self.steps) if step.title == title), None)


def build_drill_history(record: GateRecord, lines: Iterable[LogLine]) -> DrillHistory:
    """Return the history of a gate's record, given the lines of its run or of the whole log."""
    run_lines = [line for line in lines if record.run in {None, line.run}]
    gate_lines = [line for line in run_lines if line.fields.get("gate") == record.gate]
    steps = parse_steps(line for line in gate_lines if line.kind in {LineKind.STEP, LineKind.LATCH})
    history = DrillHistory(
        steps, tuple(_parse_step(line) for line in gate_lines if line.fields.get("said"))
    )
    for line in run_lines if steps else ():
        if line.kind is LineKind.AUTHORIZATION and record.gate in list_or_empty(
            line.fields.get("scope")
        ):
            history.authorization = line.fields
    for line in gate_lines:
        is_same_node = line.fields.get("node") in (None, record.node)
        if line.kind is LineKind.SAMPLE and "sha256" in line.fields and is_same_node:
            history.samples_file, history.sha256 = (
                _get_text_field(line, "file"),
                _get_text_field(line, "sha256"),
            )
            history.sampled_until = line.time
    return history


def parse_steps(lines: Iterable[LogLine]) -> tuple[LoggedStep, ...]:
    """Return the steps in these `step` lines, each merged with the line that has its outcome.

    If one line completes several steps, the last of them gets the output and the duration.
    """
    steps: list[LoggedStep] = []
    for step in map(_parse_step, lines):
        if step.outcome == SENDING or not (
            completed := [earlier for earlier in steps if _completes_step(step, earlier)]
        ):
            steps.append(step)
            continue
        for started in completed:
            started.outcome = step.outcome
        last = completed[-1]
        last.reason, last.output, last.extra_fields = (
            step.reason,
            step.output,
            last.extra_fields | step.extra_fields,
        )
        last.seconds = (step.at - last.at).total_seconds()
    return tuple(steps)


def _parse_step(line: LogLine) -> LoggedStep:
    """Convert a line of the apply log to the drill step that it records."""
    title, host, outcome, command, reason = (_get_text_field(line, name) for name in _TEXT_FIELDS)
    if title == milestones.SETTLED:
        title = "the change has ended, and its outcome is known"
    extra = {name: value for name, value in line.fields.items() if name not in _STANDARD_FIELDS}
    output = tuple(map(str, list_or_empty(line.fields.get("output"))))
    return LoggedStep(line.time, title, host, outcome, command, reason, extra, output)


def _completes_step(outcome_step: LoggedStep, started_step: LoggedStep) -> bool:
    """Return whether `outcome_step` gives the outcome of `started_step`.

    Their titles must be equal. If `outcome_step` names a command, its command and host must match
    too.
    """
    if started_step.outcome != SENDING or started_step.title != outcome_step.title:
        return False
    return not outcome_step.command or (outcome_step.command, outcome_step.host) == (
        started_step.command,
        started_step.host,
    )


def _get_text_field(line: LogLine, name: str) -> str:
    """Return a field as a string. Lists are joined, and a missing field is empty."""
    if isinstance(value := line.fields.get(name), list):
        return "; ".join(map(str, value))
    return "" if value is None else str(value)


@dataclass(frozen=True, slots=True)
class UnfinishedDrill:
    """A drill after which no recovery was logged, or the last drill of a killed run."""

    run: str
    gate: str
    operator: str
    steps: tuple[LogLine, ...]
    run_ended: bool  # whether its run wrote `run-end`
    servers_released: bool = False  # a restore that never reset, and whose servers run again
    checks: tuple[LogLine, ...] = ()  # what later runs found when they checked the cluster
    is_cleared: bool = False  # whether `--clear-latch` has found the cluster healthy since

    def _list_field_values(self, name: str, **filters: str) -> list[object]:
        """Return the field `name` of each step whose other fields match the filters."""
        return [
            line.fields.get(name) for line in self.steps if filters.items() <= line.fields.items()
        ]

    @property
    def made_changes(self) -> bool:
        """Return whether the drill may have changed anything besides its preparations."""
        sent = self._list_field_values("step", state="sending")
        return any(str(step) not in milestones.PREPARATIONS for step in sent)

    @property
    def has_raised_alarm(self) -> bool:
        """Return whether this is a user's drill whose test has started."""
        return milestones.RUNNING_TEST in self._list_field_values("step", state="sending")

    @property
    def target(self) -> str | None:
        """Return the name of the node that the drill disrupts, or None if it chose none."""
        return next(map(str, self._list_field_values("host", step=milestones.BEGIN)), None)

    @property
    def nodes(self) -> tuple[str, ...]:
        """Return the names of the disrupted nodes: the target, or every server in a restore."""
        guarded = map(str, self._list_field_values("host", step=milestones.GUARDING))
        return tuple(dict.fromkeys(filter(None, [self.target, *guarded])))

    @property
    def acquired_lock(self) -> bool:
        """Return whether the drill got the lock, without which no drill begins."""
        return "done" in self._list_field_values("state", step=milestones.LOCKING)

    @property
    def started_drain(self) -> bool:
        """Return whether the drill may have cordoned its target."""
        return milestones.DRAINING in self._list_field_values("step", state="sending")

    @property
    def changed_api_objects(self) -> bool:
        """Return whether the drill may have changed Kubernetes objects instead of hosts."""
        return KUBERNETES in self._list_field_values("host", state="sending")

    @property
    def recovered(self) -> bool:
        """Return whether the cluster's recovery was logged, so that only the lock may remain."""
        if self.has_raised_alarm:
            # Its test can go on after a recovery, and can call `run_drill` again.
            return self.steps[-1].fields.get("step") == milestones.SETTLED
        return any(_marks_drill_end(line) for line in self.steps)

    @property
    def is_known_recovered(self) -> bool:
        """Return whether the drill itself or a later run has found the cluster recovered."""
        return self.recovered or any(map(_confirms_recovery, self.checks))

    @property
    def is_frozen(self) -> bool:
        """Return whether this restore may have begun its reset, so nothing may be started."""
        states = self._list_field_values("state", step=milestones.RESET)
        has_ended = self.servers_released or self.is_cleared
        return "sending" in states and "not sent" not in states and not has_ended

    @property
    def installed_start_guard(self) -> bool:
        """Return whether this restore may have installed its start guard on the servers."""
        return milestones.GUARDING in self._list_field_values("step")

    def __str__(self) -> str:
        last = self.steps[-1]
        step, state, host = (last.fields.get(key) for key in ("step", "state", "host"))
        where = f" on {host}" if host else ""
        return (
            f"{self.gate} of run {self.run} ({self.operator}) was not finished: last step "
            f"`{step}`{where}, {state}, at {last.time:%Y-%m-%d %H:%M:%S}Z"
        )


def find_unfinished_drills(lines: Iterable[LogLine]) -> list[UnfinishedDrill]:
    """Return the drills of all runs that the log does not show as finished, oldest first."""
    steps: dict[tuple[str, str], list[LogLine]] = {}
    checks: dict[tuple[str, str], list[LogLine]] = {}
    operators: dict[str, str] = {}
    ended, freed, finished = set(), set(), set()
    cleared_seq = 0
    for line in lines:
        if line.kind is LineKind.RUN_START:
            operators[line.run] = str(line.fields.get("operator"))
        elif line.kind is LineKind.RUN_END:
            ended.add(line.run)
        elif line.kind is LineKind.LATCH and line.fields.get("whole") is True:
            cleared_seq = line.seq
        elif line.kind is LineKind.STEP:
            step, gate = line.fields.get("step"), str(line.fields.get("gate"))
            if line.fields.get("freed") is True:
                freed.add(str(line.fields.get("of")))
            if step == milestones.INSPECTED_AFTERWARDS:
                checks.setdefault((str(line.fields.get("of")), gate), []).append(line)
            elif step == milestones.LOCKING or (line.run, gate) in steps:
                steps.setdefault((line.run, gate), []).append(line)
            if _marks_drill_end(line):
                finished.add((line.run, gate))
    # A run that was killed may have left its lock, also after its last drill was over.
    last_drills = {run: gate for run, gate in steps if run not in ended}
    drills = [
        UnfinishedDrill(
            run,
            gate,
            operators.get(run, "unknown"),
            tuple(drill_steps),
            run in ended,
            run in freed,
            tuple(checks.get((run, gate), ())),
            is_cleared=cleared_seq > drill_steps[-1].seq,
        )
        for (run, gate), drill_steps in steps.items()
        if (run, gate) not in finished or last_drills.get(run) == gate
    ]
    return [
        drill
        for drill in drills
        # After a user's drill, all that a later run can check is whether its lock was left.
        if ((drill.made_changes and not drill.has_raised_alarm) or not drill.run_ended)
        and not any(check.fields.get("state") == "done" for check in drill.checks)
    ]


def _marks_drill_end(line: LogLine) -> bool:
    """Return whether the log line records that a drill completed its final step."""
    final_steps = (milestones.RECOVERED, milestones.RESTORED, milestones.SETTLED)
    return line.fields.get("step") in final_steps and line.fields.get("state") == "done"


@dataclass(frozen=True, slots=True)
class RunningDrill:
    """A drill that another process is running.

    Attributes:
        gate: The drill's gate id.
        nodes: The nodes that it disrupts. Empty if it disrupts none or has not chosen one yet.
        operator: Who started the run.
        run: The id of the run.
    """

    gate: str
    nodes: tuple[str, ...]
    operator: str
    run: str

    def __str__(self) -> str:
        where = f" on {', '.join(self.nodes)}" if self.nodes else ""
        return to_single_line(
            f"drill {self.gate} is running{where} (run {self.run} of {self.operator})"
        )


def find_running_drills(folder: Path, current_run: str | None = None) -> list[RunningDrill]:
    """Return the drills that live runs other than `current_run` are running.

    This reads nothing of the log unless another run is alive, and then only back to that run's
    first line. It therefore does not depend on how much of the log the caller has read.
    """
    drills = []
    for run in list_live_runs(folder):
        lines = _read_run_lines(folder, run) if run != current_run else []
        finished_gates = set()
        first_half = None
        for line in lines:
            if line.fields.get("step") == milestones.RUNNING_TEST:
                first_half = line.fields.get("gate") if LEFT_BEHIND in line.fields else None
            if line.kind in {LineKind.GATE, LineKind.CHECK}:
                finished_gates.add(line.fields.get("gate"))
            elif line.fields.get("step") == LOCKING:
                # A drill with a verdict for each host has gone on to the next one.
                finished_gates.discard(line.fields.get("gate"))
        drills += [
            RunningDrill(drill.gate, drill.nodes, drill.operator, run)
            for drill in find_unfinished_drills(lines)
            if drill.gate == first_half
            or (drill.acquired_lock and not drill.recovered and drill.gate not in finished_gates)
        ]
    return drills


def _read_run_lines(folder: Path, run: str) -> list[LogLine]:
    """Return one run's lines, oldest first. A damaged log is reported by its regular reader."""
    lines = []
    # An empty file cannot be mapped, which is a ValueError.
    with (
        suppress(OSError, ValueError, LedgerError),
        PrivateDirectory(folder).open_file(LOG_FILE, os.O_RDONLY) as handle,
        mmap.mmap(handle, 0, access=mmap.ACCESS_READ) as log,
    ):
        for line in _search_backwards(log, encode_canonical({"run": run})[1:-1]):
            if line.run == run:
                lines.append(line)
                if line.kind is LineKind.RUN_START:
                    break
    return lines[::-1]


def _search_backwards(log: mmap.mmap, text: bytes) -> Iterator[LogLine]:
    """Yield the complete lines that contain the text, newest first."""
    end = log.rfind(b"\n") + 1
    while (position := log.rfind(text, 0, end)) >= 0:
        end = log.rfind(b"\n", 0, position) + 1
        with suppress(RecordError):
            yield LogLine.decode(log[end : log.find(b"\n", position)])


@dataclass(frozen=True, slots=True)
class LeftoverLocks:
    """What an unfinished drill left on the bastion, although its cluster has recovered.

    Attributes:
        gate: The drill's gate id.
        lock_holder: The dead run that still holds the lock, or an empty string.
        latch: Whether the latch is still set.
    """

    gate: str
    lock_holder: str
    latch: bool


@dataclass(slots=True)
class UndoTracker:
    """The state of the undos according to the lines read so far.

    Attributes:
        running_drills: The drills whose undo is not due yet. The log does not show that, so the
            code that displays the current state fills it in.
        failed_timers: For each drill whose timer has failed to undo it, the lines that say so and
            what to do, as a later run logged them.
    """

    running_drills: Sequence[RunningDrill] = ()
    failed_timers: dict[str, list[str]] = field(default_factory=dict)
    _locks: LeftoverLocks | None = None
    _held_lock: LeftoverLocks | None = None  # taken by a run that has not logged its end
    _failed: dict[str, GateRecord] = field(default_factory=dict)
    _steps: dict[str, list[LogLine]] = field(default_factory=dict)
    _last_pass_seqs: dict[str, int] = field(default_factory=dict)
    _verdict_seqs_by_run: dict[str, dict[str, int]] = field(default_factory=dict)
    _last_recovered_seq: int = 0

    def add_line(self, line: LogLine, record: GateRecord | None, identity: str | None) -> None:
        """Update the state with the next line, its gate record if any, and the current identity."""
        get_field = line.fields.get
        self._track_locks(line)
        if line.kind is LineKind.STEP and get_field("step") in _STEPS_ABOUT_TIMERS:
            advice = map(str, list_or_empty(get_field("failed_timers")))
            self.failed_timers[str(get_field("gate"))] = list(map(to_single_line, advice))
        if record:
            self._add_verdict(record, line, identity)
        elif line.kind is LineKind.LATCH and get_field("whole") is True:
            self._failed.clear()
            self._last_recovered_seq = line.seq
        elif line.kind is LineKind.STEP and (
            get_field("step") == INSPECTED_AFTERWARDS or get_field("freed")
        ):
            self._steps.get(str(get_field("of")), []).append(line)
            if get_field("step") == INSPECTED_AFTERWARDS and _confirms_recovery(line):
                self._failed.pop(f"{get_field('gate')}{UNDO_SUFFIX}", None)
        elif line.kind in {LineKind.STEP, LineKind.RUN_START, LineKind.RUN_END}:
            self._steps.setdefault(line.run, []).append(line)
            if line.kind is LineKind.RUN_END and not self._list_open_drills_in_run(line.run):
                del self._steps[line.run]
                self._verdict_seqs_by_run.pop(line.run, None)

    @property
    def frozen(self) -> tuple[GateRecord, ...]:
        """Return an undo record for the last restore that sent its reset and did not complete."""
        return tuple(
            map(
                _build_undo_record,
                [drill for drill in self._list_open_drills() if drill.is_frozen][-1:],
            )
        )

    @property
    def failed(self) -> tuple[GateRecord, ...]:
        """Return the logged records of the undos that failed or were inconclusive."""
        return tuple(self._failed.values())

    @property
    def unconfirmed(self) -> tuple[GateRecord, ...]:
        """Return an undo record for each drill that was killed, using its latest run."""
        by_key = {
            f"{drill.gate}{UNDO_SUFFIX}": drill
            for drill in self._list_open_drills()
            if not drill.is_frozen
        }
        return tuple(
            _build_undo_record(drill) for key, drill in by_key.items() if key not in self._failed
        )

    @property
    def leftover_locks(self) -> LeftoverLocks | None:
        """Return the lock and latch that the last check found, unless since removed."""
        return (
            self._locks if self._locks and (self._locks.lock_holder or self._locks.latch) else None
        )

    def was_checked(self, undo: GateRecord) -> bool:
        """Return whether a later run has checked the cluster after this undo's drill."""
        drills = self._list_open_drills_in_run(undo.run) if undo.run in self._steps else []
        return any(drill.checks for drill in drills if drill.gate + UNDO_SUFFIX == undo.gate)

    def _track_locks(self, line: LogLine) -> None:
        """Update from one log line which locks an interrupted drill has left behind."""
        get = line.fields.get
        if self._held_lock and _settles_lock(line, self._held_lock.lock_holder):
            self._held_lock = None
        if line.kind is LineKind.STEP and get("step") == INSPECTED_AFTERWARDS:
            locks = LeftoverLocks(
                to_single_line(str(get("gate"))),
                to_single_line(str(get("lock_of", ""))),
                get("latch") is True,
            )
            # A run that could not reach the cluster has learned nothing about the locks.
            if get("state") != "unknown":
                self._locks = locks if _confirms_recovery(line) else None
        elif line.kind is LineKind.STEP and (get("step"), get("state")) == (LOCKING, "done"):
            self._locks = None
            gate_id = to_single_line(str(get("gate")))
            self._held_lock = LeftoverLocks(gate_id, to_single_line(line.run), latch=False)
        elif self._held_lock and line.kind is LineKind.LATCH and get("whole") is True:
            # Clearing the latch does not release the lock of a killed run.
            self._locks = self._held_lock
        elif self._locks and line.kind is LineKind.LATCH and get("state") == "lock released":
            self._locks = replace(self._locks, lock_holder="")
        elif self._locks and line.kind is LineKind.LATCH and get("state") == "cleared":
            self._locks = replace(self._locks, latch=False)

    def _add_verdict(self, record: GateRecord, line: LogLine, identity: str | None) -> None:
        """Record a gate's verdict: a pass clears its failed undo, and a failed undo is stored."""
        # An attested or deferred drill proves no recovery. Neither does one that ran on another
        # cluster or on an unidentified one.
        if record.verdict is Verdict.PASS and record.identity == identity:
            self._failed.pop(record.gate + UNDO_SUFFIX, None)
            self._last_pass_seqs[record.gate] = line.seq
        self._verdict_seqs_by_run.setdefault(line.run, {})[record.gate] = line.seq
        if record.gate.endswith(UNDO_SUFFIX) and record.verdict.supersedes_earlier:
            self._failed[record.gate] = record

    def _list_open_drills(self) -> list[UnfinishedDrill]:
        """Return the unfinished drills of all runs that still need attention."""
        return [drill for run in self._steps for drill in self._list_open_drills_in_run(run)]

    def _list_open_drills_in_run(self, run: str) -> list[UnfinishedDrill]:
        """Return the unfinished drills of one run that still need attention."""
        return [drill for drill in find_unfinished_drills(self._steps[run]) if self._is_open(drill)]

    def _is_open(self, drill: UnfinishedDrill) -> bool:
        """Return whether the drill made changes that nothing in the log shows to be undone."""
        if drill.has_raised_alarm:
            return False  # `AlarmTracker` reports it.
        verdict_seq = self._verdict_seqs_by_run.get(drill.run, {}).get(drill.gate, 0)
        # A drill's verdict settles it, unless it is frozen or its run was killed before it could
        # log a failed undo.
        reported_seq = 0 if drill.is_frozen or not drill.run_ended else verdict_seq
        settled_seq = max(
            self._last_recovered_seq, self._last_pass_seqs.get(drill.gate, 0), reported_seq
        )
        return (
            drill.made_changes
            and not drill.is_known_recovered
            and settled_seq < drill.steps[-1].seq
        )


def _settles_lock(line: LogLine, holder: str) -> bool:
    """Return whether the line shows that the run's lock is gone, or records what became of it."""
    if line.kind is LineKind.RUN_END:
        return line.run == holder
    if line.fields.get("step") == INSPECTED_AFTERWARDS:
        return _confirms_recovery(line)
    return line.kind is LineKind.LATCH and line.fields.get("state") == "lock released"


def _confirms_recovery(check: LogLine) -> bool:
    """Return whether a check found the cluster healthy. The lock and the latch may be left."""
    return check.fields.get("state") == "done" or check.fields.get("recovered") is True


def _build_undo_record(drill: UnfinishedDrill) -> GateRecord:
    """Return an UNKNOWN undo record that describes a drill which did not finish."""
    gate, last = gates.find_gate(drill.gate), drill.steps[-1]
    summary, problems = f"{drill}; the next run checks the cluster", []
    if drill.is_frozen:
        summary = f"FROZEN after its reset was sent: {drill}"
    elif drill.checks:
        check = drill.checks[-1]
        summary = f"{drill}; not recovered at {check.time:%Y-%m-%d %H:%M:%S}Z"
        problems = list_or_empty(check.fields.get("problems"))
    return GateRecord(
        gate=to_single_line(drill.gate + UNDO_SUFFIX),
        node=None,
        verdict=Verdict.UNKNOWN,
        summary=summary,
        found={"findings": [{"seen": summary, "rows": problems}]} if problems else {},
        started=last.time,
        seconds=0.0,
        title=UNDO_TITLE,
        section=gate.section if gate else None,
        stop=gate.stop if gate else None,
        seq=last.seq,
        run=drill.run,
    )
