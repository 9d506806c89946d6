"""The result of `restore status`. These classes define its JSON output and its schema."""

from datetime import datetime

import msgspec

from rke2_acceptance.records.applylog.record import GateRecord
from rke2_acceptance.records.applylog.restore import DRILL_STEP, ROWS
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.applylog.state.restores import (
    AttemptSummary,
    LoggedRestore,
    NextStep,
    NodeProgress,
    Progress,
    RestoreEvent,
    RestoreState,
    get_progress,
)
from rke2_acceptance.records.monitoring.result import Finding, Result
from rke2_acceptance.records.report.restore_summary import compute_max_downtime, describe_downtime


class Downtime(msgspec.Struct):
    """The API's downtime. `max_seconds` is an upper bound, or null if an end is not known."""

    max_seconds: int | None
    began_after: datetime | None
    ended_before: datetime | None
    description: str


class Restore(AttemptSummary, kw_only=True):
    """A restore. Its state is `ended` if it is no longer open and this log does not show why."""

    state: RestoreState
    has_reset: bool
    ended_at: datetime | None
    replaced_by: str | None
    problems: list[str]
    loss: list[str]
    downtime: Downtime
    kept: list[str]
    events: list[RestoreEvent]


class RestoreResult(Result):
    """The result of `restore status`. `restore` is the open restore, or else the latest one."""

    restore: Restore | None = None
    next: NextStep | None = None
    nodes: list[NodeProgress] = msgspec.field(default_factory=list)


def add_restore(result: Result, records: list[GateRecord], log: LogState) -> RestoreResult:
    """Return the result with the restore, its next step and the state of the nodes."""
    progress = next(filter(None, map(get_progress, records)), Progress())
    latest = log.restores.latest
    extended = RestoreResult(
        **msgspec.structs.asdict(result),
        restore=_build_restore(latest) if latest else None,
        next=progress.next,
        nodes=progress.nodes,
    )
    for record in records:
        if DRILL_STEP in record.facts:
            _add_unfinished_drill(extended, record)
    return extended


def _add_unfinished_drill(result: RestoreResult, record: GateRecord) -> None:
    """Add the FREEZE and its next step. It is a warning, because it changes no exit status."""
    step = msgspec.convert(record.facts[DRILL_STEP], NextStep)
    rows = msgspec.convert(record.facts.get(ROWS, []), list[tuple[str, str]])
    instructions = [line for label, line in rows if label in {"run", "next"}]
    code = f"{record.key}.freeze"
    finding = Finding(
        id=code,
        check=record.key,
        code=code,
        subject="",
        level="WARN",
        message=step.description,
        cause=code,
        details=[line for label, line in rows if label not in {"diagnose", "run", "next"}],
        diagnose=[line for label, line in rows if label == "diagnose"],
        fix=instructions,
        since=None,
        waived=False,
        notify=True,
    )
    result.findings.insert(0, finding)
    result.next = NextStep(step.kind, "\n".join([step.description, *instructions]), step.nodes)
    for check in result.checks:
        if check.id == record.key and check.status == "PASS":
            check.status = "WARN"
            check.summary = step.description
    if result.status == "PASS":
        result.status = "WARN"


def _build_restore(logged: LoggedRestore) -> Restore:
    """Return a restore as the JSON output shows it."""
    downtime = Downtime(
        max_seconds=compute_max_downtime(logged),
        began_after=logged.outage.ready_before if logged.outage.noticed_at else None,
        ended_before=logged.outage.ready_again,
        description=describe_downtime(logged),
    )
    return Restore(
        **msgspec.structs.asdict(logged.attempt),
        state=logged.state,
        has_reset=logged.has_reset,
        ended_at=logged.ended_at,
        replaced_by=logged.replaced_by,
        problems=logged.problems,
        loss=[] if logged.state == "abandoned" else logged.loss,
        downtime=downtime,
        kept=logged.kept,
        events=logged.events,
    )
