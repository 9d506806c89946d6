"""What runs on a host beyond its units: transient services, timers, a server that starts."""

import asyncio
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class TransientService:
    """A one-shot service as `systemd-run` describes it."""

    name: str  # with `.service`
    argv: tuple[str, ...]  # what it runs; the program is a path
    remain_after_exit: bool = (
        False  # RemainAfterExit: it stays `active (exited)` until it is stopped
    )
    # Files that stdout and stderr are appended to; empty is the journal.
    output_paths: tuple[str, str] = ("", "")
    restart_delay: float | None = (
        None  # Restart=on-failure: seconds until one that failed is started again
    )


@dataclass(slots=True)
class BackgroundJobs:
    """The work of one host that goes on by itself."""

    # Transient services that run now.
    services: dict[str, asyncio.Task[int]] = field(default_factory=dict)
    # Transient timers that wait.
    timers: dict[str, asyncio.TimerHandle | None] = field(default_factory=dict)
    locks: dict[str, asyncio.Lock] = field(default_factory=dict)
    # The start of rke2-server, and its restarts after it ended by itself.
    server_start_task: asyncio.Task[int] | None = None
