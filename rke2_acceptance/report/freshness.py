"""Says how old a logged result is, and whether it is about the cluster that runs now."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.applylog.counting.book import identity_of

if TYPE_CHECKING:
    from rke2_acceptance.applylog.counting.log import Log
    from rke2_acceptance.applylog.record import GateRecord


def split_checks(log: Log) -> tuple[list[GateRecord], list[GateRecord]]:
    """Return the latest results of checks: those of this cluster, and those of a replaced one."""
    seen = [(line.seq, identity) for line in log.lines if (identity := identity_of(line))]
    last_other = max((seq for seq, identity in seen if identity != log.now.bound), default=0)
    replaced_at = min((seq for seq, _ in seen if 0 < last_other < seq), default=0)
    current: list[GateRecord] = []
    replaced: list[GateRecord] = []
    for check in log.checks.values():
        # A check that could not reach its cluster has no identity, so only its age can tell.
        old = check.identity != log.now.bound if check.identity else (check.seq or 0) < replaced_at
        (replaced if old else current).append(check)
    return current, replaced


def describe_date(record: GateRecord, log: Log) -> str:
    """Return when a result was recorded, and whether etcd has been restored since."""
    restores = [line.seq for line in (log.now.restored, log.now.by_hand) if line]
    restored = max(restores, default=0) > (record.seq or 0)
    return f"{record.started:%Y-%m-%d %H:%M}Z{', before the restore' if restored else ''}"
