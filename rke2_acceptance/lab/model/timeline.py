"""What happens later in the world, and who is told when it has changed."""

import asyncio
import math
from collections.abc import Callable, Coroutine
from typing import Any


class Timeline:
    """Runs what outlives the command that began it: timers, services, servers that start.

    Before `start` the world stands still: faults and scenarios find every consequence at once.
    """

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[Any]] = set()
        self._events: dict[asyncio.TimerHandle, Callable[[], None]] = {}
        self._watchers: list[Callable[[], None]] = []
        self.is_running = False

    def start(self) -> None:
        """Let time pass from now on."""
        self.is_running = True

    def close(self) -> None:
        """Stop everything; nothing of this world happens any more."""
        self.is_running = False
        for event in self._events:
            event.cancel()
        for task in self._tasks:
            task.cancel()
        self._watchers.clear()

    def watch(self, watcher: Callable[[], None]) -> None:
        """Call `watcher` whenever the world has changed."""
        self._watchers.append(watcher)

    def notify_watchers(self) -> None:
        """Tell the watchers."""
        if self.is_running:
            for watcher in list(self._watchers):
                watcher()

    def call_later(
        self, seconds: float, action: Callable[[], object]
    ) -> asyncio.TimerHandle | None:
        """Do something after so many seconds; cancel it by the handle. None never happens."""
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
        """Let what is due later than so many seconds from now happen at once, in its order."""
        horizon = asyncio.get_running_loop().time() + min_delay
        for handle, fire in sorted(self._events.items(), key=lambda event: event[0].when()):
            if handle.when() > horizon and not handle.cancelled():
                handle.cancel()
                fire()

    def start_task(self, coroutine: Coroutine[Any, Any, int]) -> asyncio.Task[int]:
        """Begin work that nobody's connection can end."""
        task = asyncio.get_running_loop().create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._handle_task_done)
        return task

    def _handle_task_done(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        self.notify_watchers()

    async def sleep(self, seconds: float) -> None:
        """Let time pass; what was changed until now is seen by all."""
        self.notify_watchers()
        await asyncio.sleep(seconds)
