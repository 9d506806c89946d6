"""Sets the lab's operator to work: ahead of each step of a roll, or on a script's control line."""

import asyncio
from collections.abc import Callable
from typing import Any

from rke2_acceptance.lab.components.nodes import layers, power
from rke2_acceptance.lab.components.rolls import (
    installer,
    operator,
    persistence,
    upgrade_controller,
)
from rke2_acceptance.lab.components.rolls.registry import STEP_HOOKS, StepRequest, control_line
from rke2_acceptance.lab.faults.registry import require_host
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World, WorldProvider
from rke2_acceptance.procedures.rolls.state import RELEASE_LABEL, NodeStatus, Roll

# A change that takes longer is stuck, which is for the gates to find out.
_CHANGE_TIMEOUT_SECONDS = 6.0


async def prepare_step(
    lab: WorldProvider, roll: Roll, request: StepRequest, restore_faults: Callable[[], None]
) -> None:
    """Do what the operator would have done by the time that the step starts.

    `restore_faults` rebuilds the world from its history and its scenario, if it has one.
    """
    if lab.world.rolls.roll_id != roll.id:
        persistence.begin_roll(lab.world, roll.id)
        restore_faults()
    world = lab.world
    for hook in STEP_HOOKS[request.step]:
        await hook(world, roll, request)
    if request.step == "after" or (request.step == "before" and not roll.has_started):
        operator.take_snapshot_for(world, roll, request.step)
    elif request.step == "node" and request.node in roll.nodes:
        is_released = roll.nodes[request.node].status is not NodeStatus.PENDING
        if is_released and operator.needs_change(world, roll, request.node):
            await _change_node(lab, roll, request.node, restore_faults)
        operator.reboot_bastion_if_asked(lab.world)
    elif request.step == "watch":
        world.timeline.start_task(operator.take_final_snapshot(world, roll))
        if not request.authorized and not _has_unpaced_plan(world):
            world.timeline.start_task(operator.play_roll(world, roll))


def _has_unpaced_plan(world: World) -> bool:
    """Return whether a Plan upgrades RKE2 without waiting for a release."""
    plans = upgrade_controller.list_rke2_plans(world)
    return any(RELEASE_LABEL not in str(plan["spec"].get("nodeSelector")) for plan in plans)


async def _change_node(
    lab: WorldProvider, roll: Roll, name: str, restore_faults: Callable[[], None]
) -> None:
    """Change the node, and return when that is done, has failed, or is bound to take long."""
    persistence.begin_change(lab.world, name)
    restore_faults()
    world, host = lab.world, lab.world.hosts[name]

    async def change() -> bool:
        is_changed = await operator.change_node(world, host, roll)
        await operator.wait_until_settled(world)
        return is_changed

    task = awaited = world.timeline.start_task(change())
    if world.rolls.restart_seconds.keys() & {"", name}:

        async def begin() -> bool:
            await operator.wait_until(lambda: not host.is_unit_active(layers.get_rke2_unit(host)))
            return True

        awaited = world.timeline.start_task(begin())
    await asyncio.wait({awaited}, timeout=_CHANGE_TIMEOUT_SECONDS)
    # A restart repairs many faults, such as a stopped API server, but a scenario must last for the
    # whole process. The outcome of a reboot exists only in this world, so that one is kept.
    if task.done() and task.result() and name not in world.faults.reboot_outcomes:
        restore_faults()


def require_node(world: World, name: str) -> Host:
    """Return the node with this name, or raise `ValueError` unless RKE2 is installed on it."""
    if not (host := require_host(world, name)).rke2.runtime:
        raise ValueError(f"{name} is not a node of the cluster, or has not joined it yet")
    return host


def _require_version(message: dict[str, Any]) -> str:
    """Return the message's `version`, or raise `ValueError`."""
    if not installer.VERSION_PATTERN.fullmatch(version := str(message.get("version"))):
        raise ValueError("`version` must be an RKE2 version such as v1.36.4+rke2r1")
    return version


@control_line("install")
async def _install(world: World, message: dict[str, Any]) -> None:
    """Replace the node's binary without a restart."""
    installer.install_rke2(
        world, require_node(world, message["install"]), _require_version(message)
    )


@control_line("upgrade")
async def _upgrade(world: World, message: dict[str, Any]) -> None:
    """Install a version on the node, and restart RKE2."""
    host, version = require_node(world, message["upgrade"]), _require_version(message)
    persistence.begin_change(world, host.name)
    await operator.upgrade_node(world, host, version)


@control_line("restart")
async def _restart(world: World, message: dict[str, Any]) -> None:
    """Restart RKE2 on the node."""
    await operator.restart_node(world, require_node(world, message["restart"]))


@control_line("reboot")
async def _reboot(world: World, message: dict[str, Any]) -> None:
    """Begin to reboot any host, which stays down for `seconds`.

    Connections drop and are refused for that long. Files outside `/tmp` and `/run` stay.
    """
    host = require_host(world, message["reboot"])
    if "seconds" in message:
        world.faults.boot_seconds[host.name] = float(message["seconds"])
    power.schedule_reboot(world, host)


@control_line("drain")
async def _drain(world: World, message: dict[str, Any]) -> None:
    """Drain the node."""
    if not await operator.drain_node(world, require_node(world, message["drain"])):
        raise ValueError("kubectl drain failed")


@control_line("uncordon")
async def _uncordon(world: World, message: dict[str, Any]) -> None:
    """Uncordon the node."""
    if not await operator.uncordon_node(world, require_node(world, message["uncordon"])):
        raise ValueError("kubectl uncordon failed")


@control_line("snapshot")
async def _snapshot(world: World, message: dict[str, Any]) -> None:
    """Save a snapshot and copy it off its node."""
    if not operator.take_snapshot(world, str(message["snapshot"])):
        raise ValueError("no snapshot was saved")
