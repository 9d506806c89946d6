"""Refuses a fault that would take down the cluster or the suite's own way in.

The built-in drills choose a safe target. This is the last guard for them and for custom drills.
"""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.inventory.drill_targets import (
    find_reason_not_to_reboot,
    find_reason_not_to_stop,
)
from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.host.machine import BOOT_ID_PATH, Machines
from rke2_acceptance.drills.locks import DrillRefusedError
from rke2_acceptance.drills.step import StepMode

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.drills.step import Step

_STOPS_SERVER_PATTERN = re.compile(
    r"rke2-killall|\bservice\s+rke2-server\s+(?:stop|restart)\b"
    r"|\bsystemctl\b(?=[^;&|]*\brke2-server\b)"
    r"(?:[^;&|]*\b(?:stop|restart|kill)\b|(?=[^;&|]*--now\b)[^;&|]*\b(?:disable|mask)\b)"
)
# The word must be a command, or the verb of `systemctl`, and not a part of some other name.
_REBOOTS_PATTERN = re.compile(
    r"(?:^|[;&|(\n]|\s-[a-z]*c\s+['\"]?)\s*(?:(?:sudo|exec|nohup|then|do)\s+(?:-\S+\s+)*)*"
    r"(?:/[\w/]*/)?(?:systemctl\s+(?:(?:-\S+|start|isolate)\s+)*)?"
    r"(?:reboot|soft-reboot|kexec|poweroff|halt|shutdown)(?:\.target)?(?![\w.-])"
)


def refuse_if(reason: str | None, hint: str = "") -> None:
    """Raise `DrillRefusedError` if there is a reason not to run the drill."""
    if reason:
        raise DrillRefusedError(Finding(f"the drill is refused: {reason}", hint=hint))


def require_safe_to_reboot(context: DrillContext, node: Node) -> None:
    """Refuse the drill if the suite runs on the node, or if its connections lead through it."""
    refuse_if(find_reason_not_to_reboot(node, context.cluster))
    if behind := ", ".join(context.list_hosts_behind(node.name)):
        refuse_if(
            f"the SSH configuration reaches {behind} through {node.name}",
            Fix(f"set `via: {node.name}` in the inventory, so that another node is chosen"),
        )
    machines = Machines(context.cluster, context.client)
    # Unlike a machine ID, a boot ID differs between clones and is the same inside a container.
    if context.or_placeholder(lambda: machines.boot_id(node) == _read_own_boot_id(), False):
        refuse_if(f"the suite itself runs on {node.name}", Fix("run it on another machine"))


def _read_own_boot_id() -> str | None:
    """Return the boot ID of the machine on which the suite runs, or None if it is not Linux."""
    with suppress(OSError):
        return Path(BOOT_ID_PATH).read_text("ascii").strip()
    return None


def require_safe_steps(context: DrillContext, steps: Sequence[Step]) -> None:
    """Refuse the drill if a step could delete RKE2's data or takes down an indispensable node."""
    cluster = context.cluster
    # A plan's placeholder stands for a node that is only chosen, and checked, in the real run.
    for step in (step for step in steps if step.node in cluster.nodes):
        reboots = step.mode is StepMode.DISCONNECTING or _REBOOTS_PATTERN.search(step.argv)
        is_server = step.node.role is Role.CONTROL_PLANE
        if is_server and (reboots or _STOPS_SERVER_PATTERN.search(step.argv)):
            refuse_if(find_reason_not_to_stop(step.node, cluster))
        if reboots:
            require_safe_to_reboot(context, step.node)
    for step in steps:
        context.require_safe_killall(step.node, step.argv)
