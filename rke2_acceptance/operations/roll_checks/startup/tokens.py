"""Checks the tokens and the passwords of the nodes that are to restart."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.components.nodes.start_rules.node_password import check_node_password
from rke2_acceptance.components.nodes.start_rules.tokens import (
    check_node_token,
    read_cluster_tokens,
)
from rke2_acceptance.operations.roll_checks.startup.nodes import (
    check_nodes_to_restart,
    list_nodes_to_restart,
)
from rke2_acceptance.procedures.rolls.events import RollKind

if TYPE_CHECKING:
    from rke2_acceptance.cluster.queries.findings import Findings
    from rke2_acceptance.cluster.queries.query import Query
    from rke2_acceptance.operations.roll_checks.context import RollContext


def check_tokens(roll: RollContext) -> Query[Findings]:
    """Return a finding for each node that the cluster would reject at its next start."""
    tokens = yield from read_cluster_tokens(roll, list_nodes_to_restart(roll))
    return (yield from check_nodes_to_restart(roll, partial(check_node_token, roll, tokens)))


def check_node_passwords(roll: RollContext) -> Query[Findings]:
    """Return a finding for each node whose name the servers would not give back to it."""
    # Once the key is rotated, a server cannot read Secrets until it has restarted.
    if roll.state.kind is RollKind.ENCRYPTION_KEY and roll.state.events:
        return ()
    check = partial(check_node_password, roll, is_resumed=bool(roll.options.get("resume")))
    return (yield from check_nodes_to_restart(roll, check))
