"""The thresholds of the health checks for workloads, storage and the Kubernetes API."""

from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class ClusterLimits:
    """These are keys of the inventory's `limits` table. Times are in seconds."""

    transition: float = 900.0
    """Health: how long a rollout, a pod's start or a sync may take before it is a finding."""
    pod_restarts: int = 2
    """Health: restarts of one container in 24 hours that are only a warning; more fail."""
    node_flaps: int = 2
    """Health: how often a node may become Ready again in 24 hours; a reboot does so once."""
    leader_lease_age: float = 15.0
    """Health: a leader's Lease that is older has expired (Kubernetes' default lease duration)."""
    stuck_deletion: float = 3600.0
    """Health: a namespace or a released volume that is not deleted by then is a warning."""
    neglected: float = 86400.0
    """Health: a stuck deletion, or a CronJob whose runs all fail, fails after this long."""
    job_duration: float = 43200.0
    """Health: a Job without a deadline that runs longer is a warning (KubeJobNotCompleted)."""
    volume_free_warning_percent: float = 15.0
    """Health: less free space or inodes in a volume is a warning (kubernetes-mixin's value)."""
    volume_free_percent: float = 3.0
    """Health: less free space or inodes in a volume fails (kubernetes-mixin's value)."""
    webhook_ca_days: float = 21.0
    """Health: days that a webhook's CA must have left; cert-manager renews with 30 left."""
    quota_used_percent: float = 90.0
    """Health: a ResourceQuota that is used beyond this is a warning (KubeQuotaAlmostFull)."""
    quota_overcommit_percent: float = 150.0
    """Health: how much of the cluster's CPU or memory all quotas together may promise."""
    node_pods_percent: float = 95.0
    """Health: a node that uses more of its pod capacity is a warning (KubeletTooManyPods)."""
    kubelet_request: float = 5.0
    """Health: one request to a kubelet through the API server; a healthy one answers at once."""
    parallel_kubelets: int = 8
    """Health: how many kubelets are queried at once, to be light on the API server."""
    pleg_relist: float = 10.0
    """Health: a kubelet's listing of its containers is slow beyond this (kubernetes-mixin)."""
    pod_sync: float = 60.0
    """Health: a kubelet's start or update of a pod is slow beyond this (kubernetes-mixin)."""
    kubelet_slow_percent: float = 1.0
    """Health: the share of a day's listings or pod starts that may be slow (99th percentile)."""
    api_error_percent: float = 1.0
    """Health: the share of a day's API requests that may return a 5xx status."""
    api_terminated_percent: float = 20.0
    """Health: the share of a day's requests that an API server may terminate under load."""
    aggregated_api_errors: int = 10
    """Health: how often aggregated APIs may be unavailable in 24 hours; a rollout causes a few."""
