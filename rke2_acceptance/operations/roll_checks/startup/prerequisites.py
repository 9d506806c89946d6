"""Checks that the nodes that are to restart have what RKE2 and their settings need."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.components.nodes.start_rules.host_rules import check_host_can_restart
from rke2_acceptance.components.nodes.start_rules.prerequisites import check_node_prerequisites
from rke2_acceptance.operations.roll_checks.startup.nodes import check_nodes_to_restart
from rke2_acceptance.operations.roll_checks.target import get_target
from rke2_acceptance.procedures.rolls.events import RollKind

if TYPE_CHECKING:
    from rke2_acceptance.cluster.queries.findings import Findings
    from rke2_acceptance.cluster.queries.query import Query
    from rke2_acceptance.operations.roll_checks.context import RollContext


def check_prerequisites(roll: RollContext) -> Query[Findings]:
    """Return a finding for everything that RKE2 or a node's settings need, and that it lacks."""
    check = partial(check_node_prerequisites, roll, will_reboot=roll.state.kind is RollKind.REBOOT)
    target = get_target(roll) if roll.state.target else None
    for_settings, for_hosts = yield (
        check_nodes_to_restart(roll, check),
        check_nodes_to_restart(roll, partial(check_host_can_restart, roll, version=target)),
    )
    return (*for_settings, *for_hosts)
