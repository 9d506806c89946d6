"""The state of the simulated system-upgrade-controller."""

import asyncio
from dataclasses import dataclass, field


@dataclass(slots=True)
class UpgradeControllerState:
    """Whether the controller runs, its jobs, and the faults that wait for them."""

    is_running: bool = False
    # The task that plays each job, by the job's kind, namespace and name.
    tasks: dict[tuple[str, str, str], asyncio.Task[int]] = field(default_factory=dict)
    failing_nodes: set[str] = field(default_factory=set)
    # The version that the operator writes into the Plans instead of the target.
    wrong_version: str = ""
