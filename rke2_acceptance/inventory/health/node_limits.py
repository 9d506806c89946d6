"""The thresholds of the health checks for nodes, etcd, snapshots and certificates."""

from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class NodeLimits:
    """These are keys of the inventory's `limits` table. Times are in seconds."""
