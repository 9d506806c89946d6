"""Checks that the nodes that are to restart have what their settings need."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.components.nodes.start_rules.prerequisites import check_node_prerequisites
from rke2_acceptance.rolls.checks.startup.nodes import check_nodes_to_restart
from rke2_acceptance.rolls.events import RollKind

if TYPE_CHECKING:
    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.rolls.checks.context import RollContext


def check_prerequisites(roll: RollContext) -> Query[Findings]:
    """Return a finding for everything that a node's settings need and that the node lacks."""
    check = partial(check_node_prerequisites, roll, will_reboot=roll.state.kind is RollKind.REBOOT)
    return check_nodes_to_restart(roll, check)
