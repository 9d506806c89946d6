"""The thresholds of the health checks for nodes, for the cluster and for its add-ons."""

from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class NodeLimits:
    """These are keys of the inventory's `limits` table. Times are in seconds."""

    certificate_fail_days: float = 30.0
    """Health: a certificate with fewer days left fails, which leaves time for a planned restart."""
    certificate_warn_days: float = 120.0
    """Health: a certificate warns from this many days left, when a current RKE2 would renew it."""
    ca_fail_days: float = 365.0
    """Health: a CA with fewer days left fails, because it would cut new certificates short."""

    snapshot_grace: float = 3600.0
    """Health: how many seconds after its scheduled time a snapshot may still be missing."""
    snapshot_copy_age: float = 86400.0
    """Health: the maximum age in seconds of the off-node copy, if snapshots are that frequent."""

    etcd_quota_percent: float = 80.0
    """Health: the share of its quota at which etcd's database fails; at 100 % writes stop."""
    etcd_in_use_percent: float = 50.0
    """Health: a database file of which a smaller share is in use is worth defragmenting."""
    etcd_defragment_bytes: int = 100_000_000
    """Health: fragmentation is ignored while fewer bytes than this are in use."""
    etcd_slow_percent: float = 1.0
    """Health: the share of etcd's operations that may exceed a latency limit (99th percentile)."""
    etcd_fsync_warn: float = 0.01
    """Health: the fsync latency in seconds that etcd's hardware guide recommends."""
    etcd_fsync_fail: float = 0.5
    """Health: the fsync latency in seconds at which etcd's own alert fires."""
    etcd_commit_fail: float = 0.25
    """Health: the commit latency in seconds at which etcd's own alert fires."""
    etcd_request_warn: float = 0.15
    """Health: the latency in seconds of requests and peers at which etcd's own alerts fire."""
    etcd_failed_requests_percent: float = 1.0
    """Health: the share of etcd's requests that may fail, as in etcd's own alert."""
    etcd_elections: int = 3
    """Health: more leader elections than this in 24 hours fail; fewer are a warning."""
    etcd_failed_proposals: int = 5
    """Health: how many proposals may fail in 24 hours; an election loses a few."""
    etcd_slow_applies: int = 10
    """Health: how many requests etcd may apply slowly in 24 hours; large lists cause a few."""

    disk_free_percent: float = 10.0
    """Health: the share of space and of inodes that must be free; the kubelet evicts at 5 %."""
    disk_forecast_percent: float = 40.0
    """Health: a file system with a larger share free is not reported as filling up."""
    forecast: float = 86400.0
    """Health: a disk or etcd that will be full within this many seconds is a warning."""
    memory_available_percent: float = 10.0
    """Health: the share of memory that must be available; RKE2 sets no eviction threshold."""
    service_restarts: int = 2
    """Health: how often systemd may restart RKE2 or keepalived in 24 hours."""
    service_total_restarts: int = 20
    """Health: how many restarts of unknown age a first run allows; joining causes a few."""

    kernel_table_warn_percent: float = 70.0
    """Health: the used share of conntrack entries, PIDs or file descriptors that is a warning."""
    kernel_table_fail_percent: float = 90.0
    """Health: the used share of conntrack entries, PIDs or file descriptors that fails."""
    network_errors_percent: float = 1.0
    """Health: the share of an interface's packets that may have errors, as in node-mixin."""
    cpu_busy_percent: float = 90.0
    """Health: the daily average of CPU usage above which a node has no reserve."""
    load_per_cpu: float = 2.0
    """Health: the 15-minute load average per CPU above which a node is saturated."""
    major_faults_per_second: float = 500.0
    """Health: the daily average of major page faults above which a node is thrashing."""
    disk_queue_length: float = 10.0
    """Health: the daily average of queued requests above which a disk is saturated."""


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
    """Health: days that a webhook's CA must have left; cert-manager renews with 30 left.

    A CA that lives for less than 89 days needs at most a tenth of its lifetime.
    """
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
    """Health: a kubelet's start or update of a pod is slow beyond this (kubernetes-mixin).

    The kubelet's histogram ends at 10 s. Slower ones are reported if their total time is so long
    that they may have exceeded this limit.
    """
    kubelet_slow_percent: float = 1.0
    """Health: the share of a day's listings or pod starts that may be slow (99th percentile)."""
    api_error_percent: float = 1.0
    """Health: the share of a day's API requests that may return a 5xx status."""
    api_min_requests: int = 8640
    """Health: fewer requests count as this many in a share; a kubelet's daily lease renewals."""
    api_terminated_percent: float = 20.0
    """Health: the share of a day's requests that an API server may terminate under load."""
    aggregated_api_errors: int = 10
    """Health: how often aggregated APIs may be unavailable in 24 hours; a rollout causes a few."""


@dataclass(frozen=True, kw_only=True)
class AddonLimits:
    """These are keys of the inventory's `limits` table. Times are in seconds."""

    pod_addresses_used_percent: float = 80.0
    """Health: percent of a node's pod addresses in use; a node without any starts no pod."""
    cilium_identities_used_percent: float = 80.0
    """Health: percent of Cilium's 65,535 identities in use; a pod with new labels needs one."""
    argocd_status_age: float = 900.0
    """Health: seconds since Argo CD last compared an Application; it does so every 180 s."""
