"""The undos that are open: those that failed, and those of drills whose run was killed.

Neither is seen in the verdict of its gate, which a killed run never wrote, and which may have
passed on another day: what the drill changed may be changed still.

Nobody's word settles one, only a look: a later run or `--clear-latch` finds the cluster whole, or
the drill is measured again and holds.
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

UNDO_SUFFIX = ".undo"  # ends the name of an undo's record, behind its drill's
UNDO_TITLE = "what the drill changed is brought back"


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
    """What the lines read so far tell of undos.

    Attributes:
        running_drills: The drills whose undo is not due yet. The lines cannot tell that, so
            whoever shows the present state of the log fills it in.
    """

    running_drills: Sequence[RunningDrill] = ()
    _locks: LeftoverLocks | None = None
    _failed: dict[str, GateRecord] = field(default_factory=dict)
    _steps: dict[str, list[LogLine]] = field(default_factory=dict)
    _last_pass_seqs: dict[str, int] = field(default_factory=dict)
    _verdict_seqs_by_run: dict[str, dict[str, int]] = field(default_factory=dict)
    _last_recovered_seq: int = 0

    def add_line(self, line: LogLine, record: GateRecord | None, identity: str | None) -> None:
        """Take the next line in, what it says of a gate, and the identity bound by then."""
        said = line.fields.get
        self._track_locks(line)
        if record:
            self._add_verdict(record, line, identity)
        elif line.kind is LineKind.LATCH and said("whole") is True:
            self._failed.clear()
            self._last_recovered_seq = line.seq
        elif line.kind is LineKind.STEP and (said("step") == INSPECTED_AFTERWARDS or said("freed")):
            self._steps.get(str(said("of")), []).append(line)
            if said("step") == INSPECTED_AFTERWARDS and _confirms_recovery(line):
                self._failed.pop(f"{said('gate')}{UNDO_SUFFIX}", None)
        elif line.kind in {LineKind.STEP, LineKind.RUN_START, LineKind.RUN_END}:
            self._steps.setdefault(line.run, []).append(line)
            if line.kind is LineKind.RUN_END and not self._list_open_drills_in_run(line.run):
                del self._steps[line.run]
                self._verdict_seqs_by_run.pop(line.run, None)

    @property
    def frozen(self) -> tuple[GateRecord, ...]:
        """A record of the restore whose reset was sent, and that has not ended well."""
        return tuple(
            map(
                _build_undo_record,
                [each for each in self._list_open_drills() if each.is_frozen][-1:],
            )
        )

    @property
    def failed(self) -> tuple[GateRecord, ...]:
        """The records of those that failed."""
        return tuple(self._failed.values())

    @property
    def unconfirmed(self) -> tuple[GateRecord, ...]:
        """A record for each that a killed run owes; of one drill the last."""
        found = {
            f"{each.gate}{UNDO_SUFFIX}": each
            for each in self._list_open_drills()
            if not each.is_frozen
        }
        return tuple(
            _build_undo_record(each) for key, each in found.items() if key not in self._failed
        )

    @property
    def leftover_locks(self) -> LeftoverLocks | None:
        """The lock and the latch that the last check found, unless they were removed since."""
        return (
            self._locks if self._locks and (self._locks.lock_holder or self._locks.latch) else None
        )

    def was_checked(self, undo: GateRecord) -> bool:
        """Return whether a later run has checked the cluster after this undo's drill."""
        drills = self._list_open_drills_in_run(undo.run) if undo.run in self._steps else []
        return any(drill.checks for drill in drills if drill.gate + UNDO_SUFFIX == undo.gate)

    def _track_locks(self, line: LogLine) -> None:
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
        # A drill that a statement or a deferral stands for has brought nothing back, nor has one
        # of another cluster, or of nobody knows which.
        if record.verdict is Verdict.PASS and record.identity == identity:
            self._failed.pop(record.gate + UNDO_SUFFIX, None)
            self._last_pass_seqs[record.gate] = line.seq
        self._verdict_seqs_by_run.setdefault(line.run, {})[record.gate] = line.seq
        if record.gate.endswith(UNDO_SUFFIX) and record.verdict.supersedes_earlier:
            self._failed[record.gate] = record

    def _list_open_drills(self) -> list[UnfinishedDrill]:
        return [each for run in self._steps for each in self._list_open_drills_in_run(run)]

    def _list_open_drills_in_run(self, run: str) -> list[UnfinishedDrill]:
        return [each for each in find_unfinished_drills(self._steps[run]) if self._is_open(each)]

    def _is_open(self, drill: UnfinishedDrill) -> bool:
        decided = self._verdict_seqs_by_run.get(drill.run, {}).get(drill.gate, 0)
        # Its own line tells of its undo, unless there is none to try, or the next line was lost.
        told = 0 if drill.is_frozen or not drill.run_ended else decided
        settled = max(self._last_recovered_seq, self._last_pass_seqs.get(drill.gate, 0), told)
        recovered = drill.recovered or any(map(_confirms_recovery, drill.checks))
        return drill.made_changes and not recovered and settled < drill.steps[-1].seq


def _confirms_recovery(check: LogLine) -> bool:
    """Return whether a check found the cluster healthy. The lock and the latch may be left."""
    return check.fields.get("state") == "done" or check.fields.get("recovered") is True


def _build_undo_record(drill: UnfinishedDrill) -> GateRecord:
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
