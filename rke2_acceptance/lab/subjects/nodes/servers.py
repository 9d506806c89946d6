"""rke2-server as it starts, joins, fails and starts again (facts/real-run, Restore and Quorum)."""

import asyncio
import math
from dataclasses import replace
from functools import partial

from rke2_acceptance.lab.model import journal, layout
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.trouble import Murmur, Rejoin
from rke2_acceptance.lab.model.world import SERVER, World
from rke2_acceptance.lab.subjects.etcd import databases, membership
from rke2_acceptance.lab.subjects.nodes.drop_ins import may_start

# What the unit itself runs. `KillMode=process`: the containers outlive it, etcd and the API too.
OF_THE_UNIT = frozenset({"supervisor", "kubelet", "containerd"})
WITH_THE_API = frozenset(
    {"kube-apiserver", "kube-controller-manager", "kube-scheduler", "cloud-controller-manager"}
)
OF_THE_SERVER = WITH_THE_API | {"etcd", "kube-proxy"}
OF_AN_AGENT = frozenset({"kubelet", "containerd", "kube-proxy"})


def start(world: World, host: Host) -> asyncio.Task[int]:
    """`systemctl start rke2-server`; the task ends when the unit is active, with status 0."""
    if host.jobs.server is not None and not host.jobs.server.done():
        return host.jobs.server
    unit = host.units[SERVER].running(world.now(host), 4711)
    host.units[SERVER] = replace(unit, active="activating", sub="start", restarts=0)
    _systemd(world, host, "Starting {}...")
    task = host.jobs.server = world.timeline.run(_keep_starting(world, host))
    world.timeline.changed()
    return task


def stop(world: World, host: Host) -> None:
    """`systemctl stop rke2-server`: supervisor and kubelet end, the containers go on."""
    if host.jobs.server is not None:
        host.jobs.server.cancel()
        host.jobs.server = None
    if host.units[SERVER].active != "inactive":
        _systemd(world, host, "Stopping {}...")
        _systemd(world, host, "Stopped {}.")
    host.units[SERVER] = host.units[SERVER].stopped()
    host.processes -= OF_THE_UNIT
    world.timeline.changed()


async def _keep_starting(world: World, host: Host) -> int:
    if not await may_start(world, host, SERVER):
        host.units[SERVER] = host.units[SERVER].stopped()
        return 1
    while not await _start_once(world, host):
        host.processes -= OF_THE_UNIT | OF_THE_SERVER
        unit = replace(host.units[SERVER], active="activating")
        _systemd(world, host, f"{SERVER}: Main process exited, code=exited, status=1/FAILURE")
        _systemd(world, host, f"{SERVER}: Failed with result 'exit-code'.")
        host.units[SERVER] = replace(unit, sub="auto-restart", result="exit-code", pid=0)
        await world.timeline.pause(world.pace.restart)
        host.units[SERVER] = replace(unit, sub="start", restarts=unit.restarts + 1)
    return 0


async def _start_once(world: World, host: Host) -> bool:
    pace, timeline, log = world.pace, world.timeline, partial(journal.logrus, world, host)
    log("info", f"Starting rke2 {layout.RKE2} (c4f306e6)")
    await timeline.pause(pace.supervisor)
    if databases.found(host) is None:
        # Without a database RKE2 takes it for a rejoin and ends the static pods first.
        host.processes -= OF_THE_SERVER
    host.processes |= OF_THE_UNIT
    log("error", "Sending HTTP/2.0 503 response to 127.0.0.1:47170: starting")
    await timeline.pause(pace.etcd)
    if host.name in world.trouble.start_fails:
        log("fatal", "starting kubernetes: preparing server: failed to start")
        return False
    if not await membership.take_up(world, host):
        return False
    log("info", "Connection to etcd is ready")
    log("info", "ETCD server is now running")
    while not world.etcd_serves(host) or membership.learns(world, host):
        await timeline.pause(pace.join)
    await timeline.pause(pace.api)
    host.processes |= OF_THE_SERVER
    log("info", "Kube API server is now running")
    if world.trouble.rejoin.get(host.name) is Rejoin.NEVER_READY:
        await timeline.pause(math.inf)
    await timeline.pause(pace.ready)
    log("info", "rke2 is up and running")
    _systemd(world, host, "Started {}.")
    host.units[SERVER] = replace(host.units[SERVER], active="active", sub="running")
    timeline.later(pace.flag, lambda: host.files.remove(databases.RESET_FLAG))
    for murmur in world.trouble.journal.get(host.name, ()):
        timeline.run(_repeat(world, host, murmur))
    timeline.changed()
    return True


async def _repeat(world: World, host: Host, murmur: Murmur) -> int:
    said = 0
    while not murmur.times or said < murmur.times:
        if murmur.unit == "etcd":
            journal.etcd(world, host, murmur.text)
        else:
            journal.write(world, host, SERVER, murmur.text)
        said += 1
        await world.timeline.pause(murmur.every)
    return 0


def _systemd(world: World, host: Host, text: str) -> None:
    title = f"{SERVER} - {host.units[SERVER].description}"
    journal.write(world, host, SERVER, text.format(title), program="systemd")
