"""The lab's operator, who takes snapshots and changes nodes as a person or a playbook would."""

import asyncio
import shlex
import zlib
from collections.abc import Callable, Collection, Iterator
from datetime import timedelta

from rke2_acceptance.lab.cluster.work_queue import find_ready_api_server
from rke2_acceptance.lab.components.nodes import layers, power
from rke2_acceptance.lab.components.restore.snapshots import save_snapshot
from rke2_acceptance.lab.components.rolls import installer, persistence
from rke2_acceptance.lab.components.rolls.history import Action
from rke2_acceptance.lab.components.rolls.registry import (
    NODE_CHANGES,
    PREPARATIONS,
    finish_change,
    node_change,
    replayable,
)
from rke2_acceptance.lab.model.filesystem import FileEntry, FileType
from rke2_acceptance.lab.model.host import Host, LinkState
from rke2_acceptance.lab.model.injected_faults import RebootOutcome
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.shell.streams import Streams
from rke2_acceptance.lab.tools.call import Invocation
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.state import NodeStatus, Roll

NAME_BY_STEP = {"before": "pre-upgrade", "after": "post-upgrade"}
OUTCOMES = ("missing", "old", "uncopied", "corrupt-copy")
_OLD_SNAPSHOT_AGE = timedelta(hours=3)

_POLL_SECONDS = 0.05
_DRAIN_OPTIONS = "--ignore-daemonsets --delete-emptydir-data --timeout=2s"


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
                world.rolls.history.record("snapshot", host.name, **details)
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
    assert action.directory is not None
    path = action.directory / f"{action.details['file']}.z"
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


async def wait_until(condition: Callable[[], object]) -> None:
    """Wait until the condition is true, without a time limit."""
    while not condition():
        await asyncio.sleep(_POLL_SECONDS)


async def run_as_root(world: World, host: Host, line: str) -> bool:
    """Run a command line on a host, and return whether it succeeded."""
    status = await Shell.login(world, host, "root").run_line(line, Streams())
    world.timeline.notify_watchers()
    return status == 0


async def run_kubectl(world: World, arguments: str) -> bool:
    """Run kubectl on a server whose API is ready, and return whether it succeeded."""
    if (host := find_ready_api_server(world)) is None:
        return False
    kubeconfig = shlex.quote(host.machine.paths.kubeconfig)
    kubectl = shlex.quote(f"{host.data_dir}/bin/kubectl")
    return await run_as_root(world, host, f"{kubectl} --kubeconfig {kubeconfig} {arguments}")


async def drain_node(world: World, host: Host) -> bool:
    """Drain the node, and return whether that worked. It stays cordoned either way."""
    return await run_kubectl(world, f"drain {host.name} {_DRAIN_OPTIONS}")


async def uncordon_node(world: World, host: Host) -> bool:
    """Uncordon the node, and return whether kubectl succeeded."""
    return await run_kubectl(world, f"uncordon {host.name}")


async def restart_node(world: World, host: Host) -> None:
    """Restart RKE2 and wait until its unit is active, unless a fault makes the operator forget."""
    if world.rolls.skipped_restarts.isdisjoint(("", host.name)):
        await wait_until(lambda: host.link is LinkState.UP)
        await run_as_root(world, host, f"systemctl restart {layers.get_rke2_unit(host)}")
    finish_change(world, host)


async def upgrade_node(world: World, host: Host, version: str) -> None:
    """Install a version and restart RKE2."""
    wrong_versions = world.rolls.wrong_versions
    wrong_version = wrong_versions.get(host.name, wrong_versions.get(""))
    if wrong_version is not None:
        release, _, revision = version.rpartition("rke2r")
        version = wrong_version or f"{release}rke2r{int(revision) - 1 or 2}"
    installer.install_rke2(world, host, version)
    await restart_node(world, host)


async def reboot_node(world: World, host: Host) -> None:
    """Reboot the node and wait until RKE2 is active and its pods have been started again."""
    is_ignored = world.faults.reboot_outcomes.get(host.name) is RebootOutcome.IGNORED
    if not is_ignored and world.rolls.skipped_restarts.isdisjoint(("", host.name)):
        boot_id, unit = host.boot_id, layers.get_rke2_unit(host)
        power.schedule_reboot(world, host)
        await wait_until(lambda: host.boot_id != boot_id and host.is_unit_active(unit))
        await wait_until(lambda: host.name not in world.controllers.rebooted_hosts)
    finish_change(world, host)


