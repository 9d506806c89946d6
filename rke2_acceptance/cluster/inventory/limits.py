"""All timeouts, polling intervals and size limits, each with the source of its default.

Values are in seconds unless the name says otherwise. The inventory's `limits:` table can override
each of them. The prefix "Suite" marks a default that comes from neither the runbook nor the
handbook. `docs/limits.md` is generated from these docstrings.
"""

from __future__ import annotations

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
    """Suite: How long a node may take to pass its gates, and how long health excuses it.

    RKE2 itself gives up on replacing its static pods after 30 minutes.
    """
    roll_recovery: float = 600.0
    """Suite: How long `next` and `after` wait for workloads, add-ons and charts to recover."""
    roll_wait_max: float = 14400.0
    """Suite: How long one step of a roll may wait in all while something advances.

    `roll_node` and `roll_recovery` count from the last progress, such as a pod that was updated.
    """
    roll_poll: float = 5.0
    """Suite: The interval between checks of a node or of the cluster during a roll."""
    roll_settle: float = 60.0
    """Suite: How long a changed node must stay healthy before it passes."""
    roll_idle: float = 14400.0
    """Suite: How long `watch` waits for the next node to change, or for the final snapshot."""
    roll_start_max_age: float = 3600.0
    """Suite: The maximum age of the snapshot and of `before` when the first node starts."""
    roll_mixed_versions: float = 86400.0
    """Suite: How long after the start of an upgrade health excuses mixed versions."""
    roll_disk_free_bytes: int = 3 * 2**30
    """Suite: The free space that each node needs for the images of the new RKE2 version."""


