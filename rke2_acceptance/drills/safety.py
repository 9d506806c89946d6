"""Refuses a fault that would take down the cluster, or a node that would not return.

The built-in drills choose a safe target. This is the last guard for them and for custom drills.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Final

from rke2_acceptance.cluster.inventory.drill_targets import find_reason_not_to_stop
from rke2_acceptance.cluster.queries.findings import NO_HINT, Finding, Hint
from rke2_acceptance.cluster.queries.host.units import get_rke2_unit_name
from rke2_acceptance.drills.disruptive_commands import (
    CommandEffect,
    list_drained_nodes,
    list_effects,
)
from rke2_acceptance.drills.health import DisruptionKind
from rke2_acceptance.drills.locks import DrillRefusedError
from rke2_acceptance.drills.step import Step, StepMode
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.drills.context import DrillContext
lazy from rke2_acceptance.drills.undo import Undo

DISRUPTION_KINDS: Final = {
    CommandEffect.STOP: DisruptionKind.STOP,
    CommandEffect.RESTART: DisruptionKind.STOP,
    CommandEffect.KILLALL: DisruptionKind.KILLALL,
    CommandEffect.REBOOT: DisruptionKind.REBOOT,
    CommandEffect.POWER_OFF: DisruptionKind.REBOOT,
    CommandEffect.DRAIN: DisruptionKind.DRAIN,
}


def refuse_if(reason: str | None, hint: Hint = NO_HINT) -> None:
    """Raise `DrillRefusedError` if there is a reason not to run the drill."""
    if reason:
        raise DrillRefusedError(Finding(f"the drill is refused: {reason}", hint=hint))


def find_disruption_kinds(command: str, node: Node) -> list[DisruptionKind]:
    """Return the ways in which a command on this node takes a node down."""
    effects = list_effects(command, [get_rke2_unit_name(node)])
    return list_disruption_kinds(effects)


def list_disruption_kinds(effects: Collection[CommandEffect]) -> list[DisruptionKind]:
    """Return the disruptions that must be measured before a command with these effects is sent."""
    kinds = list(dict.fromkeys(filter(None, map(DISRUPTION_KINDS.get, effects))))
    # The questions about a stop of RKE2 include the one about the VIP.
    if CommandEffect.STOP_KEEPALIVED in effects and not any(kind.stops_rke2 for kind in kinds):
        kinds.append(DisruptionKind.STOP_KEEPALIVED)
    return kinds


def find_disruptions(
    steps: Sequence[Step], target: Node, cluster: Cluster
) -> Iterator[tuple[Node, DisruptionKind]]:
    """Yield the nodes that the steps of a drill take down, and how they do so."""
    for step in steps:
        if step.mode is StepMode.DISCONNECTING:
            yield step.node, DisruptionKind.REBOOT
        for kind in find_disruption_kinds(step.argv, step.node):
            if kind is DisruptionKind.DRAIN:
                for node in list_drained_nodes(step.argv, cluster.nodes) or [target]:
                    yield node, kind
            else:
                yield step.node, kind


def find_undo_disruptions(
    undo: Undo, fault: Sequence[tuple[Node, DisruptionKind]]
) -> list[tuple[Node, DisruptionKind]]:
    """Return how the undo takes its node down, unless the checks for the fault cover that."""
    undo_kinds = {
        kind for kind in find_disruption_kinds(undo.command, undo.node) if kind.stops_rke2
    }
    fault_kinds = {kind for node, kind in fault if node == undo.node and kind.stops_rke2}
    if DisruptionKind.REBOOT in undo_kinds - fault_kinds:
        return [(undo.node, DisruptionKind.REBOOT_IN_UNDO)]
    if undo_kinds and not fault_kinds:
        return [(undo.node, DisruptionKind.RESTART_IN_UNDO)]
    return []


def require_safe_disruptions(
    context: DrillContext,
    disruptions: Iterable[tuple[Node, DisruptionKind]],
    already_measured: Collection[tuple[Node, DisruptionKind]] = (),
) -> None:
    """Refuse the drill unless the inventory and the measurement allow each disruption."""
    cluster = context.cluster
    planned = dict.fromkeys([*already_measured, *disruptions])
    for node, kind in planned:
        # The questions about the killall script include all those about a stop.
        is_covered = kind is DisruptionKind.STOP and (node, DisruptionKind.KILLALL) in planned
        if is_covered or (node, kind) in already_measured:
            continue
        # The built-in failover has already required a standby in its health check.
        if kind is DisruptionKind.STOP_KEEPALIVED and not context.has_custom_drill:
            continue
        is_stopped_by_fault = kind.stops_rke2 and not kind.is_in_undo
        # A plan's placeholder is not in the inventory, and is only chosen in the real run.
        if node in cluster.control_planes and is_stopped_by_fault:
            refuse_if(find_reason_not_to_stop(node, cluster))
        context.require_may_go_down([node], kind)
