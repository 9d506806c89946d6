"""What operators and faults do to a machine, with the consequences the real one has."""

from rke2_acceptance.lab.components.nodes import servers
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import AGENT_UNIT, KEEPALIVED_UNIT, SERVER_UNIT, World


def stop_unit(world: World, host: Host, name: str) -> None:
    """`systemctl stop`: keepalived gives the VIP away; rke2 leaves its containers running."""
    if name == SERVER_UNIT:
        servers.stop_rke2_server(world, host)
        return
    held = world.has_vip(host)
    host.units[name] = host.units[name].as_stopped()
    if name == KEEPALIVED_UNIT:
        host.has_stale_vip = held and host.name in world.faults.stale_vip_nodes
    elif name == AGENT_UNIT:
        host.processes -= servers.UNIT_PROCESSES
    world.timeline.notify_watchers()


def start_unit(world: World, host: Host, name: str) -> None:
    """`systemctl start`: brings back what belongs to the unit."""
    host.units[name] = host.units[name].as_running(world.now(host), 4711)
    if name == KEEPALIVED_UNIT:
        host.has_stale_vip = False
    elif name == SERVER_UNIT:
        host.processes |= servers.UNIT_PROCESSES | servers.STATIC_POD_PROCESSES
    elif name == AGENT_UNIT:
        host.processes |= servers.AGENT_PROCESSES
    world.timeline.notify_watchers()


def kill_unit(world: World, host: Host, name: str) -> None:
    """SIGKILL to every process: keepalived leaves the VIP behind (measured: ka.out)."""
    held = name == KEEPALIVED_UNIT and world.has_vip(host)
    if name in (SERVER_UNIT, AGENT_UNIT):
        # Restart=always: systemd brings it back after RestartSec.
        start_unit(world, host, name)
        return
    host.units[name] = host.units[name].as_failed("signal")
    if held:
        host.has_stale_vip = True
    world.timeline.notify_watchers()


def fail_unit(world: World, host: Host, name: str) -> None:
    """The main process ends with an error by itself."""
    stop_unit(world, host, name)
    host.units[name] = host.units[name].as_failed("exit-code")


def run_rke2_killall(world: World, host: Host) -> None:
    """`rke2-killall.sh`: unit, containers and mounts are gone."""
    if host.name in world.faults.killall_ignored_nodes:
        return
    for name in (SERVER_UNIT, AGENT_UNIT):
        if name in host.units:
            stop_unit(world, host, name)
    host.processes -= servers.STATIC_POD_PROCESSES
    world.timeline.notify_watchers()


def stop_processes(host: Host, *names: str) -> None:
    """End single processes (a static pod that crashed)."""
    host.processes -= set(names)
