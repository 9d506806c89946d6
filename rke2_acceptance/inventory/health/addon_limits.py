"""The thresholds of the health checks for Cilium, Hubble and Argo CD."""

from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class AddonLimits:
    """These are keys of the inventory's `limits` table. Times are in seconds."""
