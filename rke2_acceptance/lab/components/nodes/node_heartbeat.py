"""The periodic writes of a kubelet: its Lease and the heartbeats of its node conditions.

The times are computed on each read, so that a lab with a hundred nodes needs no timers.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING

from rke2_acceptance.lab.api.builders import format_micro_timestamp, format_timestamp

if TYPE_CHECKING:
    from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore
    from rke2_acceptance.lab.model.host import Host
    from rke2_acceptance.lab.model.world import World

# This is the age of the last heartbeat of a kubelet that has not run since the lab started.
_DEFAULT_HEARTBEAT_AGE = timedelta(minutes=20)
# kubelet's nodeStatusReportFrequency: an unchanged status is written every five minutes.
_STATUS_REPORT_INTERVAL = timedelta(minutes=5)
_KUBELET_CONDITIONS = frozenset({"MemoryPressure", "DiskPressure", "PIDPressure", "Ready"})


def register_heartbeat_views(world: World, store: ObjectStore) -> None:
    """Install read hooks that give the store's Leases and Nodes current heartbeat times."""
    store.read_hooks["Lease"] = lambda item: _set_lease_renew_time(world, item)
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


def _set_lease_renew_time(world: World, lease: KubeObject) -> None:
    """Set a node Lease's renewTime to the last heartbeat, unless a scenario has set it."""
    metadata = lease["metadata"]
    host = world.hosts.get(metadata["name"])
    created_at = metadata.get("creationTimestamp")
    if host is None or metadata.get("namespace") != "kube-node-lease" or created_at is None:
        return
    if lease["spec"].get("renewTime") != format_micro_timestamp(datetime.fromisoformat(created_at)):
        # A scenario has set the time explicitly, so it must not be overwritten.
        return
    renewed_at = get_last_heartbeat_time(world, host, timedelta(seconds=world.delays.lease_renewal))
    if host.name in world.faults.stale_leases:
        renewed_at = world.now(host) - timedelta(seconds=world.faults.stale_leases[host.name])
    lease["spec"]["renewTime"] = format_micro_timestamp(renewed_at)


def _set_heartbeat_times(world: World, node: KubeObject) -> None:
    """Set lastHeartbeatTime on the node conditions that the kubelet reports."""
    host = world.hosts.get(node["metadata"]["name"])
    if host is None:
        return
    heartbeat = format_timestamp(get_last_heartbeat_time(world, host, _STATUS_REPORT_INTERVAL))
    for condition in node["status"].get("conditions", []):
        if condition.get("type") in _KUBELET_CONDITIONS:
            condition["lastHeartbeatTime"] = max(heartbeat, condition.get("lastTransitionTime", ""))
