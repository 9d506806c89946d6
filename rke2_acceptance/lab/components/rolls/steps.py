"""What the lab's operator does ahead of each step of a roll that runs with `--lab`."""

import asyncio
from collections.abc import Callable

from rke2_acceptance.lab.components.nodes import layers
from rke2_acceptance.lab.components.rolls import operator, persistence, upgrade_controller
from rke2_acceptance.lab.components.rolls.registry import STEP_HOOKS, StepRequest
from rke2_acceptance.lab.model.world import World, WorldProvider
from rke2_acceptance.rolls.state import RELEASE_LABEL, NodeStatus, Roll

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
