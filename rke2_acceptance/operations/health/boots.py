"""Counts the boots of a node, each of which restarts its containers once.

The Kubernetes API does not say when or how often a node has booted. Health therefore remembers each
node's boot ID from run to run, and takes the reboots of rolls from the log.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from rke2_acceptance.cluster.queries.kube.lists import get_nodes
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.operations.health.rolls import OpenRoll
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.state import NodeStatus
from rke2_acceptance.records.applylog.state.disruptions import was_disrupted_by_roll
lazy from rke2_acceptance.cluster.queries.kube.pod_model import ContainerStatus
lazy from rke2_acceptance.operations.health.context import HealthContext
lazy from rke2_acceptance.records.applylog.state.restores import LoggedRestore
lazy from rke2_acceptance.records.applylog.state.rolls import RollHistory

# A node that boots more often than this without a roll is crashing, which must not stay hidden.
_MAX_UNPLANNED_BOOTS_PER_DAY: Final = 3
_MAX_BOOT_ID_LENGTH: Final = 40


@dataclass(frozen=True, slots=True)
class Boots:
    """What is known about the boots of one node.

    Attributes:
        planned: When it passed the gates of each roll that rebooted it.
        noticed: When the runs of the last 24 hours found that it had a new boot ID.
        has_history: Whether an earlier run has recorded its boot ID.
    """

    planned: Sequence[datetime] = ()
    noticed: Sequence[datetime] = ()
    has_history: bool = True

    def count_restarts(self, container: ContainerStatus, since: datetime, *, is_new: bool) -> int:
        """Return how many of the container's restarts since that time the boots explain.

        Args:
            container: A container on the node.
            since: When its restarts were last counted, or else when its pod started.
            is_new: Whether the pod started after the last run, and so perhaps after the boot.
        """
        if planned := sum(time > since for time in self.planned):
            return planned
        if len(self.noticed) > _MAX_UNPLANNED_BOOTS_PER_DAY:
            return 0
        end = container.last_state.terminated
        was_lost = end is not None and end.was_lost
        if not self.noticed:
            return int(was_lost and not self.has_history)
        latest = max(self.noticed)
        # The kubelet reports its boot ID before it restarts containers, and a run may fall between.
        ended_before = end is not None and end.finished_at is not None and end.finished_at <= latest
        return int((latest > since or ended_before) and (was_lost or not is_new))


def record_boots(ctx: HealthContext) -> dict[str, Boots]:
    """Record the boot ID of each node for later runs, and return its boots."""
    # The states are `boot NODE ID` for the current boot, and `reboot NODE ID` for recent changes.
    earlier: dict[tuple[str, str], dict[str, datetime]] = {}
    for state, since in ctx.history.states.items():
        match state.split(" ", 2):
            case [kind, name, boot_id]:
                earlier.setdefault((kind, name), {})[boot_id] = since
    boots = {}
    for name, node in get_nodes(ctx).items():
        current_id = sanitize(node.boot_id, _MAX_BOOT_ID_LENGTH)
        ctx.measure_duration(f"boot {name} {current_id}")
        known_ids = earlier.get(("boot", name), {})
        changes = {
            boot_id: since
            for boot_id, since in earlier.get(("reboot", name), {}).items()
            if ctx.now - since < timedelta(days=1)
        }
        if known_ids and current_id not in known_ids:
            changes[current_id] = ctx.now
        for boot_id in changes:
            ctx.measure_duration(f"reboot {name} {boot_id}")
        boots[name] = Boots(ctx.reboots.get(name, ()), list(changes.values()), bool(known_ids))
    return boots


def was_restarted_by_roll(ctx: HealthContext, node: str, since: datetime) -> bool:
    """Return whether the latest roll is changing the node, or has done so since that time."""
    roll = ctx.roll or ctx.query(OpenRoll).find_latest()
    progress = roll.nodes.get(node) if roll else None
    if not (roll and progress and progress.latest):
        return False
    has_passed = progress.status is NodeStatus.PASSED and progress.latest.occurred_at > since
    return has_passed or node in roll.reserved_nodes


def was_disruption_planned(ctx: HealthContext, node: str, moment: datetime) -> bool:
    """Return whether a drill, a roll or a restore was affecting the node at that moment."""
    if ctx.was_disrupted and ctx.was_disrupted(node, moment):
        return True
    # The log shows neither the end of a running drill, nor a roll from another workstation.
    affected = {node, *(server.name for server in ctx.cluster.control_planes)}
    if any(affected.intersection(drill.nodes) for drill in ctx.running_drills):
        return True
    roll = ctx.roll or ctx.query(OpenRoll).find_latest()
    return roll is not None and was_disrupted_by_roll(roll, node, moment, ctx.cluster)


def list_restore_periods(
    restores: Iterable[LoggedRestore],
) -> list[tuple[datetime, datetime | None, int]]:
    """Return when each restore began and ended, and how often it restarted the containers.

    A restore restarts them once, and again whenever an old server has come back.
    """
    return [
        (restore.first_seen, restore.ended_at, 1 + restore.attempt.restart_round)
        for restore in restores
        if restore.has_restarted_containers
    ]


def count_restarts_by_restores(
    ctx: HealthContext, container: ContainerStatus, since: datetime
) -> int:
    """Return how many restarts of one of the platform's containers the log's restores explain.

    Nothing is explained unless the container last ended while a restore was under way.
    """
    end = container.last_state.terminated
    ended_at = end.finished_at if end else None
    periods = [(first, last or ctx.now, count) for first, last, count in ctx.restores]
    recent = [(first, last, count) for first, last, count in periods if last > since]
    if ended_at is None or not any(first <= ended_at <= last for first, last, _ in recent):
        return 0
    return sum(count for _, _, count in recent)


def list_planned_reboots(rolls: RollHistory) -> dict[str, list[datetime]]:
    """Return when each node passed the gates of the logged rolls that rebooted it."""
    reboots: dict[str, list[datetime]] = {}
    for _, roll in rolls.list_opened():
        if roll.kind is RollKind.REBOOT:
            for name, progress in roll.nodes.items():
                if progress.status is NodeStatus.PASSED and progress.latest:
                    reboots.setdefault(name, []).append(progress.latest.occurred_at)
    return reboots
