"""The snapshots that the lab's operator takes around a roll, and their off-node copies."""

import zlib
from collections.abc import Collection, Iterator
from datetime import timedelta
from pathlib import Path

from rke2_acceptance.lab.components.restore.etcd_snapshot import save_snapshot
from rke2_acceptance.lab.components.rolls.history import Action
from rke2_acceptance.lab.components.rolls.registry import replayable
from rke2_acceptance.lab.model.filesystem import FileEntry, FileType
from rke2_acceptance.lab.model.host import Host, LinkState
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.shell.streams import Streams
from rke2_acceptance.lab.tools.call import Invocation

NAME_BY_STEP = {"before": "pre-upgrade", "after": "post-upgrade"}
OUTCOMES = ("missing", "old", "uncopied", "corrupt-copy")
_OLD_SNAPSHOT_AGE = timedelta(hours=3)


def take_snapshot(
    world: World, prefix: str, *, avoid: Collection[str] = (), outcome: str = ""
) -> bool:
    """Save a snapshot and copy it off its node, using none of the nodes to `avoid`.

    Return whether one was saved. `outcome` is one of `OUTCOMES`, if something is to go wrong.
    """
    host = next(_iterate_working_servers(world, avoid), None)
    if host is None or outcome == "missing":
        return False
    call = Invocation(Shell.login(world, host, "root"), ("rke2",), Streams())
    now = world.now(host) - (_OLD_SNAPSHOT_AGE if outcome == "old" else timedelta())
    save_snapshot(call, prefix, now)
    stem = f"{prefix}-{host.name}-{int(now.timestamp())}"
    for name in host.files.list_directory(host.snapshots_dir):
        if name.startswith(stem):
            content = host.files.read(f"{host.snapshots_dir}/{name}")
            target = _choose_copy_host(world, {host.name, *avoid})
            is_corrupt = outcome == "corrupt-copy" or target in world.faults.corrupt_copy_hosts
            details = {"file": name, "time": now.timestamp(), "corrupt": is_corrupt}
            details["copy"] = None if outcome == "uncopied" else target
            _put_snapshot(world, Action("snapshot", host.name, now, details), content)
            if directory := world.rolls.history.directory:
                directory.mkdir(mode=0o700, exist_ok=True)
                (directory / f"{name}.z").write_bytes(zlib.compress(content, 1))
                storage = str(directory.absolute())
                world.rolls.history.record("snapshot", host.name, storage=storage, **details)
            return True
    return False


def remove_snapshots(world: World, prefix: str) -> None:
    """Delete the snapshots whose names start with the prefix, and their copies."""
    for host in world.hosts.values():
        for directory in (host.snapshots_dir, _get_copy_directory(world, host)):
            for name in host.files.list_directory(directory):
                if name.startswith(prefix):
                    host.files.remove(f"{directory}/{name}")
    if workstation := world.rolls.workstation_snapshots:
        for path in workstation.glob(f"{prefix}*"):
            path.unlink()


@replayable("snapshot")
def replay_snapshot(world: World, action: Action) -> None:
    """Put a snapshot of an earlier process and its copy back."""
    path = Path(action.details["storage"], f"{action.details['file']}.z")
    if path.exists():
        _put_snapshot(world, action, zlib.decompress(path.read_bytes()))


def _iterate_working_servers(world: World, avoid: Collection[str]) -> Iterator[Host]:
    """Yield the servers on which a snapshot can be saved."""
    for host in world.control_planes:
        is_up = host.link is LinkState.UP and "supervisor" in host.processes
        has_etcd = host.machine.has_etcd and world.get_etcd_cluster(host)
        if host.name not in avoid and is_up and has_etcd and world.is_etcd_available(host):
            yield host


def _choose_copy_host(world: World, avoid: Collection[str]) -> str:
    """Return the bastion, or else another node, or else an empty string for the workstation."""
    machines = (world.layout.bastion, world.layout.admin_host, *world.layout.nodes)
    return next((item.name for item in machines if item and item.name not in avoid), "")


def _get_copy_directory(world: World, host: Host) -> str:
    """Return the directory in which the host keeps copies of snapshots."""
    path = world.layout.operations.get("snapshots", "~/rke2-snapshots")
    return host.machine.home + path[1:] if path.startswith("~") else path


def _put_snapshot(world: World, action: Action, content: bytes) -> None:
    """Write the snapshot that the action describes, and its copy."""
    host, name, time = world.hosts[action.node], action.details["file"], action.details["time"]
    entry = FileEntry(FileType.FILE, 0o600, content=content, modified=time)
    host.files.put(f"{host.snapshots_dir}/{name}", entry)
    if action.details["corrupt"]:
        content = b"\1" + content[1:]
    if target := world.hosts.get(action.details["copy"]):
        directory, user = _get_copy_directory(world, target), target.machine.user
        target.files.add_directory(directory, 0o700, user)
        entry = FileEntry(FileType.FILE, 0o600, user, user, content, modified=time)
        target.files.put(f"{directory}/{name}", entry)
    elif action.details["copy"] == "" and (workstation := world.rolls.workstation_snapshots):
        workstation.mkdir(mode=0o700, exist_ok=True)
        (workstation / name).write_bytes(content)
