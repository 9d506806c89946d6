"""The result of `backup verify`. These classes define its JSON output and its schema."""

import msgspec

from rke2_acceptance.records.applylog.backup import SnapshotSummary, get_snapshot_summary
from rke2_acceptance.records.applylog.record import GateRecord
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.monitoring.result import Result


class BackupResult(Result):
    """The result of `backup verify`. `snapshot` is null if the run ended before it had one."""

    snapshot: SnapshotSummary | None = None


def add_snapshot(result: Result, records: list[GateRecord], _log: LogState) -> BackupResult:
    """Return the result with the summary of the snapshot that was verified."""
    summary = get_snapshot_summary(records[0].facts) if records else None
    return BackupResult(**msgspec.structs.asdict(result), snapshot=summary)
