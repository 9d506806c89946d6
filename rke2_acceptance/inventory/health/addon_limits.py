"""The thresholds of the health checks for Cilium, Hubble and Argo CD."""

from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class AddonLimits:
    """These are keys of the inventory's `limits` table. Times are in seconds."""

    pod_addresses_used_percent: float = 80.0
    """Health: percent of a node's pod addresses in use; a node without any starts no pod."""
    cilium_identities_used_percent: float = 80.0
    """Health: percent of Cilium's 65,535 identities in use; a pod with new labels needs one."""
    argocd_status_age: float = 900.0
    """Health: seconds since Argo CD last compared an Application; it does so every 180 s."""
