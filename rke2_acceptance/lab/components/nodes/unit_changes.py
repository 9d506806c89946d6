"""The systemctl verbs that change units."""

import asyncio
import fnmatch
from dataclasses import replace

from rke2_acceptance.lab.components.nodes import layers, servers
from rke2_acceptance.lab.model import actions, transient_units
from rke2_acceptance.lab.model.filesystem import FileEntry, FileType
from rke2_acceptance.lab.model.world import AGENT_UNIT, SERVER_UNIT
from rke2_acceptance.lab.tools.call import Invocation, ParsedOptions

_VERBS_FOR_LOADED_UNITS = {"stop", "kill", "restart", "reload", "reset-failed"}
MUTATING_VERBS = _VERBS_FOR_LOADED_UNITS | {
    "start",
    "enable",
    "disable",
    "mask",
    "unmask",
    "daemon-reload",
}
_VERBS_IMPLIED_BY_NOW = {"enable": "start", "disable": "stop", "mask": "stop"}


async def change_units(
    call: Invocation, verb: str, names: list[str], options: ParsedOptions
) -> int:
    """Apply the verb to each unit and return the exit status."""
    if call.user != "root":
        for name in names:
            call.print_error(f"Failed to {verb} {name}: Interactive authentication required.")
            if verb in ("start", "stop", "restart"):
                call.print_error(f"See system logs and 'systemctl status {name}' for details.")
        return 1
    units = call.host.units
    for pattern in names:
        if pattern not in units and set(pattern).isdisjoint("*?["):
            reason = (
                f"Unit {pattern} not {'loaded' if verb in _VERBS_FOR_LOADED_UNITS else 'found'}"
            )
            call.fail(f"Failed to {verb} {pattern}: {reason}.", 1 if verb == "reset-failed" else 5)
        # A matching unit may be gone before its turn, because a timer removes its service too.
        for name in (match for match in fnmatch.filter(units, pattern) if match in units):
            call.rc = await _apply_verb(call, verb, name, options) or call.rc
            if "--now" in options and verb in _VERBS_IMPLIED_BY_NOW:
                call.rc = (
                    await _apply_verb(call, _VERBS_IMPLIED_BY_NOW[verb], name, options) or call.rc
                )
    call.world.timeline.notify_watchers()
    return call.rc


async def _apply_verb(call: Invocation, verb: str, name: str, options: ParsedOptions) -> int:
    """Apply a systemctl command, such as start or mask, and return its exit code."""
    units, link = call.host.units, f"/etc/systemd/system/{name}"
    unit = units[name]
    match verb:
        case "start" | "restart" if unit.masked:
            return call.fail(f"Failed to {verb} {name}: Unit {name} is masked.")
        case "restart":
            call.host.rke2.replaces_pods |= name == layers.get_rke2_unit(call.host)
            return await _stop_unit(call, name) or await _start_unit(call, name, options)
        case "start":
            return await _start_unit(call, name, options)
        case "stop":
            return await _stop_unit(call, name)
        case "kill":
            is_sigkill = (options.get("-s") or "").upper() in ("SIGKILL", "KILL", "9")
            (actions.kill_unit if is_sigkill else actions.stop_unit)(call.world, call.host, name)
        case "mask" if not unit.masked and call.files.exists(link):
            return call.fail(f"Failed to mask unit: File {link} already exists.")
        case "mask" if not unit.masked:
            call.files.put(link, FileEntry(FileType.LINK, 0o777, target="/dev/null"))
            call.print_error(f"Created symlink {link} \u2192 /dev/null.")
            units[name] = replace(unit, masked=True)
        case "unmask" if unit.masked:
            call.files.remove(link)
            call.print_error(f'Removed "{link}".')
            units[name] = replace(unit, masked=False)
        case "reset-failed" if unit.active == "failed":
            units[name] = replace(unit.as_stopped(), restarts=0)
            if unit.is_transient:
                transient_units.unload_transient_unit(call.host, name)
        case "enable" | "disable":
            units[name] = replace(unit, file_state=f"{verb}d")
    return 0


async def _stop_unit(call: Invocation, name: str) -> int:
    """Simulate `systemctl stop` with any injected faults, and return its exit code."""
    world, host = call.world, call.host
    if name == SERVER_UNIT and host.name in world.faults.stop_seconds:
        await world.timeline.sleep(world.faults.stop_seconds[host.name])
    if host.units[name].is_transient:
        transient_units.stop_transient_unit(host, name)
    elif name == SERVER_UNIT and host.name in world.faults.stop_failure_nodes:
        return report_job_failure(call, name, "a timeout was exceeded")
    else:
        actions.stop_unit(world, host, name)
    return 0


async def _start_unit(call: Invocation, name: str, options: ParsedOptions) -> int:
    """Simulate `systemctl start` for the unit and return its exit code."""
    world, host = call.world, call.host
    if host.units[name].active == "active":
        return 0
    takes_time = name == SERVER_UNIT or (name == AGENT_UNIT and layers.needs_new_pods(host))
    if not takes_time or not world.timeline.is_running:
        actions.start_unit(world, host, name)
        return 0
    start = servers.start_rke2_server if name == SERVER_UNIT else servers.start_rke2_agent
    task = start(world, host)
    rc = 0 if "--no-block" in options else await wait_for_job(task)
    return call.fail(f"Job for {name} canceled.") if rc is None else rc


async def wait_for_job(job: asyncio.Task[int]) -> int | None:
    """Wait for the job and return its status, or None if it was cancelled.

    The job keeps running if the caller is cancelled.
    """
    await asyncio.wait({job})
    return None if job.cancelled() else job.result()


def report_job_failure(call: Invocation, name: str, reason: str) -> int:
    """Print systemd's message for a failed job and return exit status 1."""
    call.print_error(f"Job for {name} failed because {reason}.")
    return call.fail(f'See "systemctl status {name}" and "journalctl -xeu {name}" for details.')
