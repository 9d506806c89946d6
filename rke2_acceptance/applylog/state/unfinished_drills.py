"""Finds the drills that the log shows as started but not as finished."""

from collections.abc import Iterable
from dataclasses import dataclass

from rke2_acceptance.applylog.canonical_json import parse_timestamp
from rke2_acceptance.applylog.record import LineKind, LogLine
from rke2_acceptance.queries import milestones
from rke2_acceptance.queries.requests import KUBERNETES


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

    def _list_field_values(self, name: str, **filters: str) -> list[object]:
        """Return the field `name` of each step whose other fields match the filters."""
        return [
            line.fields.get(name) for line in self.steps if filters.items() <= line.fields.items()
        ]

    @property
    def made_changes(self) -> bool:
        """Return whether the drill may have changed anything besides taking the lock."""
        return any(
            step != milestones.LOCKING for step in self._list_field_values("step", state="sending")
        )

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
        return any(_marks_drill_end(line) for line in self.steps)

    @property
    def is_frozen(self) -> bool:
        """Return whether this restore may have begun its reset, so nothing may be started."""
        states = self._list_field_values("state", step=milestones.RESET)
        return "sending" in states and "not sent" not in states and not self.servers_released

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
            f"`{step}`{where}, {state}, at {parse_timestamp(last.at):%Y-%m-%d %H:%M:%S}Z"
        )


def find_unfinished_drills(lines: Iterable[LogLine]) -> list[UnfinishedDrill]:
    """Return the drills of all runs that the log does not show as finished, oldest first."""
    steps: dict[tuple[str, str], list[LogLine]] = {}
    checks: dict[tuple[str, str], list[LogLine]] = {}
    operators: dict[str, str] = {}
    ended, freed, finished = set(), set(), set()
    for line in lines:
        if line.kind is LineKind.RUN_START:
            operators[line.run] = str(line.fields.get("operator"))
        elif line.kind is LineKind.RUN_END:
            ended.add(line.run)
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
        )
        for (run, gate), drill_steps in steps.items()
        if (run, gate) not in finished or last_drills.get(run) == gate
    ]
    return [
        drill
        for drill in drills
        if (drill.made_changes or not drill.run_ended)
        and not any(check.fields.get("state") == "done" for check in drill.checks)
    ]


def _marks_drill_end(line: LogLine) -> bool:
    """Return whether the log line records that a drill completed its final step."""
    final_steps = (milestones.RECOVERED, milestones.RESTORED, milestones.SETTLED)
    return line.fields.get("step") in final_steps and line.fields.get("state") == "done"
