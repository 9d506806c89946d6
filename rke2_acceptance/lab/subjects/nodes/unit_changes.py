"""systemctl's verbs that change units."""

import asyncio
import fnmatch
from dataclasses import replace

from rke2_acceptance.lab.model import actions, transient
from rke2_acceptance.lab.model.filesystem import Entry, Kind
from rke2_acceptance.lab.model.world import SERVER
from rke2_acceptance.lab.subjects.nodes import servers
from rke2_acceptance.lab.tools.call import Call, Options

_OF_LOADED = {"stop", "kill", "restart", "reload", "reset-failed"}
CHANGES = _OF_LOADED | {"start", "enable", "disable", "mask", "unmask", "daemon-reload"}
_NOW = {"enable": "start", "disable": "stop", "mask": "stop"}


async def change(call: Call, verb: str, names: list[str], options: Options) -> int:
    """Make the change to each unit; the exit status."""
    if call.user != "root":
        for name in names:
            call.complain(f"Failed to {verb} {name}: Interactive authentication required.")
            if verb in ("start", "stop", "restart"):
                call.complain(f"See system logs and 'systemctl status {name}' for details.")
        return 1
    units = call.host.units
    for word in names:
        if word not in units and set(word).isdisjoint("*?["):
            why = f"Unit {word} not {'loaded' if verb in _OF_LOADED else 'found'}"
            call.fail(f"Failed to {verb} {word}: {why}.", 1 if verb == "reset-failed" else 5)
        # One that matched may be gone by its turn: a timer takes its service along.
        for name in (each for each in fnmatch.filter(units, word) if each in units):
            call.rc = await _apply(call, verb, name, options) or call.rc
            if "--now" in options and verb in _NOW:
                call.rc = await _apply(call, _NOW[verb], name, options) or call.rc
    call.world.timeline.changed()
    return call.rc


async def _apply(call: Call, verb: str, name: str, options: Options) -> int:
    units, link = call.host.units, f"/etc/systemd/system/{name}"
    unit = units[name]
    match verb:
        case "start" | "restart" if unit.masked:
            return call.fail(f"Failed to {verb} {name}: Unit {name} is masked.")
        case "restart":
            return await _stop(call, name) or await _start(call, name, options)
        case "start":
            return await _start(call, name, options)
        case "stop":
            return await _stop(call, name)
        case "kill":
            hard = (options.get("-s") or "").upper() in ("SIGKILL", "KILL", "9")
            (actions.kill_unit if hard else actions.stop_unit)(call.world, call.host, name)
        case "mask" if not unit.masked:
            call.files.put(link, Entry(Kind.LINK, 0o777, target="/dev/null"))
            call.complain(f"Created symlink {link} \u2192 /dev/null.")
            units[name] = replace(unit, masked=True)
        case "unmask" if unit.masked:
            call.files.remove(link)
            call.complain(f'Removed "{link}".')
            units[name] = replace(unit, masked=False)
        case "reset-failed" if unit.active == "failed":
            units[name] = replace(unit.stopped(), restarts=0)
            if unit.transient:
                transient.forget(call.host, name)
        case "enable" | "disable":
            units[name] = replace(unit, file_state=f"{verb}d")
    return 0


async def _stop(call: Call, name: str) -> int:
    world, host = call.world, call.host
    if name == SERVER and host.name in world.trouble.stop_takes:
        await world.timeline.pause(world.trouble.stop_takes[host.name])
    if host.units[name].transient:
        transient.stop(host, name)
    elif name == SERVER and host.name in world.trouble.stop_fails:
        return job_failed(call, name, "a timeout was exceeded")
    else:
        actions.stop_unit(world, host, name)
    return 0


async def _start(call: Call, name: str, options: Options) -> int:
    world, host = call.world, call.host
    if host.units[name].active == "active":
        return 0
    if name != SERVER or not world.timeline.runs:
        actions.start_unit(world, host, name)
        return 0
    task = servers.start(world, host)
    rc = 0 if "--no-block" in options else await result_of(task)
    return call.fail(f"Job for {name} canceled.") if rc is None else rc


async def result_of(job: asyncio.Task[int]) -> int | None:
    """Its status, None if it was cancelled; the job goes on when whoever waits is gone."""
    await asyncio.wait({job})
    return None if job.cancelled() else job.result()


def job_failed(call: Call, name: str, why: str) -> int:
    """Say so in systemd's words; 1."""
    call.complain(f"Job for {name} failed because {why}.")
    return call.fail(f'See "systemctl status {name}" and "journalctl -xeu {name}" for details.')
