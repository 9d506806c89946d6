"""The thresholds of the health checks for workloads, storage and the Kubernetes API."""

from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class ClusterLimits:
    """These are keys of the inventory's `limits` table. Times are in seconds."""

    transition: float = 900.0
    """Health: how long a rollout, a pod's start or a sync may take before it is a finding."""
