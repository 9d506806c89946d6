"""Actions of operators and faults on a host, with their real consequences."""

from rke2_acceptance.lab.cluster import pod_status
from rke2_acceptance.lab.components.nodes import layers, servers
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import AGENT_UNIT, KEEPALIVED_UNIT, SERVER_UNIT, World


def stop_unit(world: World, host: Host, name: str) -> None:
    """Stop a unit. keepalived releases the VIP, and RKE2 leaves its containers running."""
    if name == SERVER_UNIT:
        servers.stop_rke2_server(world, host)
        return
    had_vip = world.has_vip(host)
    host.units[name] = host.units[name].as_stopped()
    if name == KEEPALIVED_UNIT:
        host.has_stale_vip = had_vip and host.name in world.faults.stale_vip_nodes
    elif name == AGENT_UNIT:
        servers.cancel_start(host)
        host.processes -= servers.UNIT_PROCESSES
    world.timeline.notify_watchers()


def start_unit(world: World, host: Host, name: str) -> None:
    """Start a unit and the processes that belong to it."""
    if name == layers.get_rke2_unit(host):
        layers.start_at_once(world, host, name, world.now(host))
    else:
        host.units[name] = host.units[name].as_running(world.now(host), 4711)
    if name == KEEPALIVED_UNIT:
        host.has_stale_vip = False
    elif name == SERVER_UNIT:
        host.processes |= servers.UNIT_PROCESSES | servers.get_static_pod_processes(world, host)
    elif name == AGENT_UNIT:
        host.processes |= servers.AGENT_PROCESSES
    if name == layers.get_rke2_unit(host) and host.name in world.faults.stalled_starts:
        world.faults.stalled_starts[host.name]()
    world.timeline.notify_watchers()


def kill_unit(world: World, host: Host, name: str) -> None:
    """Kill a unit with SIGKILL. keepalived leaves the VIP behind (captures: ka.out)."""
    had_vip = name == KEEPALIVED_UNIT and world.has_vip(host)
    if name in (SERVER_UNIT, AGENT_UNIT):
        # Restart=always: systemd brings it back after RestartSec.
        start_unit(world, host, name)
        return
    host.units[name] = host.units[name].as_failed("signal")
    if had_vip:
        host.has_stale_vip = True
    world.timeline.notify_watchers()


def fail_unit(world: World, host: Host, name: str) -> None:
    """Make the unit's main process exit with an error."""
    stop_unit(world, host, name)
    host.units[name] = host.units[name].as_failed("exit-code")


def run_rke2_killall(world: World, host: Host, data_dir: str | None = None) -> None:
    """Stop the RKE2 units and their containers, as `rke2-killall.sh` does.

    The script finds containers by their shim's path, so a wrong `data_dir` leaves them running.
    """
    if host.name in world.faults.killall_ignored_nodes:
        return
    for name in (SERVER_UNIT, AGENT_UNIT):
        if name in host.units:
            stop_unit(world, host, name)
    if data_dir in (None, host.data_dir):
        host.processes -= servers.STATIC_POD_PROCESSES
        _count_container_restarts(world, host)
    world.timeline.notify_watchers()


def _count_container_restarts(world: World, host: Host) -> None:
    """Give the host's running containers the restart that their kubelet is going to report."""
    for pod in world.objects.select("Pod", node_name=host.name):
        if pod_status.count_restart_after_kill(pod, world.now()):
            world.objects.put(pod)


def stop_processes(host: Host, *names: str) -> None:
    """Stop individual processes, as when a static pod crashes."""
    host.processes -= set(names)
