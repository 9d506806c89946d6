"""The decorators with which components take part in a roll.

A module that uses them must be imported by a component's `*faults.py`, so that it is loaded.
"""

from collections import defaultdict
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

from rke2_acceptance.lab.components.rolls.history import Action
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.state import Roll


@dataclass(frozen=True, slots=True)
class StepRequest:
    """The step that the suite is about to run, with its node and whether it may change anything."""

    step: str
    node: str | None = None
    authorized: bool = False


type HostFunction = Callable[[World, Host], None]
type NodeChange = Callable[[World, Host, Roll], Awaitable[None]]
type StepHook = Callable[[World, Roll, StepRequest], Awaitable[None]]
type Replay = Callable[[World, Action], None]
type ControlLine = Callable[[World, dict[str, Any]], Awaitable[None]]

NODE_CHANGES: dict[RollKind, list[NodeChange]] = defaultdict(list)
PREPARATIONS: dict[RollKind, list[NodeChange]] = defaultdict(list)
STEP_HOOKS: dict[str, list[StepHook]] = defaultdict(list)
REPLAYS: dict[str, list[Replay]] = defaultdict(list)
CONTROL_LINES: dict[str, list[ControlLine]] = defaultdict(list)
STARTING_HOOKS: list[HostFunction] = []
RESTART_HOOKS: list[HostFunction] = []


def _register[Key, Function](
    table: dict[Key, list[Function]], key: Key
) -> Callable[[Function], Function]:
    """Return a decorator that adds its function to the table."""

    def register(function: Function) -> Function:
        table[key].append(function)
        return function

    return register


def node_change(kind: RollKind) -> Callable[[NodeChange], NodeChange]:
    """Register what the operator does to a node, between its drain and its uncordon."""
    return _register(NODE_CHANGES, kind)


def before_change(kind: RollKind) -> Callable[[NodeChange], NodeChange]:
    """Register what the operator prepares before each node during `watch`."""
    return _register(PREPARATIONS, kind)


def step_hook(step: str) -> Callable[[StepHook], StepHook]:
    """Register a function that runs ahead of a step, before the operator acts."""
    return _register(STEP_HOOKS, step)


def replayable(name: str) -> Callable[[Replay], Replay]:
    """Register the function that repeats a recorded action immediately, in a later process."""
    return _register(REPLAYS, name)


def control_line(key: str) -> Callable[[ControlLine], ControlLine]:
    """Register the handler of the control lines that have this key."""
    return _register(CONTROL_LINES, key)


def starting_hook(function: HostFunction) -> HostFunction:
    """Register a function that runs whenever RKE2 begins to start, also in a replay."""
    STARTING_HOOKS.append(function)
    return function


def restart_hook(function: HostFunction) -> HostFunction:
    """Register a function that runs whenever RKE2 has started, also in a replay."""
    RESTART_HOOKS.append(function)
    return function


def after_change(
    world: World,
    node: str,
    effect: HostFunction,
    fits: Callable[[Host], bool] = lambda _host: True,
) -> None:
    """Apply a fault's effect once the node has been changed, which may already be the case.

    Without a node it is the one that was changed last, or else the next one that `fits`.
    """

    def apply(name: str) -> bool:
        is_meant = node in ("", name) and fits(world.hosts[name])
        if is_meant:
            effect(world, world.hosts[name])
        return is_meant

    name = node or world.rolls.current_node
    if not (name in world.rolls.changed_nodes and apply(name)):
        world.rolls.pending_effects.append(apply)


def finish_change(world: World, host: Host) -> None:
    """Note that the node has been changed, and apply the faults that waited for that."""
    rolls = world.rolls
    if host.name not in rolls.changed_nodes:
        rolls.history.record("changed", host.name)
    rolls.changed_nodes.add(host.name)
    rolls.current_node = host.name
    rolls.pending_effects = [apply for apply in rolls.pending_effects if not apply(host.name)]
    world.timeline.notify_watchers()
