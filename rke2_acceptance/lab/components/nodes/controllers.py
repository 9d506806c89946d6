"""The kubelets' heartbeats, and how etcd and the node controllers react to nodes that fail.

The times of heartbeats are computed on each read, so that a lab with a hundred nodes needs no
timers.
"""

from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

from rke2_acceptance.lab.api.objects import format_micro_timestamp, format_timestamp
from rke2_acceptance.lab.cluster import nodes
lazy from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore
lazy from rke2_acceptance.lab.components.etcd.etcd import EtcdCluster
lazy from rke2_acceptance.lab.model.host import Host
lazy from rke2_acceptance.lab.model.world import World

LEADER_LEASES = ("kube-scheduler", "kube-controller-manager")
# This is the age of the last heartbeat of a kubelet that has not run since the lab started.
_DEFAULT_HEARTBEAT_AGE = timedelta(minutes=20)
# kubelet's nodeStatusReportFrequency: an unchanged status is written every five minutes.
_STATUS_REPORT_INTERVAL = timedelta(minutes=5)
_KUBELET_CONDITIONS = frozenset({"MemoryPressure", "DiskPressure", "PIDPressure", "Ready"})


def register_heartbeat_views(world: World, store: ObjectStore) -> None:
    """Install read hooks that give the store's Leases and Nodes current heartbeat times."""

    def renew(lease: KubeObject) -> None:
        if store is not world.objects and lease["metadata"]["name"] in LEADER_LEASES:
            _renew_restored_leader_lease(world, lease)
        else:
            _set_lease_renew_time(world, lease)

    store.read_hooks["Lease"] = renew
    store.read_hooks["Node"] = lambda item: _set_heartbeat_times(world, item)


def get_last_heartbeat_time(world: World, host: Host, interval: timedelta) -> datetime:
    """Return when the kubelet last sent a heartbeat with this interval, by its own clock."""
    now = world.now(host)
    if host.last_heartbeat_at is not None:
        return host.last_heartbeat_at
    if not host.is_kubelet_reporting:
        return host.kubelet_stopped_at or now - _DEFAULT_HEARTBEAT_AGE
    # Each kubelet has its own offset within the interval.
    phase = world.seed.derive_integer("rhythm", host.name) % 1000 / 1000 * interval
    since = (now - datetime.fromtimestamp(0, UTC) - phase) % interval
    return max(now - since, host.kubelet_started_at or now - since)


def _renew_restored_leader_lease(world: World, lease: KubeObject) -> None:
    """Let a running server take a Lease from a snapshot, unless a scenario has set its time."""
    name = lease["metadata"]["name"]
    original = world.objects.peek("Lease", "kube-system", name) or {}
    candidates = (host for host in world.control_planes if host.is_kubelet_reporting)
    leader = next((host for host in candidates if name in host.processes), None)
    if "renewTime" in original.get("spec", {}):
        lease["spec"] = dict(original["spec"])
    elif leader:
        lease["spec"]["holderIdentity"] = f"{leader.name}_{world.seed.derive_uuid(name)}"
        lease["spec"]["renewTime"] = format_micro_timestamp(world.now(leader))


def _set_lease_renew_time(world: World, lease: KubeObject) -> None:
    """Set a node Lease's renewTime to the last heartbeat, unless a scenario has set it."""
    metadata = lease["metadata"]
    host = world.hosts.get(metadata["name"])
    created_at = metadata.get("creationTimestamp")
    if metadata.get("namespace") != "kube-node-lease" or created_at is None:
        return
    if lease["spec"].get("renewTime") != format_micro_timestamp(datetime.fromisoformat(created_at)):
        # A scenario has set the time explicitly, so it must not be overwritten.
        return
    # A Node that the inventory does not list has no simulated host, and is always alive.
    renewed_at = _get_last_renewal_time(world, host) if host else world.now()
    lease["spec"]["renewTime"] = format_micro_timestamp(renewed_at)


