"""All timeouts, polling intervals and size limits, each with the source of its default.

Values are in seconds unless the name says otherwise. The inventory's `limits:` table can override
each of them. The prefix "Suite" marks a default that comes from neither the runbook nor the
handbook. `docs/limits.md` is generated from the first paragraph of each docstring.
"""

from dataclasses import dataclass, fields
from typing import Self

from rke2_acceptance.cluster.inventory.health_limits import AddonLimits, ClusterLimits, NodeLimits


class Seconds(float):
    """A number of seconds from the inventory's `limits` table; `key` is `limits.command`."""

    key: str

    def __new__(cls, value: float, key: str = "") -> Self:
        """Create the number; `key` has a default because `copy` passes only the value."""
        seconds = super().__new__(cls, value)
        seconds.key = key
        return seconds

    def __add__(self, other: float) -> float:
        if not isinstance(other, int | float):
            return NotImplemented
        key = f"{self.key} + {other.key}" if isinstance(other, Seconds) else self.key
        return Seconds(float(self) + float(other), key)

    __radd__ = __add__


def format_timeout(seconds: float) -> str:
    """Return `15 s (limits.command)`, or only `15 s` if no inventory key sets the timeout."""
    text = f"{round(seconds, 2):g} s"
    return f"{text} ({seconds.key})" if isinstance(seconds, Seconds) else text


@dataclass(frozen=True, kw_only=True)
class RollLimits:
    """These are keys of the inventory's `limits` table. Times are in seconds."""

    roll_node: float = 1800.0
    """Suite: How long a node may take to pass its gates after you change it. Once the step `next`
    lets you change a node, health tolerates that node's downtime for this long.

    RKE2 itself gives up on replacing its static pods after 30 minutes.
    """
    roll_recovery: float = 600.0
    """Suite: How long the steps `next` and `after` wait for workloads, add-ons and charts to
    recover.
    """
    roll_wait_max: float = 14400.0
    """Suite: Any progress, such as an updated pod, restarts the timeouts `roll_node` and
    `roll_recovery`. This limit caps the total wait of one step.
    """
    roll_poll: float = 5.0
    """Suite: The interval between checks of a node or of the cluster."""
    roll_settle: float = 60.0
    """Suite: How long a changed node must stay healthy before it passes."""
    roll_idle: float = 14400.0
    """Suite: How long `watch` waits for the next node to change, or for the final snapshot."""
    roll_start_max_age: float = 3600.0
    """Suite: The maximum age of the snapshot, and of the result of the step `before`, when you
    begin to change the first node.
    """
    roll_mixed_versions: float = 86400.0
    """Suite: How long health tolerates nodes with different versions after an upgrade has started.
    """
    roll_disk_free_bytes: int = 3 * 2**30
    """Suite: The free space that each node needs for the images of the new RKE2 version."""


