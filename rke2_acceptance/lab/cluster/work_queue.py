"""What the controllers will do: each thing once, after a while, and only while the API serves."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable

    from rke2_acceptance.lab.model.host import Host
    from rke2_acceptance.lab.model.world import World


class WorkQueue:
    """Things to do later, by key; nothing is polled."""

    def __init__(self) -> None:
        self._scheduled_keys: set[Hashable] = set()
        self._stalled_actions: dict[Hashable, Callable[[], None]] = {}

    def schedule(
        self, world: World, delay: float, key: Hashable, action: Callable[[], None]
    ) -> None:
        """Do it after `delay` seconds, unless the same key is waiting already."""
        if key in self._scheduled_keys or key in self._stalled_actions:
            return

        def fire() -> None:
            self._scheduled_keys.discard(key)
            if find_ready_api_server(world) is not None:
                action()
            else:
                self._stalled_actions[key] = action

        if world.timeline.call_later(delay, fire):
            self._scheduled_keys.add(key)

    def resume(self, world: World) -> None:
        """Go on with what an API that could not write held up."""
        if self._stalled_actions and find_ready_api_server(world) is not None:
            stalled, self._stalled_actions = self._stalled_actions, {}
            for key, action in stalled.items():
                self.schedule(world, 0.0, key, action)


def find_ready_api_server(world: World) -> Host | None:
    """The control plane whose API the controllers write to; None while there is none."""
    return next((host for host in world.control_planes if world.is_api_ready(host)), None)


def schedule_action(
    world: World, delay: float, action: Callable[..., None], *arguments: Hashable
) -> None:
    """Call `action(world, *arguments)` after a while, unless that call is waiting already."""
    world.cluster.work_queue.schedule(
        world, delay, (action, *arguments), partial(action, world, *arguments)
    )
