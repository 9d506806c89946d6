"""Tracks open undos: those that failed, and those of drills whose run was killed.

A gate's verdict shows neither. A killed run never wrote one, and the gate may have passed on
another day while the drill's changes are still in place.

An attestation cannot settle an undo. Only a check can: a later run or `--clear-latch` finds the
cluster healthy, or the drill runs again and passes.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from rke2_acceptance import gates
from rke2_acceptance.applylog.active_drills import RunningDrill
from rke2_acceptance.applylog.canonical_json import parse_timestamp
from rke2_acceptance.applylog.escaping import to_single_line
from rke2_acceptance.applylog.record import GateRecord, LineKind, LogLine, list_or_empty
from rke2_acceptance.applylog.state.unfinished_drills import UnfinishedDrill, find_unfinished_drills
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.queries.milestones import INSPECTED_AFTERWARDS, LOCKING

UNDO_SUFFIX = ".undo"  # appended to a drill's id to name the record of its undo
UNDO_TITLE = "the drill's changes are undone"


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
    """

    running_drills: Sequence[RunningDrill] = ()
    _locks: LeftoverLocks | None = None
    _failed: dict[str, GateRecord] = field(default_factory=dict)
    _steps: dict[str, list[LogLine]] = field(default_factory=dict)
    _last_pass_seqs: dict[str, int] = field(default_factory=dict)
    _verdict_seqs_by_run: dict[str, dict[str, int]] = field(default_factory=dict)
    _last_recovered_seq: int = 0

    def add_line(self, line: LogLine, record: GateRecord | None, identity: str | None) -> None:
        """Update the state with the next line, its gate record if any, and the current identity."""
        get_field = line.fields.get
        self._track_locks(line)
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
        if line.kind is LineKind.STEP and get("step") == INSPECTED_AFTERWARDS:
            locks = LeftoverLocks(
                to_single_line(str(get("gate"))),
                to_single_line(str(get("lock_of", ""))),
                get("latch") is True,
            )
            self._locks = locks if _confirms_recovery(line) else None
        elif line.kind is LineKind.STEP and (get("step"), get("state")) == (LOCKING, "done"):
            self._locks = None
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
        verdict_seq = self._verdict_seqs_by_run.get(drill.run, {}).get(drill.gate, 0)
        # A drill's verdict settles it, unless it is frozen or its run was killed before it could
        # log a failed undo.
        reported_seq = 0 if drill.is_frozen or not drill.run_ended else verdict_seq
        settled_seq = max(
            self._last_recovered_seq, self._last_pass_seqs.get(drill.gate, 0), reported_seq
        )
        recovered = drill.recovered or any(map(_confirms_recovery, drill.checks))
        return drill.made_changes and not recovered and settled_seq < drill.steps[-1].seq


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
        summary = f"{drill}; not recovered at {parse_timestamp(check.at):%Y-%m-%d %H:%M:%S}Z"
        problems = list_or_empty(check.fields.get("problems"))
    return GateRecord(
        gate=to_single_line(drill.gate + UNDO_SUFFIX),
        node=None,
        verdict=Verdict.UNKNOWN,
        summary=summary,
        found={"findings": [{"seen": summary, "rows": problems}]} if problems else {},
        started=parse_timestamp(last.at),
        seconds=0.0,
        title=UNDO_TITLE,
        section=gate.section if gate else None,
        stop=gate.stop if gate else None,
        seq=last.seq,
        run=drill.run,
    )
