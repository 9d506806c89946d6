"""A machine that restarts: what runs on it ends, its connections drop, what is enabled returns."""

from dataclasses import replace

from rke2_acceptance.lab.model import actions
from rke2_acceptance.lab.model.host import Host, Link
from rke2_acceptance.lab.model.trouble import Reboot
from rke2_acceptance.lab.model.world import AGENT, KEEPALIVED, SERVER, World
from rke2_acceptance.lab.subjects.nodes import servers
from rke2_acceptance.lab.tools.call import Call, UsageError

_GONE = ("/run", "/tmp")  # noqa: S108 paths on a host of the lab


async def reboot(call: Call) -> int:
    """`reboot`: says nothing; the answer may or may not come before the connection ends."""
    if call.arguments:
        raise UsageError("reboot: the lab knows no arguments")
    return restart(call)


async def shutdown(call: Call) -> int:
    """`shutdown -r now`."""
    if call.arguments not in (("-r", "now"), ("-r", "+0"), ("--reboot", "now")):
        raise UsageError("shutdown: the lab knows `-r now` only")
    return restart(call)


def restart(call: Call) -> int:
    """Begin to shut down, if the user may; whoever asked is answered just before."""
    world, host = call.world, call.host
    if call.user != "root":
        call.complain("Failed to set wall message, ignoring: Interactive authentication required.")
        call.complain("Call to Reboot failed: Interactive authentication required.")
        return 1
    if world.trouble.reboot.get(host.name) is Reboot.IGNORED:
        return 0
    if world.timeline.runs:
        world.timeline.later(world.pace.shutdown, lambda: _down(world, host))
    else:
        _down(world, host)
        _up(world, host)
    return 0


def _down(world: World, host: Host) -> None:
    host.link, host.stuck_vip, jobs = Link.DOWN, False, host.jobs
    for job in (jobs.server, *jobs.services.values(), *jobs.timers.values()):
        if job is not None:
            job.cancel()
    jobs.server, jobs.services, jobs.timers = None, {}, {}
    host.units = {name: unit.stopped() for name, unit in host.units.items() if not unit.transient}
    host.processes.clear()
    world.containers.end_on(host)
    for folder in _GONE:
        for name in host.files.children(folder):
            host.files.remove(f"{folder}/{name}")
    if world.trouble.reboot.get(host.name) is not Reboot.GONE:
        wait = world.trouble.boot_takes.get(host.name, world.pace.boot)
        world.timeline.later(wait, lambda: _up(world, host))


def _up(world: World, host: Host) -> None:
    host.boot_id = world.seed.uuid("boot", host.name, world.next_serial())
    host.link = Link.UP
    for name, unit in list(host.units.items()):
        if unit.file_state not in ("enabled", "static") or unit.masked or name in (SERVER, AGENT):
            continue
        if name == KEEPALIVED:
            actions.start_unit(world, host, name)
        else:
            host.units[name] = unit.running(world.now(host), 400 + len(name))
    for name in host.files.children("/run"):
        host.files.remove(f"/run/{name}")
    for name in (SERVER, AGENT):
        found = host.units.get(name)
        if found is None or found.file_state != "enabled" or found.masked:
            continue
        if not world.timeline.runs:
            actions.start_unit(world, host, name)
        elif name == SERVER:
            servers.start(world, host)
        else:
            _start_agent(world, host)
    world.timeline.changed()


def _start_agent(world: World, host: Host) -> None:
    host.units[AGENT] = replace(
        host.units[AGENT], active="activating", sub="start", started=world.now(host), pid=2510
    )
    boot = host.boot_id

    def started() -> None:
        if host.boot_id == boot and host.units[AGENT].active == "activating":
            actions.start_unit(world, host, AGENT)

    world.timeline.later(world.pace.supervisor, started)