@node_change(RollKind.UPGRADE)
async def _upgrade(world: World, host: Host, roll: Roll) -> None:
    """Upgrade the node to the target of the roll."""
    await upgrade_node(world, host, roll.target or host.rke2.binary)


@node_change(RollKind.RESTART)
async def _restart(world: World, host: Host, _roll: Roll) -> None:
    """Restart RKE2 on the node."""
    await restart_node(world, host)


@node_change(RollKind.REBOOT)
async def _reboot(world: World, host: Host, _roll: Roll) -> None:
    """Reboot the node."""
    await reboot_node(world, host)


async def change_node(world: World, host: Host, roll: Roll) -> bool:
    """Drain, change and uncordon a node. Give up and return False if the drain fails."""
    if world.rolls.current_node != host.name or host.name in world.rolls.changed_nodes:
        persistence.begin_change(world, host.name)
    # A node that is being replaced has already been drained and removed.
    if roll.drains and roll.kind is not RollKind.REPLACE and not await drain_node(world, host):
        return False
    for change in NODE_CHANGES[roll.kind]:
        await change(world, host, roll)
    finish_change(world, host)
    if roll.drains or roll.nodes[host.name].status is NodeStatus.FAILED:
        await uncordon_node(world, host)
    return True


async def wait_until_settled(world: World) -> None:
    """Wait until the controllers have noticed the change and the VIP has stopped moving."""
    await world.timeline.sleep(world.delays.voter_condition_update)
    await wait_until(lambda: world.election.is_settled)


def needs_change(world: World, roll: Roll, name: str) -> bool:
    """Return whether the operator has yet to change the node, or must repair it."""
    status = roll.nodes[name].status
    is_unchanged = name not in world.rolls.changed_nodes
    return status is NodeStatus.FAILED or (status is not NodeStatus.PASSED and is_unchanged)


def take_snapshot_for(world: World, roll: Roll, step: str) -> None:
    """Take and copy the snapshot that the step asks for."""
    avoid = roll.nodes if roll.kind is RollKind.REPLACE and step == "before" else ()
    outcome = world.rolls.snapshot_outcomes.get(step, "")
    take_snapshot(world, NAME_BY_STEP[step], avoid={*avoid, *roll.skipped}, outcome=outcome)


def reboot_bastion_if_asked(world: World) -> None:
    """Reboot the host through which the suite connects, if a fault asks for that, but only once."""
    seconds, world.rolls.bastion_reboot_seconds = world.rolls.bastion_reboot_seconds, None
    if seconds is not None:
        host = world.bastion if world.layout.bastion else world.front_door
        world.faults.boot_seconds[host.name] = seconds
        power.schedule_reboot(world, host)


async def play_roll(world: World, roll: Roll) -> None:
    """Change node after node, each once the previous one has passed its gates."""
    await world.timeline.sleep(world.delays.operator_pause)
    for group in _plan_groups(world, roll):
        await world.timeline.sleep(world.delays.operator_pause)
        hosts = [world.hosts[name] for name in group if needs_change(world, roll, name)]
        for host in hosts:
            for prepare in PREPARATIONS[roll.kind]:
                await prepare(world, host, roll)
        reboot_bastion_if_asked(world)
        await asyncio.gather(*(change_node(world, host, roll) for host in hosts))
        await _wait_until_passed(world, roll, group)


async def take_final_snapshot(world: World, roll: Roll) -> None:
    """Take the snapshot for `after` as soon as every node has passed."""
    await _wait_until_passed(world, roll, list(roll.nodes))
    await wait_until(lambda: find_ready_api_server(world))
    take_snapshot_for(world, roll, "after")


def _plan_groups(world: World, roll: Roll) -> list[list[str]]:
    """Return the remaining nodes in the groups in which they are changed, normally one by one."""
    names = roll.list_nodes(NodeStatus.RESERVED, NodeStatus.FAILED)
    names += roll.list_nodes(NodeStatus.PENDING)
    agents = [machine.name for machine in world.layout.workers if machine.name in names]
    if world.rolls.agent_goes_first and agents:
        names.sort(key=lambda name: name != agents[0])
    size = 2 if world.rolls.servers_change_together else 1
    return [group for group in (names[:size], *([name] for name in names[size:])) if group]


async def _wait_until_passed(world: World, roll: Roll, names: list[str]) -> None:
    """Wait until the suite has recorded that these nodes passed their gates."""

    def have_passed() -> bool:
        stored = persistence.read_roll(world, roll.id) or roll
        return set(names) <= set(stored.list_nodes(NodeStatus.PASSED))

    await wait_until(have_passed)
