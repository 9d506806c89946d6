"""Tells from the log whether a drill, a roll or a restore was disrupting a node."""

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from rke2_acceptance.cluster.queries import milestones
from rke2_acceptance.procedures.rolls.events import EventType
from rke2_acceptance.records.applylog.record import LineKind
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.procedures.rolls.state import Roll
lazy from rke2_acceptance.records.applylog.record import LogLine
lazy from rke2_acceptance.records.applylog.state.log_state import LogState

# Kubernetes truncates its times to seconds, and a node's clock is not known exactly.
_MARGIN: Final = timedelta(seconds=2)
_ENDS_OF_TURN: Final = frozenset({EventType.NODE_PASSED, EventType.NODE_FAILED})
_ENDS_OF_ROLL: Final = frozenset({EventType.COMPLETED, EventType.ABANDONED})


@dataclass(frozen=True, slots=True)
class Disruptions:
    """The planned disruptions in a cluster's log, which is read only when they are needed."""

    read_log: Callable[[], LogState]
    cluster: Cluster

    def has_drill(self, node: str, moment: datetime) -> bool:
        """Return whether a drill was affecting the node at that time of the workstation."""
        servers = [server.name for server in self.cluster.control_planes]
        return was_disrupted(self.read_log().lines, node, moment, servers)

    def has_any(self, node: str, moment: datetime) -> bool:
        """Return whether a drill, a roll or a restore was affecting the node at that time."""
        log = self.read_log()
        rolls = (roll for _, roll in log.rolls.list_opened())
        return (
            self.has_drill(node, moment)
            or any(was_disrupted_by_roll(roll, node, moment, self.cluster) for roll in rolls)
            or any(
                restore.first_seen <= moment <= (restore.ended_at or moment)
                for restore in log.restores.by_id.values()
                if restore.has_restarted_containers
            )
        )


def was_disrupted_by_roll(roll: Roll, node: str, moment: datetime, cluster: Cluster) -> bool:
    """Return whether the roll was changing the node, or any server, at that moment.

    A reservation that is left open explains nothing after `limits.roll_node`.
    """
    relevant = {node, *(server.name for server in cluster.control_planes)}
    reserved_at: dict[str | None, datetime] = {}
    for event in roll.events:
        if event.type is EventType.RESERVED:
            if event.node in relevant and event.occurred_at - _MARGIN <= moment:
                reserved_at[event.node] = event.occurred_at
        elif event.occurred_at + _MARGIN < moment:
            if event.type in _ENDS_OF_ROLL:
                return False
            if event.type in _ENDS_OF_TURN:
                reserved_at.pop(event.node, None)
    longest = timedelta(seconds=cluster.limits.roll_node)
    return any(moment - start <= longest for start in reserved_at.values())


def was_disrupted(
    lines: Iterable[LogLine], node: str, moment: datetime, servers: Collection[str]
) -> bool:
    """Return whether a drill that can affect the node was under way at that moment.

    The drill of a server affects every node, through the API. So does a user's drill, which does
    not announce its target.
    """
    periods: dict[tuple[str, str], list[LogLine]] = {}
    for line in lines:
        if line.kind is not LineKind.STEP:
            continue
        key = (line.run, str(line.fields.get("gate")))
        if key in periods or _begins_disruption(line, node, servers):
            periods.setdefault(key, []).append(line)
    return any(
        steps[0].time - _MARGIN <= moment <= steps[-1].time + _MARGIN for steps in periods.values()
    )


def _begins_disruption(line: LogLine, node: str, servers: Collection[str]) -> bool:
    """Return whether a drill that can affect the node begins with this step."""
    step = line.fields.get("step")
    if step == milestones.BEGIN:
        return str(line.fields.get("host")) in {node, *servers}
    return step == milestones.RUNNING_TEST
