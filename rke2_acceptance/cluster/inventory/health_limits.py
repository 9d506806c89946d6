"""The thresholds of the health checks for nodes, for the cluster and for its add-ons."""

from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class NodeLimits:
    """These are keys of the inventory's `limits` table. Times are in seconds."""

    certificate_fail_days: float = 30.0
    """Health fails if a certificate expires within this many days.

    That leaves time for a planned restart.
    """
    certificate_warn_days: float = 120.0
    """Health warns if a certificate expires within this many days."""
    ca_fail_days: float = 365.0
    """Health fails if a CA expires within this many days.

    New certificates would expire together with the CA.
    """

    snapshot_grace: float = 3600.0
    """How late a scheduled etcd snapshot may be."""
    snapshot_copy_age: float = 86400.0
    """The maximum age of the newest off-node copy of a snapshot. A less frequent snapshot schedule
    extends this limit.
    """

    etcd_quota_percent: float = 80.0
    """The share of its quota that etcd's database may use. At 100 %, writes stop."""
    etcd_in_use_percent: float = 50.0
    """Health reports etcd's database file as fragmented if data fills less than this share of the
    file.
    """
    etcd_defragment_bytes: int = 100_000_000
    """A database with less data than this is never reported as fragmented."""
    etcd_slow_percent: float = 1.0
    """The share of etcd's operations that may exceed a latency limit, such as `etcd_fsync_warn`."""
    etcd_fsync_warn: float = 0.01
    """Health warns if etcd's fsyncs take longer than this.

    The default is from etcd's hardware guide.
    """
    etcd_fsync_fail: float = 0.5
    """Health fails if etcd's fsyncs take longer than this.

    The default is from etcd's own alert.
    """
    etcd_commit_fail: float = 0.25
    """Health fails if etcd's commits take longer than this.

    The default is from etcd's own alert.
    """
    etcd_request_warn: float = 0.15
    """Health warns if etcd's requests, or round trips between members, take longer than this.

    The default is from etcd's own alerts.
    """
    etcd_failed_requests_percent: float = 1.0
    """The share of etcd's requests that may fail.

    The default is from etcd's own alert.
    """
    etcd_elections: int = 3
    """Health fails if etcd has more leader elections than this in 24 hours. Any election causes a
    warning.
    """
    etcd_failed_proposals: int = 5
    """How many of etcd's writes may fail in 24 hours.

    A few writes fail in every leader election.
    """
    etcd_slow_applies: int = 10
    """How many requests etcd may report as slow to apply in 24 hours.

    Large list requests cause a few slow applies.
    """

    disk_free_percent: float = 10.0
    """The share of disk space and of inodes that must be free. The kubelet evicts pods at 5 %."""
    disk_forecast_percent: float = 40.0
    """A file system with more free space than this is not reported as filling up."""
    forecast: float = 86400.0
    """Health warns if a disk or etcd's database will be full within this time."""
    memory_available_percent: float = 10.0
    """The share of memory that must be available.

    RKE2 sets no eviction threshold for memory.
    """
    service_restarts: int = 2
    """How often systemd may restart RKE2 or keepalived in 24 hours."""
    service_total_restarts: int = 20
    """How many times systemd may have restarted a service since boot. This limit applies only until
    health has tracked the restarts for a day. A lower total above the daily rate warns.

    A node that joins the cluster restarts a few times.
    """

    kernel_table_warn_percent: float = 70.0
    """Health warns if more than this share of the conntrack entries, PIDs or file descriptors is in
    use.
    """
    kernel_table_fail_percent: float = 90.0
    """Health fails if more than this share of the conntrack entries, PIDs or file descriptors is in
    use.
    """
    network_errors_percent: float = 1.0
    """The share of a network interface's packets that may have errors.

    The default is from node-mixin.
    """
    cpu_busy_percent: float = 90.0
    """Health warns if a node's daily average of CPU usage exceeds this."""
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
    """How long a rollout, a pod's start or a similar change may take before health reports it."""
    pod_restarts: int = 2
    """Health fails if a container restarts more often than this in 24 hours. Any restart causes a
    warning.

    Above this many restarts in all, health and the gates also fail for a Ready container whose
    last run was short and has just ended, until it has run for long enough. W-2 applies it to
    the restarts of the Cilium agent.
    """
    node_flaps: int = 2
    """How many times a node may go from NotReady to Ready in 24 hours. A reboot counts once."""
    leader_lease_age: float = 15.0
    """How long a leader may go without renewing its Lease. If the Lease's own duration is longer,
    that duration applies.

    The default is that of Kubernetes.
    """
    stuck_deletion: float = 3600.0
    """Health warns if deleting a namespace or a released volume takes longer than this."""
    neglected: float = 86400.0
    """After this time, a stuck deletion, a failing CronJob or a degraded Longhorn volume is a
    failure instead of a warning.
    """
    job_duration: float = 43200.0
    """Health warns if a Job without a deadline runs longer than this.

    The default is from the alert KubeJobNotCompleted.
    """
    volume_free_warning_percent: float = 15.0
    """Health warns if less than this share of a volume's space or inodes is free.

    The default is from kubernetes-mixin.
    """
    volume_free_percent: float = 3.0
    """Health fails if less than this share of a volume's space or inodes is free.

    The default is from kubernetes-mixin.
    """
    webhook_ca_days: float = 21.0
    """Health fails if a webhook's CA expires within this many days. If the CA's whole lifetime is
    under 89 days, the limit is at most a tenth of that lifetime.

    cert-manager renews a CA 30 days before it expires.
    """
    quota_used_percent: float = 90.0
    """Health warns if more than this share of a ResourceQuota is used.

    The default is from the alert KubeQuotaAlmostFull.
    """
    quota_overcommit_percent: float = 150.0
    """The maximum sum of all ResourceQuotas, as a share of the cluster's CPU or memory."""
    node_pods_percent: float = 95.0
    """Health warns if a node uses more than this share of its pod capacity.

    The default is from the alert KubeletTooManyPods.
    """
    kubelet_request: float = 5.0
    """The timeout for a request to a kubelet through the API server. Raise it on a slow link."""
    parallel_kubelets: int = 8
    """How many kubelets are queried at once.

    This limits the load on the API server.
    """
    pleg_relist: float = 10.0
    """How long a kubelet may take to list its containers.

    The default is from kubernetes-mixin.
    """
    pod_sync: float = 60.0
    """How long a kubelet may take to start or update a pod.

    The default is from kubernetes-mixin. The kubelet's histogram ends at 10 s, so the suite
    estimates longer times from their sum.
    """
    kubelet_slow_percent: float = 1.0
    """The share of a kubelet's operations in a day that may exceed `pleg_relist` or `pod_sync`."""
    api_error_percent: float = 1.0
    """The share of a day's API requests that may return a 5xx status."""
    api_min_requests: int = 8640
    """Error rates are calculated as if there were at least this many API requests a day, so that a
    few errors cause no warning.

    A kubelet sends that many requests just to renew its Lease.
    """
    api_terminated_percent: float = 20.0
    """The share of a day's requests that an API server may terminate under load."""
    aggregated_api_errors: int = 10
    """How many times aggregated APIs, such as metrics-server, may be unavailable in 24 hours.

    A rollout causes a few such errors.
    """


@dataclass(frozen=True, kw_only=True)
class AddonLimits:
    """These are keys of the inventory's `limits` table. Times are in seconds."""

    pod_addresses_used_percent: float = 80.0
    """The share of a node's pod IP addresses that may be in use."""
    cilium_identities_used_percent: float = 80.0
    """The share of Cilium's 65,535 identities that may be in use. Each distinct set of labels uses
    an identity.
    """
    argocd_status_age: float = 900.0
    """The maximum time since Argo CD last compared an Application with Git.

    Argo CD compares each Application every 180 s.
    """
