"""The lab's operator during a restore, who runs the commands that the suite has printed.

Every step of a rehearsal has a new lab, which first runs the commands of all earlier steps again.
"""

import asyncio
import re
import shlex
import zipfile
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import fields, replace
from pathlib import Path
from typing import Any

from rke2_acceptance.lab.components.nodes import layers
from rke2_acceptance.lab.components.restore.snapshots import build_snapshot
from rke2_acceptance.lab.components.rolls.history import History
from rke2_acceptance.lab.components.rolls.operator import NAME_BY_STEP
from rke2_acceptance.lab.components.rolls.registry import control_line
from rke2_acceptance.lab.model.host import Host, LinkState
from rke2_acceptance.lab.model.provision import INSTALLER_SCRIPT
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.shell.streams import Stdin, Streams

# A reset or a start that takes longer is stuck, which is for the gates to find out.
_SETTLE_SECONDS = 3.0
_REPLAY_SPEED = 10


async def run_printed_command(world: World, line: str, directory: Path) -> tuple[int, str]:
    """Run a printed `ssh` command as the workstation would, and return its status and errors."""
    words = shlex.split(line)
    start = words.index("-F") + 2
    end = words.index("<") if "<" in words else len(words)
    host = world.hosts[words[start]]
    if host.link is not LinkState.UP:
        return 255, f"ssh: connect to host {host.name}: No route to host"
    if words[0] == "unzip":
        with zipfile.ZipFile(directory / words[2]) as archive:
            content = archive.read(archive.namelist()[0])
    else:
        content = (directory / words[end + 1]).read_bytes()
    streams = Streams(Stdin(content))
    shell = Shell.login(world, host, "root")
    status = await shell.run_line(" ".join(words[start + 1 : end]).removeprefix("sudo "), streams)
    world.timeline.notify_watchers()
    if status == 0 and (target := re.fullmatch("f=(.+);", words[2])):
        _write_private_file(directory / target[1], bytes(streams.out))
    return status, streams.err.decode(errors="replace") + "".join(shell.session.unsupported)


def _write_private_file(path: Path, content: bytes) -> None:
    """Write a file on the workstation that only its owner can read."""
    path.touch(0o600)
    path.write_bytes(content)


@control_line("restore-commands")
async def _run_action(world: World, message: dict[str, Any]) -> None:
    """Run the commands of one action, and wait for the reset or the start that they begin."""
    history = world.rolls.history
    delays = world.delays
    faster = {field.name: getattr(delays, field.name) / _REPLAY_SPEED for field in fields(delays)}
    # The history is replayed before these commands, so it must not contain their effects.
    world.rolls.history = History()
    world.delays = replace(delays, **faster)
    try:
        for line in message["restore-commands"]:
            # If the operator has removed a file, the command fails, and is printed again.
            with suppress(OSError):
                await run_printed_command(world, line, Path(message["directory"]))
        if tasks := [task for host in world.hosts.values() for task in _list_jobs(host)]:
            await asyncio.wait(tasks, timeout=_SETTLE_SECONDS)
    finally:
        world.rolls.history = history
        world.delays = delays
    if history.has_begun and any(" finish " in line for line in message["restore-commands"]):
        _record_versions(world)


def _list_jobs(host: Host) -> Iterable[asyncio.Task[int]]:
    """Return the host's transient services and its start of RKE2."""
    return filter(None, (host.jobs.server_start_task, *host.jobs.services.values()))


def _record_versions(world: World) -> None:
    """Let later labs start with the versions that a rollback has installed."""
    history = world.rolls.history
    for machine in world.layout.nodes:
        host = world.hosts[machine.name]
        started = host.units[layers.get_rke2_unit(host)].started
        if host.rke2.previous and started:
            details = {"version": host.rke2.binary, "previous": host.rke2.previous}
            history.record("installed", host.name, **details)
            history.record("restarted", host.name, started=started.isoformat())
            history.record("cordoned", host.name, cordoned=False)


@control_line("restore-files")
async def _provide_files(world: World, message: dict[str, Any]) -> None:
    """Put the installer and the rolls' snapshots on the workstation, or take the named snapshot."""
    directory = Path(message["restore-files"])
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    _write_private_file(directory / "install.sh", INSTALLER_SCRIPT)
    wanted = message["snapshot"]
    for host in world.control_planes:
        for name in host.files.list_directory(host.snapshots_dir):
            if name == wanted or name.startswith(NAME_BY_STEP["before"]):
                _write_private_file(
                    directory / name, host.files.read(f"{host.snapshots_dir}/{name}")
                )
    if wanted == "rehearsal" and not (directory / wanted).exists():
        _write_private_file(directory / wanted, build_snapshot(world, world.etcd[0]))
