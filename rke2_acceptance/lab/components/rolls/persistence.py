"""Lets a roll continue in the next lab process that has the same reports directory.

The roll's own state is in a directory that the labs share while they run. Everything else is
rebuilt by replaying the history, before the faults of a scenario are injected.
"""

import json
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from functools import partial
from pathlib import Path

from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.cluster import kubelet
from rke2_acceptance.lab.components.nodes import layers, taints
from rke2_acceptance.lab.components.rolls import installer
from rke2_acceptance.lab.components.rolls.history import Action, History
from rke2_acceptance.lab.components.rolls.registry import REPLAYS, replayable
from rke2_acceptance.lab.model.filesystem import SharedDirectory
from rke2_acceptance.lab.model.layout import Layout
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.versions import get_bundled_etcd_version, parse_version
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.procedures.rolls.events import RollEvent
from rke2_acceptance.procedures.rolls.state import Roll, replay_events


def update_layout_version(layout: Layout, history: History) -> Layout:
    """Return the layout with the oldest version that the nodes run, once all were upgraded."""
    installed, running = {}, {}
    for action in history.read():
        if action.name == "installed":
            installed[action.node] = action.details["version"]
        elif action.name == "restarted" and action.node in installed:
            running[action.node] = installed[action.node]
    if any(machine.name not in running for machine in layout.nodes):
        return layout
    version = min(running.values(), key=parse_version)
    return replace(layout, rke2_version=version, etcd_version=get_bundled_etcd_version(version))


def replay_history(world: World, history: History) -> None:
    """Repeat the recorded actions, provided that the cluster is complete."""
    for action in history.read() if world.phase is Phase.G else ():
        for replay in REPLAYS[action.name] if action.node in ("", *world.hosts) else ():
            replay(world, action)


def start_recording(world: World, directory: Path) -> None:
    """Share the state of the roll with other labs, and record what happens from now on."""
    world.rolls.history, layout = History(directory), world.layout
    if layout.bastion:
        path = f"{layout.bastion.home}/.rke2-acceptance/{layout.name}/roll"
        hosts, owner = [world.bastion], layout.bastion.user
    else:
        path, owner = "/var/lib/rke2-acceptance/roll", "root"
        hosts = [world.bastion, *world.control_planes]
    for host in hosts:
        host.shared_directory = SharedDirectory(host.files, path, owner, directory / host.name)
    world.objects.watch(partial(_record_node_changes, world.rolls.history))


def read_roll(world: World, roll_id: str) -> Roll | None:
    """Return the roll as the suite has stored it, or None if it cannot be read."""
    for host in world.hosts.values():
        files = host.shared_directory.read_stored_files() if host.shared_directory else {}
        with suppress(KeyError, TypeError, ValueError):
            entries = [json.loads(files[name]) for name in sorted(files) if name.endswith(".json")]
            roll = replay_events(RollEvent.from_json(entry["event"]) for entry in entries)
            if roll and roll.id == roll_id:
                return roll
    return None


def _record_node_changes(
    history: History, before: KubeObject | None, after: KubeObject | None
) -> None:
    """Record a change of a Node's labels or of its cordon."""
    if not before or not after or after["kind"] != "Node":
        return
    name = after["metadata"]["name"]
    old, new = (node["metadata"].get("labels", {}) for node in (before, after))
    labels = {key: new.get(key) for key in old | new if old.get(key) != new.get(key)}
    if labels and history.has_begun:
        history.record("labelled", name, labels=labels)
    was_cordoned, is_cordoned = (
        bool(node["spec"].get("unschedulable")) for node in (before, after)
    )
    if was_cordoned != is_cordoned and history.has_begun:
        history.record("cordoned", name, cordoned=is_cordoned)


def set_cordon(world: World, name: str, *, cordoned: bool) -> None:
    """Cordon or uncordon a node, with the taint that a controller would add or remove."""
    if world.objects.peek("Node", "", name):
        world.objects.merge("Node", "", name, {"spec": {"unschedulable": cordoned or None}})
        if cordoned:
            taints.add_taint(world.objects, name, taints.UNSCHEDULABLE, "NoSchedule")
        else:
            taints.remove_taints(world.objects, name, taints.UNSCHEDULABLE)


@replayable("cordoned")
def _replay_cordon(world: World, action: Action) -> None:
    """Cordon or uncordon the node."""
    set_cordon(world, action.node, cordoned=action.details["cordoned"])


@replayable("labelled")
def _replay_labels(world: World, action: Action) -> None:
    """Set or remove the node's labels."""
    if world.objects.peek("Node", "", action.node):
        world.objects.merge("Node", "", action.node, {"metadata": action.details})


@replayable("installed")
def _replay_installation(world: World, action: Action) -> None:
    """Replace the node's binary."""
    host = world.hosts[action.node]
    installer.install_rke2(world, host, action.details["version"])
    host.rke2.previous = action.details["previous"]


@replayable("restarted")
def _replay_restart(world: World, action: Action) -> None:
    """Restart RKE2 on the node, with the original start time."""
    started = datetime.fromisoformat(action.details["started"])
    layers.restart_at_once(world, world.hosts[action.node], started)


@replayable("rebooted")
def _replay_reboot(world: World, action: Action) -> None:
    """Give the host and its Node the boot ID that they got, and count its pods' restarts."""
    boot_id = world.hosts[action.node].boot_id = action.details["boot_id"]
    if node := world.objects.peek("Node", "", action.node):
        kubelet.record_past_reboot(world, node, action.at)
        world.objects.merge("Node", "", action.node, {"status": {"nodeInfo": {"bootID": boot_id}}})


@replayable("roll")
def _replay_new_roll(world: World, action: Action) -> None:
    """Forget which nodes the previous roll changed."""
    begin_roll(world, action.details["id"])


@replayable("changing")
def _replay_beginning_of_change(world: World, action: Action) -> None:
    """Make the node the current one."""
    begin_change(world, action.node)


@replayable("changed")
def _replay_end_of_change(world: World, action: Action) -> None:
    """Count the node as changed."""
    world.rolls.current_node = action.node
    world.rolls.changed_nodes.add(action.node)


def begin_roll(world: World, roll_id: str) -> None:
    """Note that the suite works on this roll. If it is a new one, no node has been changed yet."""
    rolls = world.rolls
    if rolls.roll_id != roll_id:
        rolls.roll_id, rolls.current_node, rolls.changed_nodes = roll_id, "", set()
        rolls.history.record("roll", id=roll_id)


def begin_change(world: World, name: str) -> None:
    """Note that the operator is about to change the node, possibly for the second time."""
    world.rolls.current_node = name
    world.rolls.changed_nodes.discard(name)
    world.rolls.history.record("changing", name)
