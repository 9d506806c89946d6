"""Checks the tokens of the nodes that are to restart."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.components.nodes.start_rules.tokens import (
    check_node_token,
    read_cluster_tokens,
)
from rke2_acceptance.rolls.checks.startup.nodes import check_nodes_to_restart, list_nodes_to_restart

if TYPE_CHECKING:
    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.rolls.checks.context import RollContext


def check_tokens(roll: RollContext) -> Query[Findings]:
    """Return a finding for each node that the cluster would reject at its next start."""
    tokens = yield from read_cluster_tokens(roll, list_nodes_to_restart(roll))
    return (yield from check_nodes_to_restart(roll, partial(check_node_token, roll, tokens)))
