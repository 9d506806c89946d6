"""systemctl's verbs that change units."""

import asyncio
import fnmatch
from dataclasses import replace

from rke2_acceptance.lab.components.nodes import servers
from rke2_acceptance.lab.model import actions, transient_units
from rke2_acceptance.lab.model.filesystem import FileEntry, FileType
from rke2_acceptance.lab.model.world import SERVER_UNIT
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
    """Make the change to each unit; the exit status."""
    if call.user != "root":
        for name in names:
            call.print_error(f"Failed to {verb} {name}: Interactive authentication required.")
            if verb in ("start", "stop", "restart"):
                call.print_error(f"See system logs and 'systemctl status {name}' for details.")
        return 1
    units = call.host.units
    for word in names:
        if word not in units and set(word).isdisjoint("*?["):
            why = f"Unit {word} not {'loaded' if verb in _VERBS_FOR_LOADED_UNITS else 'found'}"
            call.fail(f"Failed to {verb} {word}: {why}.", 1 if verb == "reset-failed" else 5)
        # One that matched may be gone by its turn: a timer takes its service along.
        for name in (each for each in fnmatch.filter(units, word) if each in units):
            call.rc = await _apply_verb(call, verb, name, options) or call.rc
            if "--now" in options and verb in _VERBS_IMPLIED_BY_NOW:
                call.rc = (
                    await _apply_verb(call, _VERBS_IMPLIED_BY_NOW[verb], name, options) or call.rc
                )
    call.world.timeline.notify_watchers()
    return call.rc


async def _apply_verb(call: Invocation, verb: str, name: str, options: ParsedOptions) -> int:
    units, link = call.host.units, f"/etc/systemd/system/{name}"
    unit = units[name]
    match verb:
        case "start" | "restart" if unit.masked:
            return call.fail(f"Failed to {verb} {name}: Unit {name} is masked.")
        case "restart":
            return await _stop_unit(call, name) or await _start_unit(call, name, options)
        case "start":
            return await _start_unit(call, name, options)
        case "stop":
            return await _stop_unit(call, name)
        case "kill":
            hard = (options.get("-s") or "").upper() in ("SIGKILL", "KILL", "9")
            (actions.kill_unit if hard else actions.stop_unit)(call.world, call.host, name)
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
    world, host = call.world, call.host
    if host.units[name].active == "active":
        return 0
    if name != SERVER_UNIT or not world.timeline.is_running:
        actions.start_unit(world, host, name)
        return 0
    task = servers.start_rke2_server(world, host)
    rc = 0 if "--no-block" in options else await wait_for_job(task)
    return call.fail(f"Job for {name} canceled.") if rc is None else rc


async def wait_for_job(job: asyncio.Task[int]) -> int | None:
    """Its status, None if it was cancelled; the job goes on when whoever waits is gone."""
    await asyncio.wait({job})
    return None if job.cancelled() else job.result()


def report_job_failure(call: Invocation, name: str, reason: str) -> int:
    """Say so in systemd's words; 1."""
    call.print_error(f"Job for {name} failed because {reason}.")
    return call.fail(f'See "systemctl status {name}" and "journalctl -xeu {name}" for details.')
