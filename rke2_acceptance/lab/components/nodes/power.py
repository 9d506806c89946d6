"""A simulation of a power-off and a reboot: processes stop, and enabled units start again."""

from dataclasses import replace

from rke2_acceptance.lab.components.nodes import servers
from rke2_acceptance.lab.model import actions
from rke2_acceptance.lab.model.host import Host, LinkState
from rke2_acceptance.lab.model.injected_faults import RebootOutcome
from rke2_acceptance.lab.model.world import AGENT_UNIT, KEEPALIVED_UNIT, SERVER_UNIT, World
from rke2_acceptance.lab.tools.call import Invocation, UsageError

_VOLATILE_DIRS = ("/run", "/tmp")  # noqa: S108 paths on a host of the lab


async def reboot(call: Invocation) -> int:
    """Simulate `reboot`, which prints nothing. The connection may drop before it exits."""
    if call.arguments:
        raise UsageError("reboot: the lab supports no arguments")
    return reboot_host(call)


async def poweroff(call: Invocation) -> int:
    """Simulate `poweroff`. The host stays off until the lab ends."""
    if call.arguments:
        raise UsageError("poweroff: the lab supports no arguments")
    return power_off_host(call)


async def shutdown(call: Invocation) -> int:
    """Simulate `shutdown -r now`."""
    if call.arguments not in (("-r", "now"), ("-r", "+0"), ("--reboot", "now")):
        raise UsageError("shutdown: the lab supports only `-r now`")
    return reboot_host(call)


def power_off_host(call: Invocation) -> int:
    """Schedule the host's power-off if the user is root, and return the exit status."""
    if call.user == "root":
        call.world.faults.reboot_outcomes[call.host.name] = RebootOutcome.NEVER_RETURNS
    return reboot_host(call)


def reboot_host(call: Invocation) -> int:
    """Schedule the host's reboot if the user is root, and return the exit status.

    The caller gets the status just before the host goes down.
    """
    world, host = call.world, call.host
    if call.user != "root":
        call.print_error(
            "Failed to set wall message, ignoring: Interactive authentication required."
        )
        call.print_error("Call to Reboot failed: Interactive authentication required.")
        return 1
    outcome = world.faults.reboot_outcomes.get(host.name)
    if outcome is RebootOutcome.INHIBITED:
        call.print_error("Call to Reboot failed: Operation denied due to active block inhibitor")
        return 1
    if outcome is not RebootOutcome.IGNORED:
        schedule_reboot(world, host)
    return 0


def schedule_reboot(world: World, host: Host) -> None:
    """Make the host go down in a moment, and boot again later."""
    if world.timeline.is_running:
        world.timeline.call_later(world.delays.shutdown, lambda: power_off(world, host))
    else:
        power_off(world, host)
        boot(world, host)


def power_off(world: World, host: Host) -> None:
    """Stop everything on the host, clear its volatile directories and schedule its boot."""
    host.link, host.has_stale_vip, jobs = LinkState.DOWN, False, host.jobs
    for job in (jobs.server_start_task, *jobs.services.values(), *jobs.timers.values()):
        if job is not None:
            job.cancel()
    jobs.server_start_task, jobs.services, jobs.timers = None, {}, {}
    host.units = {
        name: unit.as_stopped() for name, unit in host.units.items() if not unit.is_transient
    }
    host.processes.clear()
    world.containers.stop_all_on_host(host)
    for directory in _VOLATILE_DIRS:
        for name in host.files.list_directory(directory):
            host.files.remove(f"{directory}/{name}")
    if world.faults.reboot_outcomes.get(host.name) is not RebootOutcome.NEVER_RETURNS:
        delay = world.faults.boot_seconds.get(host.name, world.delays.boot)
        world.timeline.call_later(delay, lambda: boot(world, host))


def boot(world: World, host: Host) -> None:
    """Bring the host up with a new boot ID and start its enabled units."""
    host.boot_id = world.seed.derive_uuid("boot", host.name, host.boot_id)
    if world.rolls.history.has_begun:
        world.rolls.history.record("rebooted", host.name, boot_id=host.boot_id)
    host.link = LinkState.UP
    for name, unit in list(host.units.items()):
        if (
            unit.file_state not in ("enabled", "static")
            or unit.masked
            or name in (SERVER_UNIT, AGENT_UNIT)
        ):
            continue
        if name == KEEPALIVED_UNIT:
            actions.start_unit(world, host, name)
        else:
            host.units[name] = unit.as_running(world.now(host), 400 + len(name))
    for name in host.files.list_directory("/run"):
        host.files.remove(f"/run/{name}")
    for name in (SERVER_UNIT, AGENT_UNIT):
        rke2_unit = host.units.get(name)
        if rke2_unit is None or rke2_unit.file_state != "enabled" or rke2_unit.masked:
            continue
        if not world.timeline.is_running:
            actions.start_unit(world, host, name)
        elif name == SERVER_UNIT:
            servers.start_rke2_server(world, host)
        else:
            _start_agent(world, host)
    world.timeline.notify_watchers()


def _start_agent(world: World, host: Host) -> None:
    """Mark rke2-agent as activating, and schedule it to become active after a delay."""
    host.units[AGENT_UNIT] = replace(
        host.units[AGENT_UNIT], active="activating", sub="start", started=world.now(host), pid=2510
    )
    boot_id = host.boot_id

    async def start() -> None:
        may_start = await servers.run_start_preconditions(world, host, AGENT_UNIT)
        if host.boot_id == boot_id and host.units[AGENT_UNIT].active == "activating":
            (actions.start_unit if may_start else actions.stop_unit)(world, host, AGENT_UNIT)

    timeline = world.timeline
    timeline.call_later(world.delays.supervisor_start, lambda: timeline.start_task(start()))