@dataclass(frozen=True, slots=True)
class Limits(AddonLimits, ClusterLimits, NodeLimits, RollLimits):
    """The limits of a cluster. The defaults come from the runbook where it specifies one."""

    connect: float = 10.0
    """Suite: The timeout for the TCP connection, SSH handshake and authentication with a host."""
    command: float = 15.0
    """Suite: The timeout for a command on a host, unless it has a more specific limit."""
    etcd: float = 15.0
    """Suite: The timeout for an `etcdctl` call through `kubectl exec`."""
    kubectl: float = 20.0
    """Suite: The timeout for a `kubectl get` on a server."""
    api_request: float = 5.0
    """Suite: The timeout for an API request, including the connection and TLS."""
    ping: float = 15.0
    """Suite: The timeout for a whole `ping -c 3` (runbook gate B, F1)."""
    reconnect_backoff: float = 5.0
    """Handbook 2: The pause before a second SSH connection, because the bastion rate-limits."""
    clock_skew: float = 2.0
    """Suite: The clock skew between two hosts above which comparing their times is UNKNOWN."""
    parallel_commands: int = 8
    """Suite: The number of concurrent commands on the bastion connection; sshd allows ten."""
    read_cap_bytes: int = 16 * 1024 * 1024
    """Suite: The maximum size of a command's output. The excess is dropped and reported."""
    evidence_cap_bytes: int = 64 * 1024
    """Suite: The maximum size of an output in a log line. The rest goes to a separate file."""

    vip_settle: float = 10.0
    """Runbook gate C: How long a moving VIP may take to settle on one server."""
    vip_holds: float = 10.0
    """Suite: How long the VIP must stay on one node.

    keepalived's check can fall and rise once in 10 s.
    """
    vip_poll: float = 1.0
    """Suite: The interval between checks of which node holds the VIP (advert_int is 1 s)."""
    vip_failover: float = 10.0
    """Runbook gate C: How long the VIP may take to reach the best healthy peer.

    It is counted from the moment keepalived is stopped.
    """
    api_port_open: float = 600.0
    """Runbook B: The timeout of `wait_for 127.0.0.1:6443`, also used after a server restart."""

    outage_longest: float = 10.0
    """Suite: The maximum length of the single API outage that stopping a server may cause (C.6)."""
    outage_window: float = 15.0
    """Suite: The period after the stop within which that API outage must lie (C.6)."""
    outage_watch: float = 60.0
    """Suite: How long the server stays stopped while the API is sampled."""
    outage_lease: float = 40.0
    """Suite: How long each other Ready node may take to renew its Lease once a server is down.

    A kubelet renews it every 10 s, and it expires after 40 s.
    """
    undo_failover: float = 120.0
    """Suite: The delay after which the undo of C.5 starts keepalived, unless it was disarmed."""
    undo_outage: float = 600.0
    """Suite: The delay after which the undo of C.6 and F6-2 starts rke2-server.

    It must exceed `outage_watch` plus the drill's waits.
    """
    sampler_interval: float = 0.25
    """Suite: The interval between the starts of two API availability samples."""
    sampler_request: float = 1.0
    """Suite: The total timeout for one API availability sample.

    TCP retransmits a lost first packet after 1 s. With a longer timeout, a sample that started
    during an outage would succeed on the retransmission and hide the outage.
    """
    sampler_baseline: float = 5.0
    """Suite: How long the API is sampled before the fault. Any failed sample prevents the drill."""
    sampler_blind: float = 2.0
    """Suite: How long a drill may lose its connection to the admin host before it is UNKNOWN."""
    sampler_blind_total: float = 5.0
    """Suite: The total time for which one drill may lose its connection to the admin host."""
    authorization_window: float = 2700.0
    """Suite: How long an authorization remains valid (`--window=45m`)."""
    authorization_countdown: float = 10.0
    """Suite: How long a terminal shows the plan before the first change."""

    p1_max_age: float = 300.0
    """Suite: The maximum age of the quorum and API evidence (P1) before a server is stopped."""
    p3_max_age: float = 900.0
    """Suite: The maximum age of the snapshot copy's checksum evidence (P3) before a stop."""
    snapshot_save: float = 180.0
    """Suite: The timeout for `rke2 etcd-snapshot save`, whose client times out after 120 s."""
    snapshot_copy: float = 900.0
    """Suite: The timeout for copying a snapshot from the first server to the bastion."""
    free_space_factor: float = 3.0
    """Suite: The free space that F6-3 needs on each server, as a multiple of its etcd database."""
    server_stop: float = 120.0
    """Suite: How long ports 2379 and 6443 may stay open after a server is stopped."""
    cluster_reset: float = 1200.0
    """Handbook 5: The timeout for the cluster reset, which takes 10 to 20 minutes.

    A timeout causes a FREEZE. The reset is never killed.
    """
    peer_rejoin: float = 600.0
    """Runbook B (`wait_for` 600 s): How long a started peer may take to become an etcd voter."""
    persist_failure: float = 120.0
    """Runbook F6-3 step 6: How long `failed to start` may recur after a server starts."""
    journal_quiet: float = 120.0
    """Suite: How long an error must be absent from the journal to count as resolved.

    It is also the longest wait for that.
    """

    cilium_status: float = 300.0
    """Suite: How long `cilium status` may wait for all agents to respond (the CLI's default)."""
    cilium_status_call: float = 30.0
    """Suite: The timeout for one `cilium status` call. It can deadlock, so it gets three tries."""
    worker_registered: float = 600.0
    """Runbook D: How long an agent may take to register (60 tries 10 s apart)."""
    worker_registered_poll: float = 10.0
    """Runbook D: The interval between checks of whether an agent has registered."""
    nodes_ready: float = 600.0
    """Runbook D2: How long all nodes may take to become Ready (60 tries 10 s apart)."""
    nodes_ready_poll: float = 10.0
    """Runbook D2: The interval between checks of whether the nodes are Ready."""
    lease_age: float = 60.0
    """Suite: A node whose Lease is older counts as not Ready, whatever its condition says."""
    dns_pod_ready: float = 300.0
    """Runbook D2: The `kubectl wait` timeout for the jessie-dnsutils and scheduling pods."""
    dns_utils_ready: float = 120.0
    """Runbook D2: The `kubectl wait` timeout for the busybox pod."""
    connectivity_test: float = 1800.0
    """Suite: The timeout for a whole `cilium connectivity test`."""
    connectivity_end: float = 60.0
    """Suite: How long a timed-out connectivity test may clean up before it is killed."""
    hubble_since: float = 300.0
    """Runbook D2: How far back flows are read (`hubble observe --since 5m`)."""
    hubble: float = 30.0
    """Suite: The timeout for a `hubble` command, including its port forward to hubble-relay."""
    hubble_last: int = 20
    """Suite: The number of flows that `hubble observe` prints per node (the CLI's default)."""
    hubble_growth: float = 60.0
    """Suite: How long hubble-relay may take to see a new flow.

    Even an idle cluster has several per second.
    """
    hubble_growth_poll: float = 2.0
    """Suite: The interval between checks of hubble-relay's flow count."""
    netpol_probe: float = 5.0
    """Runbook D2: The timeout of the `wget` to the pod that a network policy isolates."""
    dns_lookup: float = 45.0
    """Suite: The timeout for an `nslookup` in a pod, which itself times out after about 30 s."""
    trial_settles: float = 60.0
    """Suite: How long a temporary service account, endpoint or policy may take to become active."""
    trial_poll: float = 1.0
    """Suite: The interval between checks of temporary objects."""
    trial_removal: float = 120.0
    """Suite: How long deleting a temporary namespace may take before manual removal is advised."""
    trial_lives: float = 900.0
    """Suite: The lifetime of a test pod, after which it exits even if it was never deleted."""

    network_pod_ready: float = 120.0
    """Suite: How long a pod of the network test may take to start, including the image pull."""
    network_accept: float = 20.0
    """Suite: How long a kubelet may take to accept a test pod before its node counts as dead."""
    network_probe: float = 2.0
    """Suite: The timeout for one probe of the network test, rounded up to seconds in a pod."""
    network_retries: int = 3
    """Suite: How often a failed probe is repeated, and how often in a row it must then pass."""
    network_service: float = 20.0
    """Suite: How long a new Service may take to work on every node."""
    network_parallel: int = 48
    """Suite: The number of nodes on which the network test works at once, at most 48."""
    network_full_mesh: int = 20
    """Suite: Up to this many nodes, the network test tries every pair instead of a sample."""

    drain: float = 300.0
    """Suite: The timeout for `kubectl drain` and for all evicted pods to go.

    A timeout is a FAIL.
    """
    replicas_back: float = 300.0
    """Suite: How long workloads may take after a drain to have all their replicas ready again."""
    undo_drain: float = 900.0
    """Suite: The delay after which the undo of W-1 uncordons the node, unless it was disarmed.

    It must exceed `drain` plus `replicas_back`.
    """
    reboot: float = 600.0
    """Runbook W-2: How long a rebooted node may take to become Ready again."""
    reboot_residue: float = 300.0
    """Runbook W-2: How long anything may remain NotReady after a reboot (about 5 minutes)."""
    ready_holds: float = 60.0
    """Suite: How long a recovered node or a restarted unit must stay up."""

    encryption_settles: float = 60.0
    """Suite: How long a starting server may take to report encryption with matching hashes."""
    ceph_port: float = 3.0
    """Runbook F1: The timeout for connecting to a Ceph monitor (`nc -w 3`)."""
    pvc_bound: float = 60.0
    """Runbook F2: How long a claim may take to be Bound.

    The runbook's item (e) has the same limit.
    """
    pod_ready: float = 120.0
    """Suite: How long a test pod with a mounted volume may take to become Ready."""
    argocd_sync: float = 120.0
    """Runbook G: The timeout of `argocd app wait root --timeout 120`."""
    argocd_self_heal: float = 360.0
    """Suite: How long Argo CD may take to revert drift. It reconciles every 180 s."""

    def __post_init__(self) -> None:
        for field in fields(self):
            if isinstance(field.default, float):
                seconds = Seconds(getattr(self, field.name), f"limits.{field.name}")
                object.__setattr__(self, field.name, seconds)

    @classmethod
    def list_keys(cls) -> tuple[str, ...]:
        """Return the keys that the inventory's `limits:` table may have."""
        return tuple(field.name for field in fields(cls))

    @classmethod
    def list_integer_keys(cls) -> frozenset[str]:
        """Return the keys whose values must be integers."""
        return frozenset(field.name for field in fields(cls) if isinstance(field.default, int))