def _get_last_renewal_time(world: World, host: Host) -> datetime:
    """Return when the host's kubelet last renewed its Lease."""
    if host.name in world.faults.stale_leases:
        return world.faults.stale_leases[host.name]
    interval = timedelta(seconds=world.delays.lease_renewal)
    # The heartbeats of a node that depends on one server end with that server's own.
    name = world.faults.only_reachable_servers.get(host.name, host.name)
    source = world.hosts[name] if host.is_kubelet_reporting else host
    return get_last_heartbeat_time(world, source, interval)


def _set_heartbeat_times(world: World, node: KubeObject) -> None:
    """Set lastHeartbeatTime on the node conditions that the kubelet reports."""
    host = world.hosts.get(node["metadata"]["name"])
    if host is None:
        return
    heartbeat = format_timestamp(get_last_heartbeat_time(world, host, _STATUS_REPORT_INTERVAL))
    for condition in node["status"].get("conditions", []):
        if condition.get("type") in _KUBELET_CONDITIONS:
            condition["lastHeartbeatTime"] = max(heartbeat, condition.get("lastTransitionTime", ""))


@dataclass(slots=True)
class NodeControllers:
    """The controllers that elect etcd leaders and update the conditions of nodes.

    They write only changes, so a value set by a scenario stays until the underlying state changes.
    `rebooted_hosts` names the rebooted machines, whose nodes are recovered elsewhere.
    """

    rebooted_hosts: set[str] = field(default_factory=set)
    _member_statuses: dict[tuple[str, str], tuple[str, str]] = field(default_factory=dict)
    _reported_kubelet_up: dict[tuple[str, str], bool] = field(default_factory=dict)
    _previous_ready_conditions: dict[tuple[str, str], KubeObject] = field(default_factory=dict)
    _kubelet_up: dict[str, bool] = field(default_factory=dict)
    _pending_updates: set[tuple[str, ...]] = field(default_factory=set)

    def start(self, world: World) -> None:
        """Record the current state as already written, and the current leaders as elected."""
        for cluster in world.etcd:
            leader = world.refresh_live_members(cluster).leader
            if cluster.leader_node not in cluster.alive_nodes:
                cluster.leader_node = leader.node if leader else ""
            for host in _list_etcd_hosts(world):
                self._member_statuses[cluster.key, host.name] = _get_member_status(cluster, host)
            self._reported_kubelet_up |= {
                (cluster.key, name): host.is_kubelet_reporting for name, host in world.hosts.items()
            }
        self._kubelet_up = {host.name: host.is_kubelet_reporting for host in world.hosts.values()}

    def reconcile(self, world: World) -> None:
        """Replace dead etcd leaders, and schedule updates for the conditions that changed."""
        for host in world.hosts.values():
            self._track_kubelet_state(world, host)
        for cluster in list(world.etcd):
            _elect_leader(world, world.refresh_live_members(cluster))
            if not cluster.has_quorum:
                continue
            for host in _list_etcd_hosts(world):
                if self._member_statuses.get((cluster.key, host.name)) != _get_member_status(
                    cluster, host
                ):
                    self._schedule_update(
                        world,
                        world.delays.voter_condition_update,
                        ("member", cluster.key, host.name),
                    )
            for host in world.hosts.values():
                if (
                    self._reported_kubelet_up.get((cluster.key, host.name), True)
                    != host.is_kubelet_reporting
                ):
                    wait = (
                        world.delays.voter_condition_update
                        if host.is_kubelet_reporting
                        else world.delays.node_monitor_grace
                    )
                    self._schedule_update(world, wait, ("kubelet", cluster.key, host.name))

    def forget_node(self, world: World, name: str) -> None:
        """Forget what was reported about a node, because it has registered a new, Ready Node."""
        self.rebooted_hosts.discard(name)
        for cluster in world.etcd:
            self._reported_kubelet_up[cluster.key, name] = True
            self._previous_ready_conditions.pop((cluster.key, name), None)

    def _track_kubelet_state(self, world: World, host: Host) -> None:
        """Record the time at which the host's kubelet stops or resumes reporting."""
        if self._kubelet_up.get(host.name) == host.is_kubelet_reporting:
            return
        self._kubelet_up[host.name] = host.is_kubelet_reporting
        if host.is_kubelet_reporting:
            host.kubelet_started_at = world.now(host)
            world.cluster.resume_kubelet(host)
        else:
            host.kubelet_stopped_at = world.now(host)

    def _schedule_update(self, world: World, delay: float, update: tuple[str, ...]) -> None:
        """Update a node condition after the delay, unless that update is already pending."""
        if update in self._pending_updates:
            return

        def fire() -> None:
            self._pending_updates.discard(update)
            kind, key, name = update
            cluster = next((candidate for candidate in world.etcd if candidate.key == key), None)
            if cluster is not None and world.refresh_live_members(cluster).has_quorum:
                write = (
                    self._update_voter_condition
                    if kind == "member"
                    else self._update_ready_condition
                )
                write(world, cluster, world.hosts[name])

        self._pending_updates.add(update)
        world.timeline.call_later(delay, fire)

    def _update_voter_condition(self, world: World, cluster: EtcdCluster, host: Host) -> None:
        """Update the node's EtcdIsVoter condition and its etcd member name annotation."""
        store = world.get_cluster_store(cluster)
        member, reason = self._member_statuses[cluster.key, host.name] = _get_member_status(
            cluster, host
        )
        voter = reason == "MemberNotLearner"
        condition = {
            "type": "EtcdIsVoter",
            "status": str(voter),
            "reason": reason,
            "message": f"Node is {'a' if voter else 'not a'} voting member of the etcd cluster",
            "lastTransitionTime": format_timestamp(datetime.now(UTC)),
        }
        patch: KubeObject = {"status": {"conditions": [condition]}}
        if member:
            patch["metadata"] = {"annotations": {"etcd.rke2.cattle.io/node-name": member}}
        if store.peek("Node", "", host.name):
            store.merge("Node", "", host.name, patch)

    def _update_ready_condition(self, world: World, cluster: EtcdCluster, host: Host) -> None:
        """Update the node's Ready condition when its kubelet stops or resumes reporting."""
        store, key = world.get_cluster_store(cluster), (cluster.key, host.name)
        node = store.get("Node", "", host.name)
        if node is None or self._reported_kubelet_up.get(key, True) == host.is_kubelet_reporting:
            return
        self._reported_kubelet_up[key] = host.is_kubelet_reporting
        if not host.is_kubelet_reporting:
            conditions = node["status"]["conditions"]
            self._previous_ready_conditions[key] = next(
                (condition for condition in conditions if condition["type"] == "Ready"), {}
            )
            nodes.mark_node_unreachable(world, store, host.name)
            return
        before = self._previous_ready_conditions.pop(key, {})
        if host.name in self.rebooted_hosts:
            # A rebooted node restores its status step by step in the reboot recovery.
            return
        if before.get("status") == "True":
            nodes.mark_node_ready(world, store, host.name)
        else:
            details = {name: str(before[name]) for name in ("message", "reason") if name in before}
            nodes.mark_node_not_ready(world, store, host.name, **details)
        nodes.restore_pod_readiness(world, store, host.name)


def _list_etcd_hosts(world: World) -> list[Host]:
    """Return the servers that are meant to run etcd. Only they have an EtcdIsVoter condition."""
    return [host for host in world.control_planes if host.machine.runs_etcd]


def _elect_leader(world: World, cluster: EtcdCluster) -> None:
    """Start an election if the cluster has quorum but its leader is dead."""
    if cluster.leaderless or not cluster.has_quorum or cluster.leader_node in cluster.alive_nodes:
        return
    first = not cluster.leader_node
    cluster.leaderless = True

    def elected() -> None:
        cluster.leaderless = False
        cluster.term += 1
        leader = world.refresh_live_members(cluster).leader
        cluster.leader_node = leader.node if leader else ""

    if first or world.timeline.call_later(world.delays.etcd_election, elected) is None:
        elected()


def _get_member_status(cluster: EtcdCluster, host: Host) -> tuple[str, str]:
    """Return the name of the host's member and the reason for its EtcdIsVoter condition."""
    member = next((candidate for candidate in cluster.members if candidate.node == host.name), None)
    if member is None:
        return "", "NotAMember"
    state = "MemberIsLearner" if member.learner else "MemberNotLearner"
    return member.name, state if host.name in cluster.alive_nodes else "Unhealthy"
