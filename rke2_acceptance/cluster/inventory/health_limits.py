"""The thresholds of the health checks for nodes, for the cluster and for its add-ons."""

from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class NodeLimits:
    """These are keys of the inventory's `limits` table. Times are in seconds."""

    certificate_fail_days: float = 30.0
    """A certificate with fewer days left than this fails, in time for a planned restart."""
    certificate_warn_days: float = 120.0
    """A certificate with fewer days left than this is a warning. A restart then renews it."""
    ca_fail_days: float = 365.0
    """A CA with fewer days left than this fails, because new certificates would expire with it."""

    snapshot_grace: float = 3600.0
    """How long after its scheduled time a snapshot may still be missing."""
    snapshot_copy_age: float = 86400.0
    """The maximum age of the off-node copy, unless snapshots are scheduled less often."""

    etcd_quota_percent: float = 80.0
    """How much of its quota etcd's database may use. At 100 %, writes stop."""
    etcd_in_use_percent: float = 50.0
    """A database file is reported as fragmented if less than this share of it is in use."""
    etcd_defragment_bytes: int = 100_000_000
    """A database with less data than this is never reported as fragmented."""
    etcd_slow_percent: float = 1.0
    """The share of etcd's operations that may exceed the latency limits below."""
    etcd_fsync_warn: float = 0.01
    """An fsync that is slower than this is a warning. The default is from etcd's hardware guide."""
    etcd_fsync_fail: float = 0.5
    """An fsync that is slower than this fails. The default is from etcd's own alert."""
    etcd_commit_fail: float = 0.25
    """A commit that is slower than this fails. The default is from etcd's own alert."""
    etcd_request_warn: float = 0.15
    """A request or a round trip that is slower than this is a warning, as in etcd's alerts."""
    etcd_failed_requests_percent: float = 1.0
    """The share of etcd's requests that may fail, as in etcd's own alert."""
    etcd_elections: int = 3
    """More leader elections than this in 24 hours fail. Any election is a warning."""
    etcd_failed_proposals: int = 5
    """How many of etcd's writes may fail in 24 hours. An election loses a few."""
    etcd_slow_applies: int = 10
    """How many requests etcd may apply slowly in 24 hours. Large lists cause a few."""

    disk_free_percent: float = 10.0
    """The share of space and of inodes that must be free. The kubelet evicts at 5 %."""
    disk_forecast_percent: float = 40.0
    """A file system with more free space than this is not reported as filling up."""
    forecast: float = 86400.0
    """A disk or an etcd database that will be full within this time is a warning."""
    memory_available_percent: float = 10.0
    """The share of memory that must be available. RKE2 sets no eviction threshold."""
    service_restarts: int = 2
    """How often systemd may restart RKE2 or keepalived in 24 hours."""
    service_total_restarts: int = 20
    """How many restarts since the boot the first day's runs allow. Joining causes a few."""

    kernel_table_warn_percent: float = 70.0
    """Using more of the conntrack entries, PIDs or file descriptors than this is a warning."""
    kernel_table_fail_percent: float = 90.0
    """Using more of the conntrack entries, PIDs or file descriptors than this fails."""
    network_errors_percent: float = 1.0
    """The share of an interface's packets that may have errors, as in node-mixin."""
    cpu_busy_percent: float = 90.0
    """The daily average of CPU usage above which a node has no reserve."""
    load_per_cpu: float = 2.0
    """The 15-minute load average per CPU above which a node is saturated."""
    major_faults_per_second: float = 500.0
    """The daily average of major page faults above which a node is thrashing."""
    disk_queue_length: float = 10.0
    """The daily average of queued requests above which a disk is saturated."""


@dataclass(frozen=True, kw_only=True)
class ClusterLimits:
    """These are keys of the inventory's `limits` table. Times are in seconds."""

    transition: float = 900.0
    """How long a rollout, a pod's start or a sync may take before it is a finding."""
    pod_restarts: int = 2
    """More restarts of one container than this in 24 hours fail. Any restart is a warning."""
    node_flaps: int = 2
    """How often a node may become Ready again in 24 hours. A reboot counts once."""
    leader_lease_age: float = 15.0
    """The age at which a leader's Lease counts as expired. This is Kubernetes' default."""
    stuck_deletion: float = 3600.0
    """A namespace or a released volume whose deletion takes longer than this is a warning."""
    neglected: float = 86400.0
    """A stuck deletion, or a CronJob whose runs all fail, fails after this long."""
    job_duration: float = 43200.0
    """A Job without a deadline that runs longer than this is a warning (KubeJobNotCompleted)."""
    volume_free_warning_percent: float = 15.0
    """A volume with less free space or inodes than this is a warning, as in kubernetes-mixin."""
    volume_free_percent: float = 3.0
    """A volume with less free space or inodes than this fails, as in kubernetes-mixin."""
    webhook_ca_days: float = 21.0
    """A webhook's CA with fewer days left than this fails. cert-manager renews at 30 days.

    A CA that is valid for less than 89 days needs to have only a tenth of that time left.
    """
    quota_used_percent: float = 90.0
    """A ResourceQuota that is used beyond this is a warning (KubeQuotaAlmostFull)."""
    quota_overcommit_percent: float = 150.0
    """How much of the cluster's CPU or memory all quotas together may promise."""
    node_pods_percent: float = 95.0
    """A node that uses more of its pod capacity than this is a warning (KubeletTooManyPods)."""
    kubelet_request: float = 5.0
    """The timeout for a request to a kubelet through the API server. Raise it on a slow link."""
    parallel_kubelets: int = 8
    """How many kubelets are queried at once. This limits the load on the API server."""
    pleg_relist: float = 10.0
    """How long a kubelet may take to list its containers, as in kubernetes-mixin."""
    pod_sync: float = 60.0
    """How long a kubelet may take to start or update a pod, as in kubernetes-mixin.

    The kubelet's histogram ends at 10 s, so the suite estimates longer times from their sum.
    """
    kubelet_slow_percent: float = 1.0
    """The share of a day's listings or pod starts that may exceed the two limits above."""
    api_error_percent: float = 1.0
    """The share of a day's API requests that may return a 5xx status."""
    api_min_requests: int = 8640
    """Error rates are computed as if there had been at least this many requests in a day.

    A kubelet sends that many just to renew its Lease.
    """
    api_terminated_percent: float = 20.0
    """The share of a day's requests that an API server may terminate under load."""
    aggregated_api_errors: int = 10
    """How often aggregated APIs may be unavailable in 24 hours. A rollout causes a few."""


@dataclass(frozen=True, kw_only=True)
class AddonLimits:
    """These are keys of the inventory's `limits` table. Times are in seconds."""

    pod_addresses_used_percent: float = 80.0
    """How many of a node's pod addresses may be in use. Each pod needs one."""
    cilium_identities_used_percent: float = 80.0
    """How many of Cilium's 65,535 identities may be in use. Each new set of labels needs one."""
    argocd_status_age: float = 900.0
    """How long ago Argo CD may last have compared an Application. It does so every 180 s."""
