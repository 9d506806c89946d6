"""Says how old a logged result is, and whether it is about the cluster that runs now."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.applylog.state.valid_records import get_line_identity

if TYPE_CHECKING:
    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.applylog.state.log_state import LogState


def split_checks_by_cluster(log: LogState) -> tuple[list[GateRecord], list[GateRecord]]:
    """Return the latest results of checks: those of this cluster, and those of a replaced one."""
    identities = [
        (line.seq, identity)
        for line in log.lines
        if (identity := get_line_identity(line)) and not line.is_from_roll
    ]
    last_other = max(
        (seq for seq, identity in identities if identity != log.current.identity), default=0
    )
    replaced_at = min((seq for seq, _ in identities if 0 < last_other < seq), default=0)
    current: list[GateRecord] = []
    replaced: list[GateRecord] = []
    for check in log.checks.values():
        # A check that could not reach its cluster has no identity, so only its age shows which.
        is_replaced = (
            check.identity != log.current.identity
            if check.identity
            else (check.seq or 0) < replaced_at
        )
        (replaced if is_replaced else current).append(check)
    return current, replaced


def format_record_date(record: GateRecord, log: LogState) -> str:
    """Return when a result was recorded, and whether etcd has been restored since."""
    restores = [
        line.seq for line in (log.current.restore_line, log.current.manual_restore_line) if line
    ]
    restored = max(restores, default=0) > (record.seq or 0)
    return f"{record.started:%Y-%m-%d %H:%M}Z{', before the restore' if restored else ''}"
