"""A host's background work: transient services, timers and the start of rke2-server."""

import asyncio
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class TransientService:
    """A one-shot service as `systemd-run` describes it."""

    name: str  # with `.service`
    argv: tuple[str, ...]  # what it runs; the program is a path
    # With RemainAfterExit, the service stays `active (exited)` until it is stopped.
    remain_after_exit: bool = False
    # Files that stdout and stderr are appended to; empty is the journal.
    output_paths: tuple[str, str] = ("", "")
    # With Restart=on-failure, the seconds until a failed service is restarted.
    restart_delay: float | None = None


@dataclass(slots=True)
class BackgroundJobs:
    """The background tasks, timers and locks of one host."""

    # Transient services that run now.
    services: dict[str, asyncio.Task[int]] = field(default_factory=dict)
    # Transient timers that wait.
    timers: dict[str, asyncio.TimerHandle | None] = field(default_factory=dict)
    locks: dict[str, asyncio.Lock] = field(default_factory=dict)
    # The start of RKE2, and its restarts after it ended by itself.
    server_start_task: asyncio.Task[int] | None = None
