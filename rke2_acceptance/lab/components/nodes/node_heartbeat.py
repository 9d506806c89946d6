"""What a kubelet writes by the clock: its Lease, and the heartbeats of its node's conditions.

It is worked out when somebody reads: a lab of a hundred nodes has no hundred timers.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING

from rke2_acceptance.lab.api.builders import format_micro_timestamp, format_timestamp

if TYPE_CHECKING:
    from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore
    from rke2_acceptance.lab.model.host import Host
    from rke2_acceptance.lab.model.world import World

# A kubelet that never ran in this lab's time has been silent for so long.
_DEFAULT_HEARTBEAT_AGE = timedelta(minutes=20)
# kubelet's nodeStatusReportFrequency: an unchanged status is written every five minutes.
_STATUS_REPORT_INTERVAL = timedelta(minutes=5)
_KUBELET_CONDITIONS = frozenset({"MemoryPressure", "DiskPressure", "PIDPressure", "Ready"})


def register_heartbeat_views(world: World, store: ObjectStore) -> None:
    """Let who reads Leases and Nodes there see the times of now."""
    store.read_hooks["Lease"] = lambda item: _set_lease_renew_time(world, item)
    store.read_hooks["Node"] = lambda item: _set_heartbeat_times(world, item)


def get_last_heartbeat_time(world: World, host: Host, interval: timedelta) -> datetime:
    """When the host's kubelet last wrote what it writes so often, on its own clock."""
    now = world.now(host)
    if not host.is_kubelet_reporting:
        return host.kubelet_stopped_at or now - _DEFAULT_HEARTBEAT_AGE
    # Each kubelet has a rhythm of its own.
    phase = world.seed.derive_integer("rhythm", host.name) % 1000 / 1000 * interval
    since = (now - datetime.fromtimestamp(0, UTC) - phase) % interval
    return max(now - since, host.kubelet_started_at or now - since)


def _set_lease_renew_time(world: World, lease: KubeObject) -> None:
    metadata = lease["metadata"]
    host = world.hosts.get(metadata["name"])
    made = metadata.get("creationTimestamp")
    if host is None or metadata.get("namespace") != "kube-node-lease" or made is None:
        return
    if lease["spec"].get("renewTime") != format_micro_timestamp(datetime.fromisoformat(made)):
        # A scenario wrote a time of its own.
        return
    moment = get_last_heartbeat_time(world, host, timedelta(seconds=world.delays.lease_renewal))
    if host.name in world.faults.stale_leases:
        moment = world.now(host) - timedelta(seconds=world.faults.stale_leases[host.name])
    lease["spec"]["renewTime"] = format_micro_timestamp(moment)


def _set_heartbeat_times(world: World, node: KubeObject) -> None:
    host = world.hosts.get(node["metadata"]["name"])
    if host is None:
        return
    beat = format_timestamp(get_last_heartbeat_time(world, host, _STATUS_REPORT_INTERVAL))
    for condition in node["status"].get("conditions", []):
        if condition.get("type") in _KUBELET_CONDITIONS:
            condition["lastHeartbeatTime"] = max(beat, condition.get("lastTransitionTime", ""))
