"""Schedules later events in the world and notifies watchers of changes."""

import asyncio
import math
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

_Result = TypeVar("_Result")


class Timeline:
    """Runs what outlives the command that started it: timers, services and server starts.

    No time passes before `start`, so faults and scenarios take full effect immediately.
    """

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[Any]] = set()
        self._events: dict[asyncio.TimerHandle, Callable[[], None]] = {}
        self._watchers: list[Callable[[], None]] = []
        self.is_running = False

    def start(self) -> None:
        """Start the lab's scheduler, so that delayed actions can be scheduled."""
        self.is_running = True

    def close(self) -> None:
        """Stop the lab's scheduler and cancel all its timers and tasks."""
        self.is_running = False
        for event in self._events:
            event.cancel()
        for task in self._tasks:
            task.cancel()
        self._watchers.clear()

    def watch(self, watcher: Callable[[], None]) -> None:
        """Call `watcher` whenever the state of the simulated cluster has changed."""
        self._watchers.append(watcher)

    def notify_watchers(self) -> None:
        """Call every registered change callback, if the simulation is running."""
        if self.is_running:
            for watcher in list(self._watchers):
                watcher()

    def call_later(
        self, seconds: float, action: Callable[[], object]
    ) -> asyncio.TimerHandle | None:
        """Schedule `action` after `seconds` and return its handle, or None if it will never run."""
        if not self.is_running or math.isinf(seconds):
            return None

        def fire() -> None:
            self._events.pop(handle, None)
            action()
            self.notify_watchers()

        handle = asyncio.get_running_loop().call_later(seconds, fire)
        self._events[handle] = fire
        return handle

    def fast_forward(self, min_delay: float = 1.0) -> None:
        """Run now, in order, all actions that are due more than `min_delay` seconds from now."""
        horizon = asyncio.get_running_loop().time() + min_delay
        for handle, fire in sorted(self._events.items(), key=lambda event: event[0].when()):
            if handle.when() > horizon and not handle.cancelled():
                handle.cancel()
                fire()

    def start_task(self, coroutine: Coroutine[Any, Any, _Result]) -> asyncio.Task[_Result]:
        """Start a background task that keeps running when its client disconnects."""
        task = asyncio.get_running_loop().create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._handle_task_done)
        return task

    def _handle_task_done(self, task: asyncio.Task[Any]) -> None:
        """Stop tracking a finished task and notify the watchers."""
        self._tasks.discard(task)
        self.notify_watchers()

    async def sleep(self, seconds: float) -> None:
        """Notify the watchers of the changes so far, and then sleep."""
        self.notify_watchers()
        await asyncio.sleep(seconds)