@dataclass(frozen=True, slots=True)
class Limits(AddonLimits, ClusterLimits, NodeLimits, RollLimits):
    """The limits of a cluster. The defaults come from the runbook where it specifies one."""

    connect: float = 10.0
    """Suite: The timeout for the TCP connection, SSH handshake and authentication with a host."""
    command: float = 15.0
    """Suite: The timeout for a command on a host, unless a more specific limit applies. Opening its
    SSH session has the same timeout again, and waiting for a free session does not count."""
    etcd: float = 15.0
    """Suite: The timeout for an `etcdctl` call through `kubectl exec`."""
    kubectl: float = 20.0
    """Suite: The timeout for a `kubectl get` on a server."""
    api_request: float = 5.0
    """Suite: The timeout for an API request, including the connection and TLS."""
    ping: float = 15.0
    """Suite: The timeout for a whole `ping -c 3` (runbook gate B, F1)."""
    reconnect_backoff: float = 5.0
    """Handbook 2: The pause before the suite reconnects over SSH.

    The bastion limits the rate of new connections.
    """
    clock_skew: float = 2.0
    """Suite: How far clocks may differ. Health fails if a node's clock is further from the
    workstation's. A gate that compares times from such clocks may be UNKNOWN.
    """
    parallel_commands: int = 8
    """Suite: How many commands on the bastion's connection, and how many API requests, run at once.
    By default, sshd allows ten commands per connection.
    """
    read_cap_bytes: int = 16 * 1024 * 1024
    """Suite: The maximum size of a command's output. The excess is dropped and reported."""
    evidence_cap_bytes: int = 64 * 1024
    """Suite: How much of a command's output the apply log stores. Longer output is saved in a
    separate file.
    """

    vip_settle: float = 10.0
    """Runbook gate C: How long a moving VIP may take to settle on one server."""
    vip_holds: float = 10.0
    """Suite: How long a gate watches the VIP to confirm that it stays on one node.

    keepalived's check can fall and rise once in 10 s.
    """
    vip_poll: float = 1.0
    """Suite: The interval between checks of which node holds the VIP.

    It matches keepalived's advert_int of 1 s.
    """
    vip_failover: float = 10.0
    """Runbook gate C: How long the VIP may take to move to the next server after keepalived is
    stopped.

    The next server is the healthy one with the highest priority.
    """
    api_port_open: float = 600.0
    """Runbook B: How long a starting server may take to open the API's port.

    The runbook uses this timeout for `wait_for 127.0.0.1:6443`.
    """

    outage_longest: float = 10.0
    """Suite: How long the API may be unavailable when a drill stops a server. Only one outage is
    allowed.
    """
    outage_window: float = 15.0
    """Suite: An API outage must end within this time after a drill has stopped a server."""
    outage_watch: float = 60.0
    """Suite: How long a drill leaves a server stopped while it probes the API."""
    outage_lease: float = 40.0
    """Suite: How long the other Ready nodes may take to renew their Leases after a drill has
    stopped a server.

    A kubelet renews its Lease every 10 s, and the Lease expires after 40 s.
    """
    undo_failover: float = 120.0
    """Suite: If drill C.5 has not started keepalived again after this time, a timer on the server
    starts it.
    """
    undo_outage: float = 600.0
    """Suite: If drill C.6 or F6-2 has not started rke2-server again after this time, a timer on the
    server starts it. The value must exceed `outage_watch` plus the drill's waits.
    """
    sampler_interval: float = 0.25
    """Suite: The interval between probes of the API during a drill.

    It is measured from the start of one probe to the start of the next.
    """
    sampler_request: float = 1.0
    """Suite: The timeout for one probe of the API during a drill. A longer timeout can hide an
    outage.

    TCP retransmits a lost first packet after 1 s. With a longer timeout, a probe that started
    during an outage would succeed on the retransmission.
    """
    sampler_baseline: float = 5.0
    """Suite: How long a drill probes the API before it disrupts anything. If a probe fails, the
    drill does not start.
    """
    sampler_blind: float = 2.0
    """Suite: A drill is UNKNOWN if it cannot probe the API for longer than this, for example
    because SSH is down.
    """
    sampler_blind_total: float = 5.0
    """Suite: A drill is UNKNOWN if all gaps in its probing of the API add up to more than this."""
    authorization_window: float = 2700.0
    """Suite: How long `--authorize` remains valid. `--window` overrides this limit."""
    authorization_countdown: float = 10.0
    """Suite: How long the terminal shows a drill's plan before the drill starts."""

    p1_max_age: float = 300.0
    """Suite: Before a drill stops a server, it repeats gate P1 (quorum and API) if the result is
    older than this.
    """
    p3_max_age: float = 900.0
    """Suite: Before a drill stops a server, it repeats gate P3 (the snapshot's checksum) if the
    result is older than this.
    """
    snapshot_save: float = 180.0
    """Suite: The timeout for `rke2 etcd-snapshot save`.

    The command's own client times out after 120 s.
    """
    snapshot_copy: float = 900.0
    """Suite: The timeout for copying a snapshot from the first server to the bastion."""
    free_space_factor: float = 3.0
    """Suite: The free space that the restore drill needs on each server, as a multiple of the size
    of etcd's database.
    """
    server_stop: float = 120.0
    """Suite: How long ports 2379 and 6443 may stay open after a server is stopped."""
    cluster_reset: float = 1200.0
    """Handbook 5: The timeout for the cluster reset, which takes 10 to 20 minutes. A timeout causes
    a FREEZE, but the reset keeps running.
    """
    peer_rejoin: float = 600.0
    """Runbook B: How long a restarted server may take to become a voting etcd member.

    The runbook gives `wait_for` 600 s.
    """
    persist_failure: float = 120.0
    """Runbook F6-3 step 6: How long a starting server may keep logging `failed to start`."""
    journal_quiet: float = 120.0
    """Suite: An error counts as resolved once the journal has not repeated it for this long.

    The gate also waits at most this long for the errors to stop.
    """

    cilium_status: float = 300.0
    """Suite: How long `cilium status` may wait for all Cilium agents to respond.

    The default is that of the CLI.
    """
    cilium_status_call: float = 30.0
    """Suite: The timeout for one `cilium status` call. The suite tries three times.

    The command can deadlock.
    """
    worker_registered: float = 600.0
    """Runbook D: How long an agent may take to register.

    The runbook tries 60 times, 10 s apart.
    """
    worker_registered_poll: float = 10.0
    """Runbook D: The interval between checks of whether an agent has registered."""
    nodes_ready: float = 600.0
    """Runbook D2: How long all nodes may take to become Ready.

    The runbook tries 60 times, 10 s apart.
    """
    nodes_ready_poll: float = 10.0
    """Runbook D2: The interval between checks of whether the nodes are Ready."""
    lease_age: float = 60.0
    """Suite: A node counts as not Ready if its Lease is older than this, even if its status says
    Ready.
    """
    dns_pod_ready: float = 300.0
    """Runbook D2: How long the test pods of D2.dns, D2.sched and D2.netpol may take to start."""
    dns_utils_ready: float = 120.0
    """Runbook D2: How long the busybox pod of D2.dns-utils may take to become Ready."""
    connectivity_test: float = 5400.0
    """Suite: The timeout for a whole `cilium connectivity test`, which can take 40 minutes."""
    connectivity_end: float = 60.0
    """Suite: How long `cilium connectivity test` gets to clean up after a timeout, before it is
    killed.
    """
    hubble_since: float = 300.0
    """Runbook D2: How far into the past `hubble observe` reads flows."""
    hubble: float = 30.0
    """Suite: The timeout for a `hubble` command, including its port forward to hubble-relay."""
    hubble_last: int = 20
    """Suite: The number of flows that `hubble observe` prints per node.

    The default is that of the CLI.
    """
    hubble_growth: float = 60.0
    """Suite: How long hubble-relay may take to see a new flow.

    Even an idle cluster has several per second.
    """
    hubble_growth_poll: float = 2.0
    """Suite: The interval between checks of hubble-relay's flow count."""
    netpol_probe: float = 5.0
    """Runbook D2: The timeout of the `wget` to the pod that a network policy isolates."""
    dns_lookup: float = 45.0
    """Suite: The timeout for an `nslookup` in a pod.

    nslookup itself times out after about 30 s.
    """
    trial_settles: float = 60.0
    """Suite: How long a temporary service account, endpoint or policy may take to become active."""
    trial_poll: float = 1.0
    """Suite: The interval between checks of the suite's temporary Kubernetes objects."""
    trial_removal: float = 120.0
    """Suite: How long the suite waits for a temporary namespace to be deleted, before asking you to
    remove the namespace.
    """
    trial_lives: float = 900.0
    """Suite: A test pod exits after this time, even if nobody deletes it."""

    network_pod_ready: float = 120.0
    """Suite: How long a pod of the network test may take to start, including the image pull."""
    network_accept: float = 20.0
    """Suite: A node is reported as not tested if its kubelet has not accepted a test pod after this
    time.
    """
    network_probe: float = 2.0
    """Suite: The timeout for one probe. For probes from a pod, it is rounded up to whole seconds.
    """
    network_retries: int = 3
    """Suite: How many times a failed probe is retried. To pass after a failure, a probe must
    succeed at least this many times in a row.
    """
    network_service: float = 20.0
    """Suite: How long a new Service may take to work on every node."""
    network_parallel: int = 48
    """Suite: How many nodes are tested at once. The maximum is 48."""
    network_full_mesh: int = 20
    """Suite: In a cluster of up to this many nodes, every pair of nodes is tested. In a larger
    cluster, only some pairs are tested.
    """

    drain: float = 300.0
    """Suite: How long `kubectl drain` and the termination of the evicted pods may take. A timeout
    is a FAIL.
    """
    replicas_back: float = 300.0
    """Suite: How long workloads may take after a drain to have all their replicas ready again."""
    undo_drain: float = 900.0
    """Suite: If drill W-1 has not uncordoned the node after this time, a timer uncordons it. The
    value must exceed `drain` plus `replicas_back`.
    """
    reboot: float = 600.0
    """Runbook W-2: How long a rebooted node may take to become Ready again."""
    reboot_residue: float = 300.0
    """Runbook W-2: How long gates wait for pods and nodes to recover after a reboot or restart."""
    ready_holds: float = 60.0
    """Suite: How long a recovered node must stay Ready, and a restarted service must keep running.
    """

    encryption_settles: float = 60.0
    """Suite: How long a starting server may take to report that Secrets are encrypted and that all
    servers' hashes match.
    """
    ceph_port: float = 3.0
    """Runbook F1: The timeout for connecting to a Ceph monitor (`nc -w 3`)."""
    pvc_bound: float = 60.0
    """Runbook F2: How long a PersistentVolumeClaim may take to become Bound.

    The runbook's item (e) has the same limit.
    """
    pod_ready: float = 120.0
    """Suite: How long a test pod with a mounted volume may take to become Ready."""
    argocd_sync: float = 120.0
    """Runbook G: How long Argo CD's root Application may take to sync.

    The runbook runs `argocd app wait root --timeout 120`.
    """
    argocd_self_heal: float = 360.0
    """Suite: How long Argo CD may take to revert a manual change.

    Argo CD reconciles every 180 s.
    """

    def __post_init__(self) -> None:
        for field in fields(self):
            if isinstance(field.default, float):
                seconds = Seconds(getattr(self, field.name), f"limits.{field.name}")
                object.__setattr__(self, field.name, seconds)

    @classmethod
    def list_keys(cls) -> tuple[str, ...]:
        """Return the keys that the inventory's `limits:` table may have."""
        return tuple(field.name for field in fields(cls))
