"""Tracks the alarm that every drill of a user raises before it starts.

No check of the cluster can show that the changes of such a drill are undone, so a later run never
ends its alarm. The drill's own run does, if it passes or has left nothing, and so does a person's
`--clear-latch`. A drill that leaves a node out of service for a later drill of its run keeps its
alarm until that drill raises its own, so no kill can fall between the two.

A user's drill logs the step `run the drill's test`, with its `host` if it has one. Its state is
`sending` before the fixtures are set up, and afterwards `done` if it passed or left no change, or
else `failed`. From `sending` on, the drill's undo is open and its earlier PASS on that host does
not count. Only `done` for the same gate and host, or a `latch` line with `whole: true`, closes the
undo. If a later run finds that a timer's undo has failed, its step `after an unfinished drill` has
the advice in `failed_timers`.
"""

from dataclasses import dataclass, field

from rke2_acceptance.cluster.queries.milestones import LEFT_BEHIND, RUNNING_TEST
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.messages.text import join_abbreviated
from rke2_acceptance.procedures import gates
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.record import GateRecord, LineKind, LogLine, list_or_empty
from rke2_acceptance.records.applylog.state.drills import UNDO_SUFFIX, UNDO_TITLE


@dataclass(slots=True)
class DrillAlarm:
    """The latest attempt at a user's drill on one host, whose changes may remain.

    Attributes:
        gate: The id of the gate or the custom check.
        host: The host on which it ran, or None if it has one verdict for the cluster.
        start: The line that was logged just before its fixtures were set up.
        run_ended: Whether its run logged its end. A run that did not may have left its lock.
        left_behind: What it has left for a later drill of its run, such as `agent-1 cordoned`.
    """

    gate: str
    host: str | None
    start: LogLine
    run_ended: bool = False
    left_behind: str = ""

    @property
    def key(self) -> str:
        """Return the drill's id, followed by its host if it has one."""
        return f"{self.gate}[{self.host}]" if self.host else self.gate

    def build_undo_record(self) -> GateRecord:
        """Return the UNKNOWN undo record that reports this alarm."""
        gate = gates.find_gate(self.gate)
        outcome = "did not pass" if self.run_ended else "was not finished"
        summary = f"{self.key} {outcome}, so its changes may remain"
        if self.left_behind:
            summary = f"{self.key} has left {self.left_behind}, and no later drill has undone that"
        return GateRecord(
            gate=self.gate + UNDO_SUFFIX,
            node=self.host,
            verdict=Verdict.UNKNOWN,
            summary=summary,
            started=self.start.time,
            seconds=0.0,
            title=UNDO_TITLE,
            section=gate.section if gate else None,
            stop=gate.stop if gate else None,
            seq=self.start.seq,
            run=self.start.run,
        )


@dataclass(slots=True)
class AlarmTracker:
    """The alarms that stand according to the lines read so far, by key and oldest first."""

    by_key: dict[str, DrillAlarm] = field(default_factory=dict)

    def add_line(self, line: LogLine) -> None:
        """Update the state with the next line."""
        fields = line.fields
        if line.kind is LineKind.STEP and fields.get("step") == RUNNING_TEST:
            host = to_single_line(str(fields.get("host") or ""))
            alarm = DrillAlarm(to_single_line(str(fields.get("gate"))), host or None, line)
            if fields.get("state") == "sending":
                if first_half := self.find_first_half(line.run):
                    del self.by_key[first_half.key]
                self.by_key[alarm.key] = alarm
            elif changes := list_or_empty(fields.get(LEFT_BEHIND)):
                left_behind = to_single_line(join_abbreviated(list(map(str, changes))))
                self.by_key.setdefault(alarm.key, alarm).left_behind = left_behind
            elif fields.get("state") == "done":
                self.by_key.pop(alarm.key, None)
        elif line.kind is LineKind.LATCH and fields.get("whole") is True:
            self.by_key.clear()
        elif line.kind is LineKind.RUN_END:
            for alarm in self.by_key.values():
                alarm.run_ended |= alarm.start.run == line.run

    def find_first_half(self, run: str) -> DrillAlarm | None:
        """Return the alarm that a drill of this run has kept for a later one, or None."""
        alarms = (alarm for alarm in self.by_key.values() if alarm.start.run == run)
        return next((alarm for alarm in alarms if alarm.left_behind), None)

    def find_for_undo(self, undo: GateRecord) -> DrillAlarm | None:
        """Return the alarm that the undo record reports, or None if it is another kind of undo."""
        return next((alarm for alarm in self.by_key.values() if alarm.start.seq == undo.seq), None)

    @property
    def undos(self) -> tuple[GateRecord, ...]:
        """Return an undo record for each alarm."""
        return tuple(alarm.build_undo_record() for alarm in self.by_key.values())
