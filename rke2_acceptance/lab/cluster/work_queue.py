"""The controllers' queue of delayed actions, which run only while the API is available."""

from collections.abc import Callable, Hashable
from functools import partial

lazy from rke2_acceptance.lab.model.host import Host
lazy from rke2_acceptance.lab.model.world import World


class WorkQueue:
    """Delayed actions, deduplicated by key."""

    def __init__(self) -> None:
        self._scheduled_keys: set[Hashable] = set()
        self._stalled_actions: dict[Hashable, Callable[[], None]] = {}

    def schedule(
        self, world: World, delay: float, key: Hashable, action: Callable[[], None]
    ) -> None:
        """Run `action` after `delay` seconds, unless an action with this key is pending."""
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
        """Reschedule the actions that stalled while no API server was ready."""
        if self._stalled_actions and find_ready_api_server(world) is not None:
            stalled, self._stalled_actions = self._stalled_actions, {}
            for key, action in stalled.items():
                self.schedule(world, 0.0, key, action)


def find_ready_api_server(world: World) -> Host | None:
    """Return the first server whose API is ready, or None."""
    return next((host for host in world.control_planes if world.is_api_ready(host)), None)


def schedule_action(
    world: World, delay: float, action: Callable[..., None], *arguments: Hashable
) -> None:
    """Call `action(world, *arguments)` after a delay, unless that call is already pending."""
    world.cluster.work_queue.schedule(
        world, delay, (action, *arguments), partial(action, world, *arguments)
    )
